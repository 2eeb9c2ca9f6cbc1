"""Jobs that name no workspace, on a fleet in memory that stands still while a test uses git."""

import asyncio
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Any

import msgspec

from codeconvoy.orchestrator.admin.audit.audit import Sources, audit
from codeconvoy.orchestrator.admin.audit.report import Report
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.schemas import ids
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, TaskSpec
from codeconvoy.workers.agents.contract import Context, Edits, FileEdit
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.support.samples.git_repos import tree_of
from tests.support.worlds.memory_fleet import CODEC, MemoryFleet


def texts_of(repo: Path, ref: str) -> dict[str, str]:
    return {path: content.decode() for path, (_, content) in tree_of(repo, ref).items()}


class DailyJobs:
    """Each job has one agent, which writes its goal into its file."""

    def __init__(self, repo: Path, runner: asyncio.Runner) -> None:
        self.repo = repo
        self.wait = runner.run
        self.fleet = MemoryFleet({"writer": lambda context: self.write(context)}, repo.parent / "cache")
        self.seen: list[dict[str, str]] = []
        """The files that each run of the agent was shown."""
        self._submitted = 0
        self._running = AsyncExitStack()

    def start(self) -> None:
        self.wait(self._running.enter_async_context(self.fleet.running()))

    def stop(self) -> None:
        self.wait(self._running.aclose())

    def set_bounds(self, **settings: Any) -> None:
        """Restart the fleet with an operator's bounds."""
        self.stop()
        self.fleet.bounds = load_settings(**settings).bounds
        self.start()

    def lose_states(self) -> None:
        """Restart the fleet as with an empty Redis."""
        self.stop()
        self.fleet.stores.clear()
        self.start()
        self.wait(self.fleet.settle())

    def write(self, context: Context) -> Edits:
        files = (context.file, *context.others)
        self.seen.append({file.path: file.content.decode() for file in files if file.content is not None})
        return Edits((FileEdit(context.task.path, context.task.goal.encode()),))

    def submit(
        self, path: str, text: str = "agent", reads: tuple[str, ...] = (), key: str = "", **fields: Any
    ) -> str:
        self._submitted += 1
        key = key or f"job-{self._submitted}"
        spec = JobSpec(
            tasks=(TaskSpec(role="writer", path=path, goal=text, reads=reads),),
            pipeline=Pipeline(generate=(), review=(), test=()),
            preflight=False,  # this fleet has no runner
            fresh_check=False,
            **{"repository": str(self.repo), **fields},
        )
        self.wait(self.fleet.write(Outgoing(self.fleet.topics.submissions, key, msgspec.json.encode(spec))))
        return ids.job_id(key.encode(), 0, 0)

    def end_of(self, job_id: str) -> JobState:
        return self.wait(self.fleet.end_of(job_id))

    def run(self, path: str, text: str = "agent", **fields: Any) -> tuple[str, str]:
        """Run a job that succeeds. Returns its branch, and what it started from."""
        job = self.end_of(self.submit(path, text, **fields))
        assert job.status is JobStatus.SUCCEEDED, job.reason
        assert job.published is not None
        assert job.imported is not None
        return job.published.branch, job.imported.start

    def fail(self, path: str, **fields: Any) -> str:
        """Run a job that fails. Returns the reason."""
        job = self.end_of(self.submit(path, **fields))
        assert job.status is JobStatus.FAILED, job.reason
        return job.reason

    def audit(self, cache: Path | None = None) -> Report:
        fleet = self.fleet
        self.wait(fleet.settle())
        cache = cache or fleet.cache
        return self.wait(
            audit(Sources(fleet.bus, CODEC, fleet.topics, fleet.store, fleet.workspaces(), cache))
        )


@contextmanager
def daily_jobs(repo: Path) -> Iterator[DailyJobs]:
    with asyncio.Runner() as runner:
        jobs = DailyJobs(repo, runner)
        jobs.start()
        try:
            yield jobs
        finally:
            jobs.stop()
