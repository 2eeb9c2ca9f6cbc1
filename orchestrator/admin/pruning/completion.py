"""Finishes a run of `convoy prune` from its marks in Kafka, also after the command has died.

A run begins with marks on `dead-letters` that list the workspaces and jobs to erase. If the run also has a
final mark, all of those are erased from Redis. If it has none, nothing is. A last mark then ends the run.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager

from msgspec.structs import replace
from redis.asyncio.lock import Lock

from codeconvoy.orchestrator.admin.operations.forget import Erasure, erase_fields, erase_keys
from codeconvoy.orchestrator.admin.operations.group_erasure import empty_groups
from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader, reader_of
from codeconvoy.orchestrator.fleet.renewed_lock import LOCK_SECONDS, hold_lock
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.bus.forgotten import ForgetMark


def locked(fleet: Fleet, on_note: Callable[[str], None]) -> AbstractAsyncContextManager[Lock]:
    """Hold the lock that lets one process prune at a time."""
    lock = fleet.redis.lock(f"{{{fleet.redis_prefix}:pruning}}", timeout=LOCK_SECONDS, thread_local=False)
    busy = Unavailable("prune", "another `convoy prune` is still running", "Try again after it has ended")
    return hold_lock(lock, lambda: on_note("Waiting for another `convoy prune` to end…"), busy)


async def complete_interrupted(fleet: Fleet, on_note: Callable[[str], None]) -> None:
    """Wait for a running `convoy prune`, or finish the run of one that was killed.

    During a run, Redis still has states that folding the logs again would not give.
    """
    log = reader_of(fleet)
    if (await log.marks()).open_runs:
        async with locked(fleet, on_note):
            if await complete_runs(fleet, log):
                on_note("A `convoy prune` was interrupted. Run it again to delete its records from Kafka")


async def complete_runs(fleet: Fleet, log: LogReader) -> bool:
    """Finish each unfinished run of `convoy prune`, and return whether there was any.

    If a run has its final mark, the work that it lists is erased from Redis. The caller holds the prune lock.
    """
    runs = dict((await log.marks()).open_runs)
    for run, marks in runs.items():
        if decision := next((mark for mark in marks if mark.is_final), None):
            named = [mark for mark in marks if mark.keys and not mark.is_final]
            await write_marks(fleet, [replace(mark, ends=decision.ends, is_final=True) for mark in named])
            erasure = _erasure_of(fleet, named)
            await fleet.prompts().forget_all(erasure.workspaces)
            await erase_keys(fleet, erasure)
            await erase_fields(fleet, erasure)
            await empty_groups(fleet, fleet.jobs())
        await write_marks(fleet, [ForgetMark("", (), {}, is_final=False, run=run, ends_run=True)])
    return bool(runs)


async def write_marks(fleet: Fleet, marks: Sequence[ForgetMark]) -> None:
    await write(fleet, [mark.outgoing(fleet.topics.dead_letters) for mark in marks])


def _erasure_of(fleet: Fleet, marks: Sequence[ForgetMark]) -> Erasure:
    def keys_on(topic: str) -> frozenset[str]:
        return frozenset(key for mark in marks if mark.topic == topic for key in mark.keys)

    topics = fleet.topics
    return Erasure(keys_on(topics.proposals), keys_on(topics.jobs), keys_on(topics.results))
