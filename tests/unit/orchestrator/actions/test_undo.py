"""Taking a job's changes back, by a change of its own."""

import asyncio
from pathlib import Path
from typing import cast

import pytest

from codeconvoy.orchestrator.actions.publishing.undo import undo
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline
from tests.support.samples.git_repos import git, repository, tree_of
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.memory_fleet import MemoryFleet, replacing

FILES = {"a.txt": b"one\n\n\n\ntwo\n", "b.txt": b"one\n"}


def spec_of(repo: Path, role: str) -> JobSpec:
    return JobSpec(
        repository=str(repo),
        workspace="w",
        branch="out",
        goal="Count",
        files=("*.txt",),
        pipeline=Pipeline(generate=(role,), review=(), test=()),
    )


def test_a_job_is_undone_and_the_work_of_others_stays(tmp_path: Path) -> None:
    repo = repository(tmp_path / "repo", FILES)

    def branch() -> dict[str, bytes]:
        return {path: content for path, (_, content) in tree_of(repo, "out").items()}

    async def run() -> None:
        agents = {"ones": replacing(b"one", b"1"), "twos": replacing(b"two", b"2")}
        memory = MemoryFleet(agents, tmp_path / "cache")
        async with asyncio.timeout(WAIT_SECONDS), memory.running():
            job = await memory.do("j", spec_of(repo, "ones"))
            other = await memory.do("k", spec_of(repo, "twos"))
            assert other.status is JobStatus.SUCCEEDED, other.reason
            assert branch() == {"a.txt": b"1\n\n\n\n2\n", "b.txt": b"1\n"}
            done = await undo(cast(Fleet, memory), job, ("b.txt",))
            assert "undo 1 file of job j" in done.summary
            assert done.published.phrase == "published on out"
            assert branch() == {"a.txt": b"1\n\n\n\n2\n", "b.txt": b"one\n"}
            assert git(repo, "log", "-1", "--format=%s", "out").startswith('Revert a part of "')
            await undo(cast(Fleet, memory), job, ())
            assert branch() == {"a.txt": b"one\n\n\n\n2\n", "b.txt": b"one\n"}
            again = await undo(cast(Fleet, memory), job, ())
            assert again.summary == "nothing to undo"
            with pytest.raises(BadInput, match=r"not changed 'b\.text'.*It has changed b\.txt"):
                await undo(cast(Fleet, memory), job, ("b.text",))
            with pytest.raises(BadInput, match="is running"):
                await undo(cast(Fleet, memory), JobState(job_id="r"), ())

    asyncio.run(run())


@pytest.mark.extended
def test_a_job_that_is_undone_twice_takes_no_later_job_along(tmp_path: Path) -> None:
    """The later job had made the same edits."""
    repo = repository(tmp_path / "repo", {"a.txt": b"one\n"})

    async def run() -> None:
        memory = MemoryFleet({"ones": replacing(b"one", b"1")}, tmp_path / "cache")
        async with asyncio.timeout(WAIT_SECONDS), memory.running():
            job = await memory.do("j", spec_of(repo, "ones"))
            await undo(cast(Fleet, memory), job, ())
            await memory.do("k", spec_of(repo, "ones"))
            assert (await undo(cast(Fleet, memory), job, ())).summary == "nothing to undo"
        assert tree_of(repo, "out")["a.txt"][1] == b"1\n"

    asyncio.run(run())


@pytest.mark.extended
def test_a_job_on_which_others_have_built_is_not_undone(tmp_path: Path) -> None:
    repo = repository(tmp_path / "repo", {"a.txt": b"one\n"})

    async def run() -> None:
        agents = {"ones": replacing(b"one", b"1"), "nines": replacing(b"1", b"9")}
        memory = MemoryFleet(agents, tmp_path / "cache")
        async with asyncio.timeout(WAIT_SECONDS), memory.running():
            job = await memory.do("j", spec_of(repo, "ones"))
            await memory.do("k", spec_of(repo, "nines"))
            with pytest.raises(BadInput, match=r"others have built on a\.txt"):
                await undo(cast(Fleet, memory), job, ())

    asyncio.run(run())
