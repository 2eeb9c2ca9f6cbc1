"""Runs all commands of a check on a tree, side by side, and makes one outcome of theirs."""

import asyncio
import math
from collections.abc import Coroutine, Mapping
from dataclasses import replace
from functools import partial
from pathlib import PurePosixPath
from typing import Any

from codeconvoy.schemas.job_settings import SETTINGS_FILE
from codeconvoy.schemas.parts.gate_records import CheckOutcome, DirectoryCheck, UncountedCheck
from codeconvoy.schemas.parts.named_checks import can_split, check_commands
from codeconvoy.workers.checks.blame import is_worse, judge_head
from codeconvoy.workers.checks.diagnosis import diagnose_check, remedy_for_prepare
from codeconvoy.workers.checks.regressions import regressions_of
from codeconvoy.workers.checks.runs.causes import describe_failed
from codeconvoy.workers.checks.runs.check_writes import join_writes
from codeconvoy.workers.checks.runs.cores import count_cores
from codeconvoy.workers.checks.runs.failures import MAX_DETAIL_CHARS, ShownFailure, explain_output
from codeconvoy.workers.checks.runs.junit import JunitReport, ReportedTest, combine
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, end_of
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.reported_tests import NO_PRINTED_TESTS, overrule
from codeconvoy.workers.checks.runs.shards import UNMEASURED, count_all_places
from codeconvoy.workers.checks.snapshot_commands import CheckPart, SharedPrepare, SnapshotCommands
from codeconvoy.workers.ecosystems.project import PRINTED_REPORT
from codeconvoy.workers.snapshots.snapshots import SnapshotTree, read_base

_TOP = "."


async def run_check(
    commands: SnapshotCommands, tree: SnapshotTree, seconds: float, reuse: Reuse
) -> CommandOutcome:
    """Run all commands of a job's check on a tree at the same time, and return one combined outcome.

    Each command gets `seconds`. One with a stored pass that `reuse` allows does not run again. The checks of
    other directories (`other_checks`) run too.

    Raises:
        AgentError: `prepare` could not run now, and the task may be retried.
    """
    own = commands.setup.directory
    runs = {}
    for other in commands.setup.other_checks:
        if not other.check or other.directory == own:
            continue
        if (folder := await _find_folder(other, tree)) is not None:
            theirs = commands.with_setup(check=other.check, **other.setup)
            runs[folder or _TOP] = partial(_run_compared, theirs, folder, tree, seconds, reuse, other.control)
    if not runs:
        return await _run_in_directory(commands, tree, seconds, reuse)
    if commands.spread is not None:  # another folder's failure may be excused, so it must stop nothing
        commands.spread.is_search = False
    runs = {own or _TOP: partial(_run_in_directory, commands, tree, seconds, reuse), **runs}
    return _combine_directories(await _side_by_side({folder: run() for folder, run in runs.items()}))


async def count_free_runs(commands: SnapshotCommands, tree: SnapshotTree) -> int:
    """Return how many further runs of a check could begin now on the idle cores of all runners.

    A command that can be sharded uses all the cores that it can get, so only one such run can begin.
    """
    rooms = [commands.preparations.cores.room()]
    if commands.spread and commands.spread.runners:
        rooms += (await commands.spread.runners.list_rooms()).values()

    def count(name: str, command: str) -> int | None:
        cost = commands.passes_of(command, name, tree).times.read_cost(is_fresh=commands.is_fresh)
        if cost and cost.is_quick:
            return None
        places = count_all_places(rooms, cost or UNMEASURED)
        return min(places, 1) if can_split(command) else places

    named = check_commands(commands.setup.check or "true")
    counts = await asyncio.to_thread(lambda: [count(name, command) for name, command in named.items()])
    slow = [places for places in counts if places is not None]
    if not slow:  # only `prepare` may be slow, and it shares the downloads of its runner
        return min(1, rooms[0].idle_cores)
    return math.ceil(min(slow) / len(slow))


