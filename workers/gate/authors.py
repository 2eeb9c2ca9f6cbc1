"""Reads from their jobs which messages users have sent to the authors of a queue."""

from collections.abc import Sequence

from codeconvoy.schemas.errors import TornState
from codeconvoy.schemas.workspace.state import QueueEntry
from codeconvoy.workers.gate.backlog import Backlog
from codeconvoy.workers.job_projection.protocol import Jobs


async def follow_authors(jobs: Jobs | None, queue: Sequence[QueueEntry], backlog: Backlog) -> None:
    """Note in the backlog the messages for queued proposals."""
    for job_id in sorted({entry.job_id for entry in queue}):
        try:
            job = await jobs.job(job_id) if jobs and job_id else None
        except TornState:  # the job is busy, and the next call reads it again
            continue
        if job is not None:
            for entry in queue:
                if (state := job.tasks.get(entry.task_id)) and state.unread:
                    backlog.note_message(entry, state.unread[-1].number)
