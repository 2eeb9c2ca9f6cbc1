"""Passes a campaign's failed attempts on to its retry, which then begins with untried problems."""

from collections.abc import Iterator
from itertools import accumulate

import msgspec
from msgspec.structs import replace

from codeconvoy.schemas.job.campaign.groundwork import example_of
from codeconvoy.schemas.job.campaign.task_goal import why_unfixed
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_spec import Retry
from codeconvoy.schemas.parts.campaign_records import FailedTask
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS

MAX_MEMORY_BYTES = 200_000
"""The size of the failed tasks in a retry's submission, which is enough for about 10,000 problems."""


def why_resisted(job: JobState | Step, task_id: str) -> str:
    """Return why a campaign's task has not fixed its problems; empty if that is unknown.

    The task may belong to this job, or to an earlier one that this job retries.
    """
    if (state := job.tasks.get(task_id)) is not None:
        return why_unfixed(state)
    earlier = job.spec.retry.failed if job.spec else ()
    return next((failed.reason for failed in earlier if failed.task_id == task_id), "")


def with_memory(retry: Retry, job: JobState) -> Retry:
    """Add the attempts of an ended campaign to its retry. A campaign that never began adds nothing."""
    campaign = job.campaign
    if not campaign.curve:
        return retry
    latest = list(_failed_tasks(job))[::-1]
    sizes = accumulate(len(msgspec.json.encode(failed)) for failed in latest)
    kept = [failed for failed, size in zip(latest, sizes, strict=True) if size <= MAX_MEMORY_BYTES]
    interrupted = (job.tasks[share.attempt.task_id] for share in campaign.open)
    quotas = (state.task.terms.quota for state in interrupted if state.status is not TaskStatus.DONE)
    untried = {claim for quota in quotas if quota is not None for claim in quota.claims}
    return replace(
        retry,
        failed=tuple(kept[::-1]),
        causes=tuple(cause for cause in campaign.causes if cause not in untried),
        example=example_of(job, job),
    )


def _failed_tasks(job: JobState) -> Iterator[FailedTask]:
    """Yield the failed tasks. A task that was open at the end counts only if its agent has given up."""
    late = ((share.attempt, job.tasks[share.attempt.task_id]) for share in job.campaign.open)
    given_up = (attempt for attempt, state in late if state.status is TaskStatus.DONE and not state.changed)
    for attempt in (*job.campaign.failed, *given_up):
        if attempt.keys:
            reason = why_resisted(job, attempt.task_id)[:MAX_CAUSE_CHARS]
            yield FailedTask(task_id=attempt.task_id, keys=attempt.keys, reason=reason)
