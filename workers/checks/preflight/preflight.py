"""Tries a job's `prepare` and check on the files that the job begins with."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.gate_records import MAX_CHECK_SECONDS
from codeconvoy.schemas.parts.named_checks import check_commands, shell_line
from codeconvoy.schemas.results import Checked
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.diagnosis import declared_packages, diagnose_check, remedy_for_prepare
from codeconvoy.workers.checks.preflight.ignored_files import name_ignored_files
from codeconvoy.workers.checks.runs.causes import find_failed_tests, shorten
from codeconvoy.workers.checks.runs.junit import ReportedTest
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Prerequisite
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.timings import CommandTimes
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.time_limits import QUICK_SECONDS
from codeconvoy.workers.checks.whole_check import run_check
from codeconvoy.workers.ecosystems.catalog import find_watcher
from codeconvoy.workers.ecosystems.failures import Fault, find_symptom
from codeconvoy.workers.ecosystems.missing_tools import find_missing_tool
from codeconvoy.workers.ecosystems.project import PRINTED_REPORT
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree, describe_missing

CHECK_SECONDS = 180.0
"""A check that runs this long has shown that it starts, and finished work doesn't wait for its end."""
_WATCH_MODE = "the check never ends, because its tests run in watch mode"
_PROMPT_LINES = 3
"""The number of last lines in which a test runner reports that it waits for edits."""
_OUTAGE_REMEDY = "If the network or a package index is down, try again later"
_UPLOAD_REMEDY = (
    "Commit what that request fetches and take it out of prepare, or allow the web with --internet"
)
_REPORT_REMEDY = "Make the check write JUnit XML there, or correct or remove check_report"


def check_directory(tree: SnapshotTree, directory: str) -> None:
    """Check that a snapshot has the folder in which a job's commands start.

    Raises:
        BadInput: it has not.
    """
    if directory and not any(path.startswith(f"{directory}/") for path in tree.files):
        raise BadInput("directory", f"there is no folder {directory!r}", "Name a folder with committed files")


async def run_preflight(
    commands: SnapshotCommands,
    tree: SnapshotTree,
    seconds: float = CHECK_SECONDS,
    reuse: Reuse = Reuse.SAME_FILES,
    on_outcome: Callable[[CommandOutcome], None] = lambda outcome: None,
) -> Checked:
    """Run a job's `prepare` and check on its starting files, and explain the outcome for the user.

    Either command may be empty. If the result's `executed` is false, no change could pass, so the job stops.

    Raises:
        AgentError: `prepare` could not run now, and may be retried.
        BadInput: the folder in which they start does not exist.
    """
    check_directory(tree, commands.setup.directory)
    if refusal := await asyncio.to_thread(refuse_watcher, commands.setup, tree):
        return refusal
    outcome = await run_check(commands, tree, seconds, reuse)
    on_outcome(outcome)
    if outcome.failed_prerequisite is None and (upload := await commands.find_needed_upload(tree)):
        reason = f"prepare would fail with any edit: {upload}"
        return Checked(passed=False, executed=False, exit_code=-1, reason=reason, remedy=_UPLOAD_REMEDY)
    checked = await explain_preflight(outcome, commands, tree, seconds)
    checked = await with_durations(checked, outcome, commands, tree)
    checked = msgspec.structs.replace(checked, writes=outcome.writes)
    kept = msgspec.structs.replace(checked, detail="", reason="")  # the output may hold secrets
    await asyncio.to_thread(lambda: times_of(commands, tree).record_preflight(kept))
    return checked


def times_of(commands: SnapshotCommands, tree: SnapshotTree) -> CommandTimes:
    """Return this machine's store of past durations and preflights for a job's whole check. This blocks."""
    return commands.passes_of(shell_line(commands.setup.check), "", tree).times


