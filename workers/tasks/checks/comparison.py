"""Decides whether a change breaks a command, by running it with the change and without it."""

import re
from collections.abc import Awaitable, Callable, Iterable

from msgspec.structs import replace

from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.results import Tested
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.command_run import CommandOutcome
from codeconvoy.workers.tasks.checks.snapshot_commands import output_of

PASSED, FAILED, REGRESSED, NOT_EXECUTED = "passed", "failed", "regressed", "not_executed"
"""The values of `Tested.outcome`."""
_ERROR = re.compile(r"[\w.]*(?:Error|Exception)\b")
"""Matches the beginning of a line that names an exception."""

Command = Callable[[SnapshotTree], Awaitable[Tested]]
"""Runs tests or a check once."""
Baseline = Callable[[], Awaitable[SnapshotTree]]
"""Reads a tree that lacks the change. Most commands pass, and then no baseline is read."""


async def compare(command: Command, tree: SnapshotTree, baselines: Iterable[Baseline]) -> Tested:
    """Run a command on a tree. A failure is a regression if the command passes on one of the baselines."""
    result = await command(tree)
    if result.outcome == FAILED:
        for read in baselines:
            if (await command(await read())).outcome == PASSED:
                return replace(result, outcome=REGRESSED)
    return result


def result_of(run: CommandOutcome) -> Tested:
    """Return the result of a single run."""
    output = output_of(run)
    if run.sandbox != "none" and run.exit_code == 0:
        return Tested(outcome=PASSED, detail=output)
    outcome = NOT_EXECUTED if run.sandbox == "none" else FAILED
    return Tested(outcome=outcome, detail=output, cause=cause_in(output))


def cause_in(output: str) -> str:
    """Return the last error that a test run has printed (pytest begins it with an E), or its last line."""
    lines = [line.removeprefix("E ").strip() for line in output.splitlines() if line.strip()]
    errors = [line for line in lines if _ERROR.match(line)]
    return (errors or lines or ["without output"])[-1][:MAX_CAUSE_CHARS]
