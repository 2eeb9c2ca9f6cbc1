"""Keeps the timelines of the jobs on open pages up to date, by reading the Kafka topic `jobs`."""

import asyncio
from dataclasses import dataclass

from cachetools import LRUCache

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.views.tasks.timeline import Timeline
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact

MAX_TIMELINES = 20
WAIT_SECONDS = 1.5
"""How long a page waits for a timeline. It is then shown without the rest, which follows live."""


@dataclass(slots=True)
class _Reading:
    timeline: Timeline
    offset: int = 0
    task: asyncio.Task[None] | None = None


class Timelines:
    """Caches the timelines of jobs, and extends each with only the job's new records from Kafka."""

    def __init__(self, fleet: Fleet) -> None:
        self._log = reader_of(fleet)
        self._reading = asyncio.Lock()  # a reader has one position
        self._jobs = LRUCache[tuple[str, int], _Reading](MAX_TIMELINES)
        """By id and time of submission, since the id of a forgotten job can be used again."""

    async def of(self, job: JobState) -> Timeline:
        """Return a job's timeline, after waiting at most `WAIT_SECONDS` for its new records.

        If reading takes longer, the timeline is still incomplete, and the reading goes on in the background.

        Raises:
            ConvoyError: reading the log has failed.
        """
        reading = self._jobs.setdefault((job.job_id, job.submitted_at), _Reading(Timeline(job.job_id)))
        if reading.timeline.job.facts < job.facts:
            if reading.task is None or reading.task.done():
                reading.task = asyncio.create_task(self._catch_up(reading))
                # If nobody waits for it any more, the next try raises the same error.
                reading.task.add_done_callback(lambda task: task.cancelled() or task.exception())
            for done in (await asyncio.wait([reading.task], timeout=WAIT_SECONDS))[0]:
                done.result()
        return reading.timeline

    def cancel(self) -> None:
        for reading in self._jobs.values():
            if reading.task is not None:
                reading.task.cancel()

    async def _catch_up(self, reading: _Reading) -> None:
        log = self._log
        job_id = reading.timeline.job.job_id
        async with self._reading:
            async for record, fact in log.of_key(log.topics.jobs, job_id, JobFact, reading.offset):
                reading.timeline.add(fact)
                reading.offset = record.offset + 1