async def explain_preflight(
    outcome: CommandOutcome, commands: SnapshotCommands, tree: SnapshotTree, seconds: float
) -> Checked:
    setup = commands.setup
    missing = f"The checkout lacks {describe_missing(tree)}\n" if tree.missing else ""
    if outcome.failed_prerequisite is Prerequisite.PREPARE:
        failed = partial(Checked, passed=False, executed=False, exit_code=-1, has_failed_prepare=True)
        if tool := find_missing_tool(outcome.excerpt, has_shell_failed=outcome.prepare_lacks_tool):
            return failed(reason=f"prepare failed: {shorten(str(tool))}", remedy=missing + tool.remedy)
        output = outcome.output
        remedy = missing + (outcome.remedy or remedy_for_prepare(setup.prepare, output))
        if outcome.may_be_outage:
            remedy += f". {_OUTAGE_REMEDY}"
        reason = f"{outcome.cause}\n{output}" if "\n" in output else f"prepare failed: {output}"
        return failed(reason=reason, remedy=remedy)
    verdict = await asyncio.to_thread(_judge, outcome, tree, setup, seconds)
    remedy = missing + verdict.remedy if verdict.is_red else verdict.remedy
    # Even a check that passes may have used another tool or mirror than the user's shell.
    warnings = "".join(
        f"\nWarning: {problem}" for problem in commands.preparations.policy.toolchains.problems
    )
    checked = msgspec.structs.replace(
        verdict, reason=verdict.reason + warnings, remedy=remedy, counts=outcome.counts
    )
    return await asyncio.to_thread(name_ignored_files, checked, outcome, commands, tree)


def refuse_watcher(setup: CheckSetup, tree: SnapshotTree) -> Checked | None:
    """Return a failed preflight if the check runs tests in watch mode, which never ends; else None."""
    project = tree.project_files.inside(setup.directory)
    for command in check_commands(setup.check).values():
        if watcher := find_watcher(command, project):
            runner, option = watcher
            change = f"with {option} at its end" if option else "without --watch"
            reason = f"{_WATCH_MODE}: `{shorten(runner)}`"
            remedy = f"Make the check run that command {change}"
            return Checked(passed=False, executed=False, exit_code=-1, reason=reason, remedy=remedy)
    return None


def after_earlier_pass(checked: Checked) -> Checked:
    """Correct a failed preflight's warning for a workspace whose check has passed before.

    The usual warning is that any change lands. In such a workspace, only changes that make the check pass do.
    """
    if not checked.checks_nothing:
        return checked
    warning = "Warning: the branch has passed before, so only changes that make the check pass can land"
    reason = f"{_describe_red(checked.exit_code, checked.cause)}\n{warning}"
    return msgspec.structs.replace(checked, reason=reason, checks_nothing=False)


def _describe_red(exit_code: int, cause: str) -> str:
    return f"the check fails before any change (exit status {exit_code}): {cause}"


def _judge_stopped(outcome: CommandOutcome, seconds: float, checked: partial[Checked]) -> Checked:
    last_lines = "\n".join(outcome.excerpt.strip().splitlines()[-_PROMPT_LINES:])
    if prompt := find_symptom(Fault.WATCH_MODE, last_lines):
        reason = f"{_WATCH_MODE}: {shorten(prompt.line)}"
        return checked(executed=False, reason=reason, remedy=prompt.remedy)
    stopped = f"stopped after {seconds:.0f} s" if seconds < MAX_CHECK_SECONDS else outcome.cause
    reason = f"the check starts; it was {stopped}, without a result"
    return checked(executed=True, reason=reason, timed_out=True)


def _judge(outcome: CommandOutcome, tree: SnapshotTree, setup: CheckSetup, seconds: float) -> Checked:
    output = outcome.output
    code = outcome.exit_code
    checked = partial(Checked, passed=code == 0, exit_code=code, detail=output, seconds=outcome.seconds)
    if outcome.failed_prerequisite is not None:
        prefix = "there is no sandbox: " if outcome.failed_prerequisite is Prerequisite.SANDBOX else ""
        return checked(executed=False, reason=prefix + output, remedy=outcome.remedy)
    if code == 0:
        reason = "the check passes" if setup.check else "prepare succeeds"
        if outcome.provenance.is_remembered and setup.check:
            reason += " (remembered from a run of the last hour)"
        return checked(executed=True, reason=reason, is_remembered=outcome.provenance.is_remembered)
    if outcome.timed_out:
        return _judge_stopped(outcome, seconds, checked)
    problem = outcome.junit.problem if outcome.junit else ""
    if outcome.is_overruled and problem:
        reason = f"the check passes, but {problem}"
        return checked(executed=False, reason=reason, remedy=_REPORT_REMEDY, needs_report=True)
    return _judge_red(outcome, tree, setup, partial(checked, is_red=True, cause=outcome.cause))


