"""Reads from their jobs what the authors of a queue are doing, and which messages users have sent them."""

from collections.abc import Sequence

from codeconvoy.schemas.errors import TornState
from codeconvoy.schemas.job.branch.gate import tasks_on_the_way
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.workspace.state import QueueEntry
from codeconvoy.workers.gate.backlog import Backlog
from codeconvoy.workers.runtime.projection.protocol import Jobs


async def follow_authors(jobs: Jobs | None, queue: Sequence[QueueEntry], backlog: Backlog) -> None:
    """Note in the backlog the messages for queued proposals, and the repairs that will not come."""
    repairs = backlog.repairs
    for job_id in sorted({entry.job_id for entry in (*queue, *repairs)}):
        try:
            job = await jobs.job(job_id) if jobs and job_id else None
        except TornState:  # the job is busy, and the next call reads it again
            continue
        coming = {entry.task_id for entry in queue}
        if job is not None:
            coming.update(tasks_on_the_way(job))
            # A job learns later than the gate that a proposal was sent back.
            coming.update(name for name, state in job.tasks.items() if state.status is TaskStatus.QUEUED)
            for entry in queue:
                if (state := job.tasks.get(entry.task_id)) and state.unread:
                    backlog.note_message(entry, state.unread[-1].number)
        for entry in repairs:
            if entry.job_id == job_id and entry.task_id not in coming:
                backlog.end_repair(entry)
