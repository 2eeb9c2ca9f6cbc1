"""Records in Kafka which changes of a result the user has applied to their branch."""

from redis import RedisError

from codeconvoy.orchestrator.actions.applying.keep_memory import keep_memory
from codeconvoy.orchestrator.fleet.client_records import current_owner, write_fact, write_workspace_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inbox, read_inbox_of
from codeconvoy.orchestrator.views.results.remote_results import divergence_of
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import TargetChanged
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.proposals import ChangesApplied
from codeconvoy.workers.forge.clones import find_clone
from codeconvoy.workers.result.ledger import ResultLedger


async def record_applied(fleet: Fleet, job: JobState) -> BranchInbox | None:
    """Find out in git which changes of a job's result the user's branch has, and record that in Kafka.

    Return the result that the job is part of; None if there is none.

    Raises:
        Unavailable: the broker can't be reached, or the projection is too far behind.
    """
    inbox = await read_inbox_of(fleet, job)
    ledgers = [ledger for ledger in inbox.workspaces.values() if _is_final(fleet, ledger)] if inbox else []
    if inbox is not None:
        await _record_in_groups(fleet, inbox)
    for ledger in ledgers:
        await write_workspace_fact(fleet, ledger.view.name, ChangesApplied(applied=ledger.applied))
    return inbox


def _is_final(fleet: Fleet, ledger: ResultLedger) -> bool:
    """Return whether to record what the user's branch has received.

    A fleet that follows a remote keeps the work until it is pushed, or the next agents would lack it. What
    the user tries of another owner's result is left to the git worker, which sees what reaches the remote.
    """
    base = ledger.view.base
    if not ledger.needs_record:
        return False
    if find_clone(base.repository) is None:
        return True
    return base.owner == current_owner() and not divergence_of(base, fleet.cache).ahead


async def record_pushed(fleet: Fleet, spec: JobSpec) -> None:
    """Record which earlier results the user has applied, before a job starts on their clone's remote.

    If the user has rewritten that work before pushing it, only the clone's reflog shows that it was applied.
    """
    if (clone := find_clone(spec.repository)) and (inbox := await read_inbox(fleet, clone.root)):
        await record_applied(fleet, inbox.job)


async def _record_in_groups(fleet: Fleet, inbox: BranchInbox) -> None:
    """Mark the targets whose work is applied. A group knows only what is on the logs of its jobs."""
    for job in (view.job for view in inbox.views):
        if (
            job.spec
            and job.spec.group
            and job.ended
            and not (job.spec.pull_request or job.membership.is_applied)
            and job.spec.workspace in inbox.applied_workspaces
        ):
            await write_fact(fleet, job.job_id, TargetChanged(is_applied=True), "applied")


async def after_apply(fleet: Fleet, job: JobState) -> tuple[str, ...]:
    """After `convoy apply` has merged, record that in Kafka and save the agents' notes.

    Return sentences for the user. A failure to record is returned as a sentence and not raised, since the
    user's branch has changed already.
    """
    try:
        inbox = await record_applied(fleet, job)
    except (Unavailable, RedisError) as error:
        return (f"The merge is not recorded yet: {error}. Run `convoy apply` again before you rewrite it",)
    return keep_memory(inbox)