async def _find_folder(other: DirectoryCheck, tree: SnapshotTree) -> str | None:
    """Return the folder of a check, which an agent may have renamed; None if its project was deleted."""
    prefix = f"{other.directory}/"
    if not other.directory or any(path.startswith(prefix) for path in tree.files):
        return other.directory
    if not other.control or other.control not in tree.repositories.source.repo:
        return None
    before = (await asyncio.to_thread(lambda: read_base(tree.repositories.at(other.control)))).files
    names = [path.removeprefix(prefix) for path in before if path.startswith(prefix)]
    added = sorted(PurePosixPath(path) for path in tree.files if path not in before)
    folders = [path.parent for path in added if path.name == SETTINGS_FILE]
    shared = {str(folder): sum(str(folder / name) in tree.files for name in names) for folder in folders}
    # Any two projects share the name convoy.toml, so it takes most of the names.
    best = max(shared, key=shared.__getitem__, default=_TOP)
    return best if best != _TOP and 2 * shared[best] > len(names) else None


async def _run_compared(
    commands: SnapshotCommands, folder: str, tree: SnapshotTree, seconds: float, reuse: Reuse, commit: str
) -> CommandOutcome:
    """Run a check. As for `convoy apply`, it is enough that it does no worse than on `commit`, if given."""
    clock = asyncio.get_running_loop().time
    ends = clock() + seconds
    outcome = await _run_in_directory(commands.with_setup(directory=folder), tree, seconds, reuse)
    if outcome.has_passed or not commit or commit not in tree.repositories.source.repo:
        return outcome
    alone = await asyncio.to_thread(lambda: read_base(tree.repositories.at(commit)))
    controls: list[CommandOutcome] = []
    while judge_head(controls, is_flaky=False) is None:
        has_hung = any(run.timed_out for run in (outcome, *controls))
        if has_hung or (left := ends - clock()) <= outcome.seconds:
            return outcome
        controls.append(await _run_in_directory(commands, alone, left, reuse))
    control = controls[-1]
    deleted = [path for path in alone.files if path not in tree.files]
    regressions = regressions_of(outcome, control, deleted, may_reveal=True)
    has_report = bool(control.junit and control.junit.failed)
    is_broken = control.failed_prerequisite is None and is_worse(
        outcome, control, regressions, has_report=has_report
    )
    if is_broken or control.timed_out:
        return outcome
    note = f"This check does not count, since it also fails on commit {commit[:12]}: {control.cause}"
    provenance = replace(outcome.provenance, is_fresh=commands.is_fresh)
    passed = CommandOutcome(CheckOutcome.PASSED, note, isolation=outcome.isolation, provenance=provenance)
    return replace(passed, uncounted=(_describe_uncounted(commands, folder, outcome, control),))


def _describe_uncounted(
    commands: SnapshotCommands, folder: str, outcome: CommandOutcome, control: CommandOutcome
) -> UncountedCheck:
    """Tell a check that was red already from one that could not start, with the result or without it."""
    command = " ".join(check_commands(commands.setup.check).values())
    for run in (outcome, control):
        if run.failed_prerequisite is not None:
            remedy = run.remedy or remedy_for_prepare(commands.setup.prepare, run.output)
            return UncountedCheck(directory=folder, cause=run.cause, has_started=False, remedy=remedy)
        if run.may_lack_tool or _looks_unstarted(command, run):
            found = diagnose_check(command, run.exit_code, run.output)
            return UncountedCheck(directory=folder, cause=found.cause, has_started=False, remedy=found.remedy)
    return UncountedCheck(directory=folder, cause=outcome.cause, has_started=True)


async def passes_again(commands: SnapshotCommands, tree: SnapshotTree, seconds: float) -> bool:
    """Run a check again as a worker's self-test, and return whether this worker is able to run it.

    A run that reaches its time limit counts as a success too, since it has found all the tools that it needs.
    """
    outcome = await run_check(commands.for_self_test(), tree, seconds, Reuse.NONE)
    return outcome.has_passed or outcome.timed_out


