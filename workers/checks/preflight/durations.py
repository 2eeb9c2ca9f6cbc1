"""Estimates, after a preflight, how long the check takes with caches and from scratch."""

import asyncio
from dataclasses import replace

import msgspec

from codeconvoy.schemas.named_checks import check_commands
from codeconvoy.schemas.results import Checked
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


async def with_durations(
    checked: Checked, outcome: CommandOutcome, commands: SnapshotCommands, tree: SnapshotTree
) -> Checked:
    """Return a preflight's result with both estimates. A command that has not yet used its cache has none."""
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
        # The reused result may be the first one, which also had to download.
        installing = commands.preparations.latest_seconds(setup.prepare, tree, setup.directory)
        return msgspec.structs.replace(checked, durations=warm, scratch_seconds=installing + max(cold))

    return await asyncio.to_thread(estimate)
