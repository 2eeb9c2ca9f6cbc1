"""Decides what a task and a job have cost.

A job with a budget has a ledger of all its model calls. Any other job's ledger gets a call after its end, so
it lacks those that a killed worker had in flight. Each call also counts for its task.

Without a budget, a round may report more than the ledger has: a user's own program makes its calls itself,
and old logs have no calls. The fold adds that difference once, to the task and to `JobState.unlogged_usd`.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from codeconvoy.schemas.budget import NANO, Amounts, Ledger, combined, has_cap
from codeconvoy.schemas.events import Strategy, Usage
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.tasks import AddTestsWork


def has_ledger(job: JobState) -> bool:
    return job.spec is not None and has_cap(job.spec.budget)


def job_cost(job: JobState) -> float:
    """Return the dollars that a job has cost."""
    if has_ledger(job):
        return job.ledger.total.usd
    return job.ledger.spent.usd + job.unlogged_usd


def shown_cost(job: JobState) -> float:
    """Return `job_cost` without the estimates for calls in flight, which would make it rise and fall."""
    if has_ledger(job):
        return job.ledger.shown(has_ended=job.ended).usd
    return job_cost(job)


def account_of(job: JobState) -> str:
    """Return the id of a job's *account*: the first job of its chain of retries, follow-ups and updates.

    All jobs of an account share the operator's ceiling for one job.
    """
    if job.spec is not None and job.spec.retry.account:
        return job.spec.retry.account
    return job.job_id


def costs_by_job(jobs: Sequence[JobState]) -> dict[str, float]:
    """Return the dollars that each of these jobs has cost, by job id.

    The result includes the erased jobs whose costs these jobs have recorded in `forgotten_usd`.
    """
    forgotten = {job_id: usd for job in jobs for job_id, usd in job.forgotten_usd.items()}
    return forgotten | {job.job_id: job.ledger.total.usd for job in jobs}


def account_ledger(jobs: Sequence[JobState]) -> Ledger:
    """Return the total spending of a job and of its retries, follow-ups and updates.

    `jobs` are those that still exist. They have recorded the costs of the erased ones.
    """
    existing = {job.job_id for job in jobs}
    forgotten_usd = sum(usd for job_id, usd in costs_by_job(jobs).items() if job_id not in existing)
    # The oldest job knows the cost of those that were continued or erased before there were accounts.
    earlier_usd = min((job.spec.retry.spent_usd for job in jobs if job.spec), default=0.0)
    gone = Ledger(spent=Amounts(nano_usd=round(max(forgotten_usd, earlier_usd) * NANO)))
    return combined([gone, *(job.ledger for job in jobs)])


def on_account_of(job: JobState, successor: JobSpec) -> JobSpec:
    """Return a retry, follow-up or update that shares a job's ceiling, instead of getting a new one."""
    assert job.spec is not None, "only a submitted job is continued"
    earlier = job.spec.retry
    retry = replace(
        successor.retry,
        account=account_of(job),
        account_usd=0.0,
        spent_usd=earlier.spent_usd + job.ledger.total.usd,
    )
    return replace(successor, retry=retry)


def round_cost(
    state: TaskState, usage: Usage, author_usd: float, *, has_failed: bool = False
) -> float | None:
    """Return the dollars that a task's round adds to its job's cost; None if it only repeats a proposal.

    Args:
        state: the task before the round was answered.
        usage: what the round's proposal reports.
        author_usd: the cost that the latest proposal of `state.author` has reported.
        has_failed: the round has made no proposal, so `usage` is only that of its own calls.
    """
    if has_failed:
        return usage.cost_usd
    is_accepted = state.acceptance is not None and state.acceptance.approval is not None
    if is_accepted or state.strategy is Strategy.LAST_WRITER_WINS:
        return None
    # A tester's proposal extends the author's, and reports the cost of both.
    included = author_usd if isinstance(state.task.work, AddTestsWork) else 0.0
    return max(0.0, usage.cost_usd - included)
