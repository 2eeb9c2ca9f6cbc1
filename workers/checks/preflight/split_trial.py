"""Tries whether a slow command of a check can be replaced by a form that runs one shard of its tests.

1. The smallest shard that the gate could ask for must pass. It finds a threshold on coverage, or a tool that
   refuses an empty shard, within seconds. Three large shards may well reach a low threshold.
2. The whole command must pass. If its trial run has passed, that run counts.
3. Three shards must pass, and together run each test of the whole command exactly once.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Mapping

from codeconvoy.schemas.errors import AgentError, NoSandbox, ServiceFailed
from codeconvoy.workers.checks.runs.causes import shorten
from codeconvoy.workers.checks.runs.cores import count_cores
from codeconvoy.workers.checks.runs.junit import JunitReport
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.shards import MAX_SHARDS, WAITING_CORES, Shard, join_shards, measure_run
from codeconvoy.workers.checks.snapshot_commands import CheckPart, SharedPrepare, SnapshotCommands
from codeconvoy.workers.checks.time_limits import is_silent
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.waiting.cancellation import run_together

SLOW_SECONDS = 60.0
"""A command that takes longer is worth splitting."""
TRIED_SHARDS = 3
_RUN_SECONDS = 3 * 3600.0
_SILENT_SECONDS = 1800.0
_SMALLEST = Shard(MAX_SHARDS, MAX_SHARDS)


def is_slow(trial: CommandOutcome, name: str) -> bool:
    return trial.durations.get(name, 0.0) > SLOW_SECONDS


def has_failed(trial: CommandOutcome, name: str) -> bool:
    return not (trial.has_passed or trial.timed_out or name in trial.passed_commands)


def choose_time_limit(trial: CommandOutcome) -> float:
    """Return the time limit for trying a slow command whole and in shards, given its first `trial` run.

    The limit is three hours, or half an hour if that run was silent when it was stopped, and so may hang.
    Silence is no proof, since Go also prints nothing until a package ends.
    """
    return _SILENT_SECONDS if trial.timed_out and is_silent(trial) else _RUN_SECONDS


def find_split_fault(whole: JunitReport, shards: Mapping[Shard, CommandOutcome]) -> str:
    """Return why shards can't replace a whole run that has passed; empty if they can."""
    for shard, outcome in shards.items():
        if not outcome.has_passed:
            return f"{shard} fails: {outcome.cause}"
    reports = [outcome.junit for outcome in shards.values() if outcome.junit and outcome.junit.passed]
    runs = Counter(test for report in reports for test in report.passed)
    # Skipped tests don't count, since each shard reports a module that skips itself.
    faults = {
        "no shard runs {!r}": whole.passed - runs.keys(),
        "several shards run {!r}": {test for test, count in runs.items() if count > 1},
        "only a shard runs {!r}": runs.keys() - whole.passed,
    }
    for wording, tests in faults.items():
        if tests:
            return wording.format(shorten(min(map(str, tests))))
    if len(reports) == 1:
        return "one shard gets all of its tests"
    return ""


async def try_split(
    commands: SnapshotCommands, tree: SnapshotTree, name: str, whole: str, split: str, seconds: float
) -> str:
    """Run the command `whole`, and its sharded form `split`, and return why `split` can't replace `whole`.

    Return an empty string if the shards pass, and together run each test exactly once.
    """
    part = CheckPart(name, Reuse.SAME_TREE, SharedPrepare())
    try:
        smallest = await commands.run_piece(split, tree, seconds, part, _SMALLEST)
        if not smallest.has_passed:
            return f"{_SMALLEST} fails: {smallest.cause}"
        unsplit = await commands.run(whole, tree, seconds, part=part)
        if not unsplit.has_passed:
            return f"it fails: {unsplit.cause}"
        if not (unsplit.junit and unsplit.junit.passed):
            return "it reports no test that passes"
        part = part._replace(turn=_limit_shards(unsplit))
        shards = await _run_shards(commands, tree, split, seconds, part)
    except (AgentError, NoSandbox, ServiceFailed) as error:
        return f"a shard could not start: {shorten(str(error))}"
    if fault := find_split_fault(unsplit.junit, shards):
        return fault
    # The first job chooses its number of shards by this cost, and needs no trial run of its own.
    passes = commands.passes_of(split, name, tree)
    passes.record(join_shards(shards), part.prepare.name)
    if measured := measure_run(shards.values(), TRIED_SHARDS):
        passes.times.record_run(TRIED_SHARDS, measured, is_fresh=commands.is_fresh)
    return ""


def _limit_shards(whole: CommandOutcome) -> asyncio.Semaphore:
    """Return the turns for shards. If they competed for cores, their measured cost would be wrong."""
    cores = math.ceil(whole.usage.cores - WAITING_CORES) if whole.usage else 1
    return asyncio.Semaphore(max(1, count_cores() // max(1, cores)))


async def _run_shards(
    commands: SnapshotCommands, tree: SnapshotTree, command: str, seconds: float, part: CheckPart
) -> dict[Shard, CommandOutcome]:
    shards = [Shard(number, TRIED_SHARDS) for number in range(1, TRIED_SHARDS + 1)]
    runs = (commands.run_piece(command, tree, seconds, part, shard) for shard in shards)
    return dict(zip(shards, await run_together(runs), strict=True))
