"""The check of a whole result, with a gate or without: at a job's end, and after the user's commits."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.results import Checked, Effect
from codeconvoy.workers.checks.blame import Blame, judge_head
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.result.verdict import ResultRun, judge_result

type RunCheck = Callable[[float, Reuse], Awaitable[CommandOutcome]]
"""Runs the whole check once, within some seconds."""


class Control(NamedTuple):
    """What is needed to compare a failed check of a result with the user's branch alone.

    `run` runs the check on that branch. `deleted` and `has_passed` are passed on to `judge_result`.
    """

    run: RunCheck
    deleted: Collection[str]
    has_passed: bool


type ReadControl = Callable[[], Awaitable[Control]]


async def run_last_check(
    run: RunCheck, snapshot: int, seconds: float, read_control: ReadControl | None, *, is_flaky: bool = False
) -> Checked:
    """Run the check until it passes, hangs or fails for certain, or `seconds` leave no time for a run."""
    clock = asyncio.get_running_loop().time
    ends = clock() + seconds
    outcomes: list[CommandOutcome] = []
    while True:
        begun = clock()
        last = await run(ends - begun, Reuse.NONE if outcomes else Reuse.SAME_TREE)
        outcomes.append(last)
        took = clock() - begun
        if last.has_passed or last.timed_out or clock() + took >= ends:
            return _as_checked(last, snapshot)
        # A comparison repeats the run by itself, after the control run.
        if (read_control and not is_flaky) or judge_head(outcomes, is_flaky=is_flaky) is not None:
            break
    if read_control is None:
        return _as_checked(last, snapshot)
    return await _compare(run, await read_control(), last, snapshot, ends)


async def _compare(
    run: RunCheck, control: Control, last: CommandOutcome, snapshot: int, ends: float
) -> Checked:
    """Find out whether the result is to blame for a failed run, if that is possible until `ends`."""
    clock = asyncio.get_running_loop().time
    runs = [ResultRun(last, has_result=True)]
    while isinstance(verdict := judge_result(runs, control.deleted, has_passed=control.has_passed), Blame):
        if runs[-1].outcome.timed_out or (left := ends - clock()) <= last.seconds:
            return _as_checked(last, snapshot)
        if verdict is Blame.RUN_WITH:
            last = await run(left, Reuse.NONE)
            runs.append(ResultRun(last, has_result=True))
        else:
            runs.append(ResultRun(await control.run(left, Reuse.NONE), has_result=False))
    is_ref_red = verdict.control is not None and not verdict.control.has_passed
    checked = _as_checked(last, snapshot)
    return replace(checked, effect=verdict.effect, is_ref_red=is_ref_red, reason=verdict.cause)


def may_be_workers_fault(checked: Checked) -> bool:
    """Return whether a job's failed last check may be due to the worker's machine, and not to the result.

    That is so unless the check has passed there on the user's branch alone.
    """
    return not checked.passed and (checked.effect is Effect.NONE or checked.is_ref_red)


def _as_checked(outcome: CommandOutcome, snapshot: int) -> Checked:
    return Checked(
        snapshot=snapshot,
        passed=outcome.has_passed,
        executed=outcome.has_verdict,
        exit_code=outcome.exit_code,
        detail=outcome.output,
        reason=outcome.cause,
        is_remembered=outcome.provenance.is_remembered,
        earlier_failure=outcome.earlier_failure,
        uncounted=outcome.uncounted,
        counts=outcome.counts,
    )
