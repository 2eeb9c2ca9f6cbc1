"""The map that a task is shown: of a snapshot, and kept in memory or in a real Redis."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from typing import cast

import pytest

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.workers.agents.model.repo_map import mapper as module
from codeconvoy.workers.agents.model.repo_map.mapper import Mapper, MapStore, RedisMaps, outline_cache
from codeconvoy.workers.agents.model.repo_map.outline import Outline
from codeconvoy.workers.agents.model.repo_map.repo_map import RepoMap, show
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from tests.contract.bus_world import run
from tests.support.fakes.workspaces import MemoryWorkspaces
from tests.support.worlds.task_world import TaskWorld, a_task

FILES = {
    "a.py": b"from b import used\nused()\n",
    "b.py": b"def used(n: int) -> int: pass\ndef also(): pass\n",
    "deep/down/c.py": b"class C:\n    def m(self): pass\n",
    "notes.md": b"def no_code(): pass\n",
}


class MemoryMaps:
    """Maps in memory."""

    def __init__(self) -> None:
        self.kept: dict[tuple[str, int, int], RepoMap] = {}

    async def get(self, task: Task, tokens: int) -> RepoMap | None:
        return self.kept.get((task.task_id, task.round, tokens))

    async def put(self, task: Task, whole: RepoMap) -> None:
        self.kept[task.task_id, task.round, whole.tokens] = whole


class MappedWorkspace(TaskWorld):
    """A workspace whose files a job has imported, and which counts the contents that are read."""

    def __init__(self, maps: MapStore, *absent: str) -> None:
        super().__init__(FILES)
        self.maps = maps
        self.read = list[str]()
        self.known: Imported | None = Imported(commit="c", files=tuple(FILES), absent=absent)

    async def imported(self, job_id: str) -> Imported | None:
        return self.known

    def mapper(self, tokens: int = 500) -> Mapper:
        """As in a process that has just started."""
        return Mapper(cast(Jobs, self), Counting(self), self.maps, tokens)


class Counting(MemoryWorkspaces):
    def __init__(self, world: MappedWorkspace) -> None:
        vars(self).update(vars(world.log))
        self.world = world

    async def contents(self, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
        self.world.read += [file.path for file in files]
        return await super().contents(workspace, files)


Opened = Callable[[], AbstractAsyncContextManager[MapStore]]


@asynccontextmanager
async def _memory() -> AsyncIterator[MapStore]:
    yield MemoryMaps()


@asynccontextmanager
async def _redis(url: str, prefix: str) -> AsyncIterator[MapStore]:
    redis = open_redis(url)
    yield RedisMaps(redis, prefix, 60)
    async for key in redis.scan_iter(f"{{{prefix}:map:*"):
        assert 0 < await redis.ttl(key) <= 60
    await redis.aclose()


@pytest.fixture(params=["memory", "redis"])
def store(request: pytest.FixtureRequest, prefix: str) -> Opened:
    if request.param == "memory":
        return _memory
    return partial(_redis, request.getfixturevalue("redis_url"), prefix)


def task(path: str = "a.py", round_: int = 1) -> Task:
    return a_task(EditWork(), task_id=f"t-{path}", path=path, round=round_)


def text(whole: RepoMap) -> str:
    return show(whole, 10_000, ()).text


def test_a_map_is_of_the_newest_snapshot(store: Opened) -> None:
    async def go() -> None:
        async with store() as maps:
            world = MappedWorkspace(maps, "new.py")
            whole = await world.mapper().of(task(), ())
            assert text(whole) == (
                "b.py\ndef used(n: int) -> int: ...\ndef also(): ...\n"
                "deep/down/c.py\nclass C:\n    def m(self): ...\nnotes.md"
            )
            assert whole.files == 3
            edits = {"b.py": b"def used(n: str) -> str: pass\n", "new.py": b"def born(): pass\n"}
            world.propose({**edits, "notes.md": None, "deep/down/c.py": None}, "one")
            whole = await world.mapper().of(task(round_=2), ())
            assert text(whole) == "b.py\ndef used(n: str) -> str: ...\nnew.py\ndef born(): ..."
            assert whole.files == 2

    run(go())


def test_a_content_is_looked_into_once_in_a_process() -> None:
    async def go() -> None:
        world = MappedWorkspace(MemoryMaps())
        mapper = world.mapper()
        await asyncio.gather(*(mapper.of(task(path), ()) for path in FILES))
        assert sorted(world.read) == ["a.py", "b.py", "deep/down/c.py"]
        world.read.clear()
        world.propose({"b.py": b"x = 1\n", "notes.md": b"more"}, "one")
        mapper = world.mapper()
        await mapper.of(task(round_=2), ())
        await mapper.of(task(round_=3), ())
        assert sorted(world.read) == ["a.py", "b.py", "deep/down/c.py"]

    run(go())


def test_a_task_that_comes_again_has_the_same_map_and_its_next_round_a_new_one(store: Opened) -> None:
    async def go() -> None:
        async with store() as maps:
            world = MappedWorkspace(maps)
            first = await world.mapper().of(task(), ("b.py",))
            world.propose({"b.py": b"def used(): pass\n"}, "one")
            world.read.clear()
            assert await world.mapper().of(task(), ("b.py",)) == first
            assert not world.read
            assert "def used(): ..." in text(await world.mapper().of(task(round_=2), ("b.py",)))
            assert "def used(): ..." in text(await world.mapper(tokens=20).of(task(), ("b.py",)))

    run(go())


def test_of_a_large_workspace_the_nearest_files_are_looked_at(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "MAX_FILES", 3)
    monkeypatch.setattr(module, "AT_ONCE", 1)

    async def go() -> None:
        world = MappedWorkspace(MemoryMaps())
        whole = await world.mapper().of(task("deep/down/c.py"), ())
        assert sorted(world.read) == ["a.py", "b.py", "deep/down/c.py"]
        shown = show(whole, 10_000, ())
        assert (shown.defined, shown.listed, shown.files, shown.left_out) == (1, 1, 3, 1)

    run(go())


def test_the_import_is_waited_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def go() -> None:
        world = MappedWorkspace(MemoryMaps())
        known = world.known
        world.known = None
        waiting = asyncio.create_task(world.mapper().of(task(), ()))
        await asyncio.sleep(0)
        assert not waiting.done()
        world.known = known
        assert (await waiting).files == 3
        monkeypatch.setattr(module, "IMPORT_SECONDS", 0.0)
        world.known = None
        with pytest.raises(Unavailable, match="import of j"):
            await world.mapper().of(task("z.py"), ())

    run(go())


def test_what_is_known_of_files_is_bounded() -> None:
    known = outline_cache(limit=1_500)
    one = Outline()
    for number in range(10):
        known[str(number)] = one
        known.get("0")
    kept = [number for number in range(10) if known.get(str(number)) is not None]
    assert known.currsize <= 1_500
    assert kept[0] == 0
    assert kept[-1] == 9
    assert len(kept) < 10
