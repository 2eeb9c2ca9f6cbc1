"""Runs all commands of a check on a tree, side by side, and makes one outcome of theirs."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from codeconvoy.schemas.gate_records import CheckOutcome
from codeconvoy.schemas.named_checks import check_commands
from codeconvoy.workers.checks.diagnosis import diagnose_check
from codeconvoy.workers.checks.runs.causes import describe_failed
from codeconvoy.workers.checks.runs.cores import count_cores
from codeconvoy.workers.checks.runs.junit import JunitReport, ReportedTest, combine
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, end_of
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.reported_tests import overrule
from codeconvoy.workers.checks.snapshot_commands import CheckPart, SharedPrepare, SnapshotCommands
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


async def run_check(
    commands: SnapshotCommands, tree: SnapshotTree, seconds: float, reuse: Reuse
) -> CommandOutcome:
    """Run the commands of a check, each within `seconds`, except for those whose pass may be reused.

    Raises:
        AgentError: `prepare` could not run now, and the task may be retried.
    """
    named = check_commands(commands.setup.check or "true")
    prepare = SharedPrepare()
    if "" in named:
        outcome = await commands.run(named[""], tree, seconds, part=CheckPart("", reuse, prepare))
        return replace(outcome, durations=_durations({"": outcome}))
    slots = asyncio.Semaphore(count_cores())

    async def run(name: str) -> CommandOutcome:
        async with slots:
            return await commands.run(named[name], tree, seconds, part=CheckPart(name, reuse, prepare))

    running = {name: asyncio.create_task(run(name)) for name in named}
    try:
        ended = {name: await task for name, task in running.items()}
    finally:
        for task in running.values():
            task.cancel()
        await asyncio.gather(*running.values(), return_exceptions=True)
    # The last failure stands for the whole check, and one that can't start ends a job before it costs money.
    by_start = sorted(ended.items(), key=lambda item: cannot_start(named[item[0]], item[1]))
    whole = _combine(dict(by_start), commands.setup.check_report)
    return replace(whole, durations=_durations(ended))


def _durations(ended: Mapping[str, CommandOutcome]) -> dict[str, float]:
    return {name: outcome.seconds for name, outcome in ended.items() if outcome.failed_prerequisite is None}


def cannot_start(command: str, outcome: CommandOutcome) -> bool:
    if outcome.status is not CheckOutcome.FAILED or outcome.tests_passed:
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
    missing = JunitReport(problem=f"none of its commands wrote a report {report!r}")
    return replace(whole if failed else overrule(whole, missing.problem), junit=missing)


def _failures_without_tests(failed: Mapping[str, CommandOutcome]) -> JunitReport:
    """List each failed command that names no failed test. Otherwise a red head would excuse it."""
    names = (name for name, outcome in failed.items() if not (outcome.junit and outcome.junit.failed))
    return JunitReport(failed=frozenset(ReportedTest.of_command(name) for name in names))
