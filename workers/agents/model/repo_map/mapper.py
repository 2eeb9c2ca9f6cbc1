"""Makes the map of the repository that a task's model is shown.

A map covers the files that the job imported, in the newest snapshot. A process caches their outlines.

A task's map stays in Redis as long as the model's reply. So a redelivered task has the same prompt and finds
the recorded reply, even if files have changed. Files on a map don't count as read: otherwise any edit would
make all running tasks stale.
"""

import asyncio
import zlib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Protocol, cast, override

import msgspec
from cachetools import LRUCache
from redis.asyncio import Redis

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.agents.model.repo_map.outline import Outline, Outliner
from codeconvoy.workers.agents.model.repo_map.repo_map import RepoMap, make, nearest
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.runtime.projection.protocol import SeenFile, Workspaces
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

MAX_FILES = 2_000
"""The most files that are outlined for one map. Those nearest to the task's file come first."""
MAX_BYTES = 64 * 1024 * 1024
"""The size limit of a process's cache of outlines."""
AT_ONCE = 32
"""Files whose contents are read at once: up to 16 MiB."""
IMPORT_SECONDS = 10.0
"""The longest wait for a job's import to appear in the projection."""
LOOK_SECONDS = 0.05
SUFFIXES = (".py", ".pyi")
"""The suffixes of files that are outlined. Other files are shown by their path only."""


class MapStore(Protocol):
    """Stores the repository map that each round of a task was shown. Every method may raise `Unavailable`."""

    async def get(self, task: Task, tokens: int) -> RepoMap | None:
        """Return the map that this round of a task was shown."""
        ...

    async def put(self, task: Task, whole: RepoMap) -> None: ...


class RedisMaps(MapStore):
    def __init__(self, redis: Redis, prefix: str, ttl_seconds: int) -> None:
        self._redis = redis
        self._prefix = prefix
        self._ttl = ttl_seconds

    @override
    async def get(self, task: Task, tokens: int) -> RepoMap | None:
        with unavailable_on_error():
            raw = cast("bytes | None", await self._redis.get(self._key(task, tokens)))
        if raw:
            return _MAPS.decode(zlib.decompress(raw))
        return None

    @override
    async def put(self, task: Task, whole: RepoMap) -> None:
        raw = zlib.compress(msgspec.msgpack.encode(whole), 1)
        with unavailable_on_error():
            await self._redis.set(self._key(task, whole.tokens), raw, ex=self._ttl)

    def _key(self, task: Task, tokens: int) -> str:
        return f"{{{self._prefix}:map:{task.task_id}:{task.round}:{tokens}}}"


class Mapper:
    """Makes the maps for the tasks of one role in one process."""

    def __init__(self, jobs: Jobs, workspaces: Workspaces, store: MapStore, tokens: int) -> None:
        """`tokens` is what a map may take of a prompt."""
        self._jobs = jobs
        self._workspaces = workspaces
        self._store = store
        self._tokens = tokens
        self._outliner = Outliner()
        self._known = outline_cache(MAX_BYTES)
        self._looking = asyncio.Lock()

    async def of(self, task: Task, own: Sequence[str]) -> RepoMap:
        """Return the map for a task. `own` lists the further files that the task names.

        Raises:
            Unavailable: the projection is unavailable or too far behind.
        """
        kept = await self._store.get(task, self._tokens)
        if kept is not None:
            return kept
        near = nearest(await self._imported(task.job_id), task.path)
        looked_at = near[:MAX_FILES]
        further = near[MAX_FILES:]
        seen = await self._workspaces.entries(task.workspace, looked_at)
        files = [file for file in seen.files.values() if file.entry is not None]
        async with self._looking:  # tasks that start together need the same files
            outlines = await self._outlines(task.workspace, files)
        count = len(outlines) + len(further)
        goal = task.goal
        tokens = self._tokens
        whole = await asyncio.to_thread(make, outlines, task.path, own, goal, tokens, count)
        await self._store.put(task, whole)
        return whole

    async def _imported(self, job_id: str) -> Sequence[str]:
        """Return the files of the job: its tasks come after its import, and may be ahead of the
        projection."""
        clock = asyncio.get_running_loop().time
        ends = clock() + IMPORT_SECONDS
        while (imported := await self._jobs.imported(job_id)) is None:
            if clock() > ends:
                raise Unavailable("projection", f"it does not know of the import of {job_id}", "Wait")
            await asyncio.sleep(LOOK_SECONDS)
        return (*imported.files, *imported.absent)

    async def _outlines(self, workspace: str, files: Sequence[SeenFile]) -> Mapping[str, Outline]:
        """Return the outline of each file. It is empty for files that are not Python."""
        by_path: dict[str, Outline] = {
            file.path: Outline() for file in sorted(files, key=lambda file: file.path)
        }
        wanted: list[SeenFile] = []
        for file in files:
            if file.entry is None or not file.path.endswith(SUFFIXES):
                continue
            if (known := self._known.get(file.entry.blob)) is not None:
                by_path[file.path] = known
            else:
                wanted.append(file)
        for start in range(0, len(wanted), AT_ONCE):
            read = await self._workspaces.contents(workspace, wanted[start : start + AT_ONCE])
            by_path |= await asyncio.to_thread(self._look_into, read)
        return by_path

    def _look_into(self, files: Sequence[SeenFile]) -> Mapping[str, Outline]:
        """Return the outlines of some files. A file whose content is only in git is mapped by its path."""
        outlines: dict[str, Outline] = {}
        for file in files:
            if file.entry is not None and file.content is not None:
                outlines[file.path] = self._outliner.outline(file.content)
                with suppress(ValueError):  # larger than the whole cache
                    self._known[file.entry.blob] = outlines[file.path]
        return outlines


def outline_cache(limit: int) -> LRUCache[str, Outline]:
    """Make a cache of outlines by blob id, which takes about `limit` bytes at most."""
    return LRUCache(limit, getsizeof=lambda outline: 200 + outline.size)


_MAPS = msgspec.msgpack.Decoder(decoding.analysed(RepoMap))