def _judge_red(
    outcome: CommandOutcome, tree: SnapshotTree, setup: CheckSetup, red: partial[Checked]
) -> Checked:
    code = outcome.exit_code
    problem = outcome.junit.problem if outcome.junit else ""
    # A check that prints its report has none while the project does not compile. That needs no other setting.
    needs_report = bool(problem) and setup.check_report != PRINTED_REPORT
    report_remedy = _REPORT_REMEDY if needs_report else ""
    # Tests may print any error.
    has_run_tests = outcome.has_ended_in_tests or find_failed_tests(outcome.excerpt)
    if not has_run_tests and (tool := find_missing_tool(outcome.excerpt)):
        reason = f"the check can't start (exit status {code}): {shorten(str(tool))}"
        return red(executed=False, reason=reason, remedy=tool.remedy)
    packages = declared_packages(tree.files, lambda path: tree.contents.read(tree.files[path].blob))
    diagnosis = diagnose_check(
        shell_line(setup.check), code, outcome.output, packages, is_prepared=bool(setup.prepare)
    )
    if not (diagnosis.has_started or outcome.has_ended_in_tests):
        reason = f"the check can't start (exit status {code}): {diagnosis.cause}"
        remedy = ". ".join(filter(None, (diagnosis.remedy, report_remedy)))
        return red(executed=False, reason=reason, remedy=remedy, needs_report=needs_report)
    if lack := find_symptom(Fault.ENVIRONMENT, outcome.excerpt):
        reason = f"the check needs {lack.need}, which the sandbox lacks: {shorten(lack.line)}"
        return red(executed=False, reason=reason, remedy=lack.remedy)
    reason = _describe_red(code, outcome.cause)
    if outcome.junit is not None and outcome.junit.failed:
        for name in sorted(outcome.failed_commands):
            if ReportedTest.of_command(name) in outcome.junit.failed:
                reason += f"\nWarning: nothing is checked by {name} until it passes: it reports no test"
        return red(executed=True, reason=reason, remedy=diagnosis.remedy)
    why = problem or ("its report lists no failed test" if outcome.junit else "it has no check_report")
    if len(check_commands(setup.check)) > len(outcome.failed_commands) > 0:
        names = ", ".join(sorted(outcome.failed_commands))
        reason += f"\nWarning: nothing is checked by {names} until it passes: {why}"
    else:
        reason += f"\nWarning: nothing is checked until it passes: {why}, so any change lands"
    remedy = ". ".join(filter(None, (diagnosis.remedy, report_remedy)))
    return red(executed=True, checks_nothing=True, reason=reason, remedy=remedy, needs_report=needs_report)


async def with_durations(
    checked: Checked, outcome: CommandOutcome, commands: SnapshotCommands, tree: SnapshotTree
) -> Checked:
    """Add to a preflight's result how long the check takes with caches, and from scratch.

    If a slow command has a build cache but has never run with it, its duration with caches is left out.
    """
    if not outcome.durations:
        return checked
    setup = commands.setup
    prepared = await replace(commands, log=CommandLog()).prepare(tree)
    caches = await commands.preparations.warm_start(setup.prepare, tree, prepared, directory=setup.directory)
    named = check_commands(setup.check or "true")

    def estimate() -> Checked:
        warm: dict[str, float] = {}
        cold: list[float] = []
        for name, seconds in outcome.durations.items():
            times = commands.passes_of(named[name], name, tree).times
            cold.append(times.read(has_build_cache=False) or seconds)
            if outcome.timed_out or not caches.found:
                warm[name] = seconds
            elif (measured := times.read(has_build_cache=True)) is not None:
                warm[name] = measured
            elif seconds < QUICK_SECONDS:
                warm[name] = seconds
        # The reused result may be the first one, which also had to download.
        installing = commands.preparations.latest_seconds(setup.prepare, tree, setup.directory)
        return msgspec.structs.replace(checked, durations=warm, scratch_seconds=installing + max(cold))

    return await asyncio.to_thread(estimate)
