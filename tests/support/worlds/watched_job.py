"""The orchestrator's metrics of one job."""

import asyncio

from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.service.job_metrics import JobMetrics
from codeconvoy.schemas.job.state import JobState
from tests.support.worlds.job_world import JOB, JobWorld

PARTITION = 3


class Watched:
    """A job, and the metrics of a process that has its partition."""

    def __init__(self, world: JobWorld) -> None:
        self.world = world
        self.registry = CollectorRegistry()
        self.metrics = JobMetrics(self.registry, lambda: world.now)
        self.seen: JobState = JobState(job_id=JOB)

    def store(self) -> None:
        """What has happened since the last batch is stored."""
        before = self.seen
        self.seen = self.world.state
        asyncio.run(self.metrics.stored({PARTITION: {JOB: (before, self.seen)}}))

    def take(self, state: JobState) -> None:
        """The job waits when its partition is assigned."""
        self.seen = state
        asyncio.run(self.metrics.stored({PARTITION: {JOB: (None, state)}}))

    def __call__(self, name: str, **labels: str) -> float | None:
        return self.registry.get_sample_value(f"convoy_{name}", labels)
