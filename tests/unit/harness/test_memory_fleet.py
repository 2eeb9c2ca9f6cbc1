"""A whole fleet in memory: jobs from their submission to the branch, through every engine."""

import asyncio
from collections.abc import Awaitable
from pathlib import Path

from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline
from tests.support.samples.git_repos import repository, tree_of
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.memory_fleet import MemoryFleet, approving, replacing

FILES = {"a.txt": b"one\n\ntwo\n\nthree\n", "b.txt": b"one\n\ntwo\n"}


def run(test: Awaitable[None]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(WAIT_SECONDS):
            await test

    asyncio.run(bounded())


def test_two_agents_edit_the_same_files_at_once_and_a_third_reviews(tmp_path: Path) -> None:
    """What one has changed meanwhile is merged, and nothing is lost."""
    repo = repository(tmp_path / "repo", FILES)
    agents = {"first": replacing(b"one", b"1"), "second": replacing(b"two", b"2"), "reviewer": approving}

    branches: list[str] = []

    async def go() -> None:
        async with MemoryFleet(agents, tmp_path / "cache").running() as fleet:
            job = await fleet.do(
                "j",
                JobSpec(
                    repository=str(repo),
                    goal="Write numbers",
                    files=("*.txt",),
                    pipeline=Pipeline(generate=("first", "second"), review=("reviewer",), test=()),
                ),
            )
            assert job.status is JobStatus.SUCCEEDED, job.reason
            assert job.published is not None
            branches.append(job.published.branch)

    run(go())
    files = tree_of(repo, branches[0])
    assert {path: content for path, (_, content) in files.items()} == {
        "a.txt": b"1\n\n2\n\nthree\n",
        "b.txt": b"1\n\n2\n",
    }
