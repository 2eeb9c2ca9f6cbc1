"""`convoy forget`: what it deletes, and what belongs to others."""

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from codeconvoy.orchestrator.admin.operations.forget import erase_log, erase_states, look
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.hosting.processes.access import access_by_process
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline
from codeconvoy.schemas.topics import Topics
from tests.support.samples.git_repos import git, repository, tree_of
from tests.support.worlds.memory_fleet import MemoryFleet, replacing

FORMER = "former-role"
"""Its queue is still there, and its role is not."""
CONVOY = Topics("convoy")
STAGING = Topics("convoy.staging")


def topics_of(topics: Topics) -> list[str]:
    return [item.name for item in topics.settings(("git", FORMER))]


def groups_of(topics: Topics) -> list[str]:
    access = access_by_process(topics, {}).values()
    return [*(group for one in access for group in one.consumes), topics.group(f"worker.{FORMER}")]


class Broker:
    """A `BrokerAdmin` of two fleets, and of a program whose names begin like theirs."""

    def __init__(self, running: str) -> None:
        self.running = running
        self.deleted: list[Sequence[str]] = []

    def topics(self, prefix: str) -> Sequence[str]:
        names = (*topics_of(CONVOY), *topics_of(STAGING), "convoy.billing", "convoy.tasks.a.b")
        return [name for name in names if name.startswith(prefix)]

    def groups(self, prefix: str) -> Sequence[str]:
        names = (*groups_of(CONVOY), *groups_of(STAGING), "convoy.billing")
        return [name for name in names if name.startswith(prefix)]

    def members(self, groups: Sequence[str]) -> Mapping[str, int]:
        return {group: int(group == self.running) for group in groups}

    def delete(self, topics: Sequence[str], groups: Sequence[str]) -> None:
        self.deleted += [topics, groups]


@pytest.mark.parametrize(("own", "other"), [(CONVOY, STAGING), (STAGING, CONVOY)])
def test_only_the_log_of_this_fleet_is_deleted(own: Topics, other: Topics) -> None:
    fleet: Any = SimpleNamespace(topics=own)
    broker: Any = Broker(running=other.group("detector"))
    erase_log(fleet, broker)
    assert broker.deleted == [topics_of(own), groups_of(own)]
    with pytest.raises(BadInput, match="processes are running"):
        erase_log(fleet, Broker(running=own.group("detector")))  # type: ignore[arg-type]


def test_a_workspace_whose_log_was_kept_takes_no_new_work(tmp_path: Path) -> None:
    """A rebuild would restore the old work, and lose the new."""
    repo = repository(tmp_path / "repo", {"a.txt": b"one\n\n\n\ntwo\n"})
    agents = {"ones": replacing(b"one", b"1"), "twos": replacing(b"two", b"2")}

    def spec(role: str) -> JobSpec:
        pipeline = Pipeline(generate=(role,), review=(), test=())
        return JobSpec(repository=str(repo), workspace="w", goal="Count", files=("*.txt",), pipeline=pipeline)

    async def run() -> None:
        memory = MemoryFleet(agents, tmp_path / "cache")
        async with memory.running():
            assert (await memory.do("j", spec("ones"))).status is JobStatus.SUCCEEDED
        fleet = cast(Fleet, memory)
        known = await look(fleet, "w")
        assert await erase_states(fleet, known)
        assert not await erase_states(fleet, known)
        git(repo, "branch", "-D", "convoy/w")
        async with memory.running():
            refused = await memory.do("k", spec("twos"))
            assert refused.status is JobStatus.FAILED
            assert "erased by `convoy forget`" in refused.reason
        memory.stores.clear()  # as a rebuild, or the loss of Redis
        async with memory.running():
            assert (await memory.do("l", spec("twos"))).status is JobStatus.SUCCEEDED
        assert tree_of(repo, "convoy/w")["a.txt"][1] == b"1\n\n\n\n2\n"

    asyncio.run(run())


def test_a_stopped_fleet_whose_redis_is_empty_is_looked_at_on_its_logs(tmp_path: Path) -> None:
    """--topics needs a stopped fleet, so no projector would ever fill Redis."""
    repo = repository(tmp_path / "repo", {"a.txt": b"one\n"})
    pipeline = Pipeline(generate=("ones",), review=(), test=())
    spec = JobSpec(repository=str(repo), workspace="w", goal="Count", files=("*.txt",), pipeline=pipeline)

    async def run() -> None:
        memory = MemoryFleet({"ones": replacing(b"one", b"1")}, tmp_path / "cache")
        async with memory.running():
            await memory.do("j", spec)
        projected = await look(memory.connect(), "w")
        memory.stores.clear()
        assert await look(memory.connect(), "w") == projected
        assert projected.jobs == {"j"}

    asyncio.run(run())
