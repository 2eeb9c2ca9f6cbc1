"""Jobs for coding agents on a small repository, and the model's requests that come of them."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from codeconvoy.orchestrator.fleet import fleet as connected
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities
from tests.support.models.llm_server import Asked, ModelServer
from tests.support.processes.fleets import ProcessFleet
from tests.support.samples.git_repos import repository, tree_of

KEY = "the-real-key-0123456789abcdef"
"""It has the format of no known service, because no draft keeps a conversation with such a token."""
CALC = b'"""Sums."""\n\n\ndef add(a, b):\n    return a - b\n\n\ndef double(a):\n    return a + a\n'
FILES = {
    "calc.py": CALC,
    "docs/usage.md": b"# Usage\n",
    "old.txt": b"old\n",
    "run.sh": b"#!/bin/sh\n",
    "notes.txt": b"one\n",
}


@dataclass(frozen=True)
class Place:
    """A fleet, and the server of its agents' models."""

    fleet: ProcessFleet
    server: ModelServer
    directory: Path

    def job(self, *tasks: dict[str, Any], **fields: object) -> dict[str, Any]:
        """A job on a repository of the test's own."""
        repo = self.directory / "repo"
        if not repo.exists():
            repository(repo, FILES)
        return {
            "repository": str(repo),
            "workspace": self.directory.name,
            "tasks": list(tasks),
            "pipeline": {"generate": [], "review": [], "test": []},
            **fields,
        }

    def run(self, *tasks: dict[str, Any], **fields: object) -> dict[str, bytes]:
        """Run a job that succeeds. Gives the files of its branch."""
        ended = self.fleet.run_job(self.job(*tasks, **fields))
        assert ended["status"] == "succeeded", f"{ended['reason']}\n{ended}\n{self.fleet.logs()}"
        return self.files(ended["branch"])

    def files(self, branch: str) -> dict[str, bytes]:
        """The files of a branch."""
        return {path: content for path, (_, content) in tree_of(self.directory / "repo", branch).items()}

    def asked(self, since: int = 0) -> list[Asked]:
        """The requests that the model's server got from this test's agents."""
        return [one for one in self.server.asked[since:] if self.directory.name in str(one.messages)]


def activity(fleet: ProcessFleet, task_id: str) -> Activity:
    """What the agent of a task does now."""

    async def read(parts: connected.Fleet) -> Activity:
        found = await RedisActivities(parts.redis, parts.redis_prefix).read([task_id])
        return found.get(task_id, Activity())

    return fleet.ask(read)


def state_of(job: JobState, goal: str) -> tuple[str, TaskStatus, str]:
    """Id, status and reason of the task with this in its goal."""
    return next(
        (state.task.task_id, state.status, state.reason)
        for state in job.tasks.values()
        if goal in state.task.goal
    )


def authors(job):
    """The first task of each unit of a job."""
    return [job.tasks[unit.authors[0]] for unit in job.units.values()]