async def _run_in_directory(
    commands: SnapshotCommands, tree: SnapshotTree, seconds: float, reuse: Reuse
) -> CommandOutcome:
    named = check_commands(commands.setup.check or "true")
    prepare = SharedPrepare()
    if "" in named:
        outcome = await commands.run(named[""], tree, seconds, part=CheckPart("", reuse, prepare))
        return replace(outcome, durations=_durations({"": outcome}))
    turn = asyncio.Semaphore(count_cores())
    parts = {name: CheckPart(name, reuse, prepare, turn) for name in named}
    all_ended = await _side_by_side(
        {name: commands.run(named[name], tree, seconds, part=part) for name, part in parts.items()}
    )
    # A command is stopped only after another one has failed.
    ended = {name: one for name, one in all_ended.items() if one.status is not CheckOutcome.CANCELLED}
    # The last failure stands for the whole check, and one that can't start ends a job before it costs money.
    # Its exit status decides whether another worker is tried, so words only break a tie.
    by_start = sorted(
        ended.items(), key=lambda item: (item[1].may_lack_tool, _looks_unstarted(named[item[0]], item[1]))
    )
    whole = _combine(dict(by_start), commands.setup.check_report)
    return replace(whole, durations=_durations(ended))


async def _side_by_side(runs: Mapping[str, Coroutine[Any, Any, CommandOutcome]]) -> dict[str, CommandOutcome]:
    running = {name: asyncio.create_task(run) for name, run in runs.items()}
    try:
        return {name: await task for name, task in running.items()}
    finally:
        for task in running.values():
            task.cancel()
        await asyncio.gather(*running.values(), return_exceptions=True)


def _combine_directories(ended: Mapping[str, CommandOutcome]) -> CommandOutcome:
    """Return one outcome for the checks of several directories, in which no failure can excuse another."""
    named = {folder: _named_after(folder, outcome) for folder, outcome in ended.items()}
    whole = _combine(named, "")
    if whole.failed_prerequisite is not None:
        return whole
    outcomes = named.values()
    junit = None
    if not whole.timed_out and any(one.junit and one.junit.tests for one in outcomes):
        failed = {name: one for one in outcomes for name in one.failed_commands}
        junit = combine([*(one.junit for one in outcomes if one.junit), _failures_without_tests(failed)])
    causes = (
        f"in {folder}/: {one.cause or f'exit status {one.exit_code}'}"
        for folder, one in ended.items()
        if not one.has_passed
    )
    return replace(
        whole,
        junit=junit,
        cause="; ".join(causes),
        uncounted=tuple(check for one in outcomes for check in one.uncounted),
        failed_commands=frozenset(name for one in outcomes for name in one.failed_commands),
        passed_commands=frozenset(name for one in outcomes for name in one.passed_commands),
        durations={name: seconds for one in outcomes for name, seconds in one.durations.items()},
    )


def _named_after(folder: str, outcome: CommandOutcome) -> CommandOutcome:
    """Put a directory before the names of its commands and tests, which another one may have too."""

    def move(test: ReportedTest) -> ReportedTest:
        return replace(test, project=test.project or folder)

    def moved(tests: frozenset[ReportedTest]) -> frozenset[ReportedTest]:
        return frozenset(map(move, tests))

    failed = outcome.failed_commands
    passed = outcome.passed_commands
    if outcome.has_passed:
        passed = passed or frozenset({""})
    else:
        failed = failed or frozenset({""})
    if (junit := outcome.junit) is not None:
        junit = JunitReport(
            moved(junit.passed), moved(junit.failed), moved(junit.skipped), moved(junit.retried)
        )
    return replace(
        outcome,
        junit=junit,
        failures=tuple(replace(one, test=one.test and move(one.test)) for one in outcome.failures),
        failed_commands=frozenset(f"{folder}/{name}" for name in failed),
        passed_commands=frozenset(f"{folder}/{name}" for name in passed),
        durations={f"{folder}/{name}": seconds for name, seconds in outcome.durations.items()},
    )


