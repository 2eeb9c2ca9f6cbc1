"""Records on the log which changes the user's branch has received."""

from redis import RedisError

from codeconvoy.orchestrator.fleet.client_records import SOURCE, user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.inbox import BranchInbox, read_inbox_of
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.proposals import ChangesApplied


async def record_applied(fleet: Fleet, job: JobState) -> BranchInbox | None:
    """Record the applied changes of the result that a job is part of, and return that result.

    Raises:
        Unavailable: the broker can't be reached, or the projection is too far behind.
    """
    inbox = await read_inbox_of(fleet, job)
    ledgers = [ledger for ledger in inbox.workspaces.values() if ledger.needs_record] if inbox else []
    if not ledgers:
        return inbox
    await fleet.bus.partition_counts([])  # reports an unreachable broker long before a write times out
    writer = fleet.writer(f"{SOURCE}/{user_name()}")
    try:
        await writer.append_all(
            [
                writer.ownerless(ledger.view.name, "", ChangesApplied(applied=ledger.applied))
                for ledger in ledgers
            ]
        )
    finally:
        await writer.producer.close()
    for ledger in ledgers:
        await fleet.workspaces().catch_up(ledger.view.name)
    return inbox


async def after_apply(fleet: Fleet, job: JobState) -> tuple[str, ...]:
    """Record a finished merge. Return a note if that fails, since the branch has changed all the same."""
    try:
        await record_applied(fleet, job)
    except (Unavailable, RedisError) as error:
        return (f"The merge is not recorded yet: {error}. Run `convoy apply` again before you rewrite it",)
    return ()
