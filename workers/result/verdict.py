"""Decides whether a result makes the check of the user's branch worse, by the gate's rules. Pure.

The check runs on the branch merged with the result and, as the control run, on the branch alone. `convoy
apply` and the checks of an update both use this module, so they come to the same verdict.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from codeconvoy.schemas.results import Effect
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS, MAX_QUOTE_CHARS, last_lines
from codeconvoy.workers.checks.blame import Blame, Observation, assign_blame, is_worse, judge_head
from codeconvoy.workers.checks.regressions import Regressions, regressions_of
from codeconvoy.workers.checks.runs.causes import describe_failed, shorten
from codeconvoy.workers.checks.runs.junit import ReportedTest
from codeconvoy.workers.checks.runs.outcome import CommandOutcome


class ResultRun(NamedTuple):
    """One run of the whole check on the user's branch, either merged with the result or without it."""

    outcome: CommandOutcome
    has_result: bool


@dataclass(frozen=True, slots=True)
class ResultVerdict:
    """What a result does to the check of the user's branch."""

    effect: Effect
    cause: str = ""
    """One line on what the result breaks, or else on what fails without it."""
    control: CommandOutcome | None = None
    """The latest run of the branch alone; None if the check passes with the result."""
    output_file: str = ""
    """The saved output of the run that `cause` describes, if any."""


def judge_result(
    runs: Sequence[ResultRun], deleted: Collection[str], *, has_passed: bool
) -> ResultVerdict | Blame:
    """Return the verdict, or the run that it still needs: `RUN_WITH` or `RUN_WITHOUT` the result.

    Args:
        runs: the runs so far, the oldest first.
        deleted: the paths that the result deletes.
        has_passed: the result has passed a check before.
    """
    own = [run.outcome for run in runs if run.has_result]
    controls = [run.outcome for run in runs if not run.has_result]
    if not own:
        return Blame.RUN_WITH
    if own[-1].has_passed:
        return ResultVerdict(Effect.NONE)
    if not controls:
        return Blame.RUN_WITHOUT
    control = controls[-1]
    has_report = bool(control.junit and control.junit.failed)

    def regressions(outcome: CommandOutcome) -> Regressions:
        return regressions_of(outcome, control, deleted, may_reveal=not has_passed)

    def observe(run: ResultRun) -> Observation:
        if not run.has_result:
            return Observation.PASSES_WITHOUT
        if is_worse(run.outcome, control, regressions(run.outcome), has_report=has_report):
            return Observation.FAILS_WITH
        return Observation.PASSES_WITH

    is_suspected = observe(ResultRun(own[-1], has_result=True)) is Observation.FAILS_WITH
    if is_suspected and control.failed_prerequisite is None:
        if (blame := assign_blame([observe(run) for run in runs])) is not Blame.CHANGE:
            return blame
        broken = _name_broken(own[-1], control, regressions(own[-1]))
        cause = with_error(broken, own[-1], set(control.name_failed_tests()))
        return ResultVerdict(Effect.WORSE, cause, control, own[-1].output_file)
    if judge_head(controls, is_flaky=False) is None:  # one flaky run of the branch excuses nothing
        return Blame.RUN_WITHOUT
    shows_something = control.passed_commands or (has_report and control.junit and control.junit.passed)
    effect = Effect.NO_WORSE if shows_something else Effect.HIDDEN
    cause = _name_failure(control)
    if effect is Effect.HIDDEN:  # this refuses a merge
        cause = with_error(cause, control)
    return ResultVerdict(effect, cause, control, control.output_file)


def _name_failure(outcome: CommandOutcome) -> str:
    """Name the failed commands, unless the cause names their tests."""
    if not outcome.failed_commands or (outcome.junit and outcome.junit.failed):
        return cause_of(outcome)
    return f"{describe_failed(sorted(outcome.failed_commands))}: {cause_of(outcome)}"


def _name_broken(outcome: CommandOutcome, control: CommandOutcome, regressions: Regressions) -> str:
    """Leave out what fails on the branch, too."""
    commands = outcome.failed_commands - control.failed_commands
    broken = regressions.failed or {str(ReportedTest.of_command(name)) for name in commands}
    if broken and not control.has_passed:
        return describe_failed(sorted(broken))
    return cause_of(outcome)


def with_error(cause: str, outcome: CommandOutcome, known: Collection[str] = ()) -> str:
    """Prefix a one-line `cause`, which may only name failed tests, with the first test's error message.

    Tests in `known` are skipped, and an error that `cause` already contains is not repeated.
    """
    errors = (one.error for one in outcome.failures if one.error and str(one.test) not in known)
    error = next(errors, "")
    if error.rstrip(".") in cause:
        return cause
    return f"{shorten(error, MAX_CAUSE_CHARS // 2)} ({cause})"


def cause_of(outcome: CommandOutcome) -> str:
    cause = outcome.cause or last_lines(outcome.output, MAX_QUOTE_CHARS) or f"exit status {outcome.exit_code}"
    return cause.strip().rstrip(".")