def _durations(ended: Mapping[str, CommandOutcome]) -> dict[str, float]:
    return {name: one.whole_seconds for name, one in ended.items() if one.failed_prerequisite is None}


def _looks_unstarted(command: str, outcome: CommandOutcome) -> bool:
    if outcome.status is not CheckOutcome.FAILED or outcome.has_ended_in_tests:
        return False
    return not diagnose_check(command, outcome.exit_code, outcome.output).has_started


def _combine(ended: Mapping[str, CommandOutcome], report: str) -> CommandOutcome:
    """Return the outcome of a check from those of its commands. One of them must write the `report`."""
    outcomes = ended.values()
    if unstarted := [outcome for outcome in outcomes if outcome.failed_prerequisite is not None]:
        return unstarted[0]
    failed = {name: outcome for name, outcome in ended.items() if outcome.exit_code}
    shown = failed or ended
    last = list(shown.values())[-1]
    sections = (
        f"[{name} {'failed' if failed else 'passed'}]\n{outcome.output}" for name, outcome in shown.items()
    )
    status = CheckOutcome.TIMED_OUT if any(outcome.timed_out for outcome in outcomes) else last.status
    tests_passed = last.tests_passed if failed else sum(outcome.tests_passed for outcome in outcomes)
    earlier_failure = "" if failed else max(outcome.earlier_failure for outcome in outcomes)
    whole = replace(
        last,
        status=status,
        output=end_of("\n\n".join(sections)),
        excerpt="\n".join(f"[{name} failed]\n{outcome.excerpt}" for name, outcome in failed.items()),
        tests_passed=tests_passed,
        failed_commands=frozenset(failed),
        passed_commands=frozenset(ended.keys() - failed.keys()),
        last_output_seconds=max(outcomes, key=lambda outcome: outcome.seconds).last_output_seconds,
        seconds=max(outcome.seconds for outcome in outcomes),
        provenance=last.provenance.of_whole_check([outcome.provenance for outcome in outcomes]),
        earlier_failure=earlier_failure,
        junit=None,
        failures=_join_failures(failed),
        writes=join_writes(outcome.writes for outcome in outcomes),
    )
    if not whole.timed_out and any(outcome.name_failed_tests() for outcome in failed.values()):
        tests = (
            outcome.name_failed_tests() or [str(ReportedTest.of_command(name))]
            for name, outcome in failed.items()
        )
        whole = replace(whole, cause=describe_failed(sorted({test for names in tests for test in names})))
    if not report or whole.timed_out:
        return whole
    reports = [outcome.junit for outcome in outcomes if outcome.junit is not None]
    if problem := next((junit_report.problem for junit_report in reports if junit_report.problem), ""):
        return replace(whole, junit=JunitReport(problem=problem))
    if reports:
        junit = combine([*reports, _failures_without_tests(failed)])
        return replace(whole, junit=junit)
    unwritten = f"none of its commands wrote a report {report!r}"
    missing = JunitReport(problem=NO_PRINTED_TESTS if report == PRINTED_REPORT else unwritten)
    return replace(whole if failed else overrule(whole, missing.problem), junit=missing)


def _join_failures(failed: Mapping[str, CommandOutcome]) -> tuple[ShownFailure, ...]:
    """Keep a linter's output beside the errors of the tests. Without tests, the joined output is shown."""
    if not any(outcome.failures for outcome in failed.values()):
        return ()
    tests = (failure for outcome in failed.values() for failure in outcome.failures)
    others = (
        explain_output(outcome.digest, ReportedTest.of_command(name), MAX_DETAIL_CHARS)
        for name, outcome in failed.items()
        if not outcome.failures
    )
    return (*others, *tests)


def _failures_without_tests(failed: Mapping[str, CommandOutcome]) -> JunitReport:
    """List each failed command that names no failed test. Otherwise a red head would excuse it."""
    names = (name for name, outcome in failed.items() if not (outcome.junit and outcome.junit.failed))
    return JunitReport(failed=frozenset(ReportedTest.of_command(name) for name in names))
