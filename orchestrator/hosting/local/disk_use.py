"""Measures and removes what local fleets keep on disk: the data of one fleet, and the cache of all.

The cache may hold more than ours, and so may the data directory: only what has one of our names is touched.
"""

import os
import re
import threading
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.orchestrator.fleet.settings import find_worktrees
from codeconvoy.orchestrator.hosting.local.data_directory import HISTORY, LOGS, make_private
from codeconvoy.orchestrator.hosting.local.log_files import rotate_logs
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.checks.runs.passes import remove_passes
from codeconvoy.workers.checks.runs.timings import remove_timings
from codeconvoy.workers.git.source import mirror_of, remove_mirror
from codeconvoy.workers.prepared.cache import RESULT_NAME, PreparedCache
from codeconvoy.workers.sandbox.scratch import discard_tree, remove_left_over, scratch_directories

UNUSED_SECONDS = 30 * 24 * 3600
"""After this time without use, a running fleet removes a mirror, a history or a result of `prepare`."""
TIDY_SECONDS = 600.0
CACHES = {
    "prepared": "results of prepare, build caches",
    "history": "copies of git histories",
    "git": "mirrors of remote repositories",
    "checkouts": "checkouts",
    "passes": "passes of checks",
}
"""The folders of the cache that hold contents of repositories."""
_ENTRY_NAMES = {
    "prepared": RESULT_NAME,
    "history": re.compile(r"[0-9a-f]{40,64}-[0-9a-f]{12}|tmp[a-z0-9_]{8}"),  # the latter of killed workers
    "git": re.compile(r"([0-9a-f]{24}|removed-\d+)\.git"),
}
_FLEETS = "fleets"
"""A folder in the cache. Each running local fleet holds the lock of a file there."""


@dataclass(frozen=True, slots=True)
class StoredPart:
    name: str
    paths: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class CacheNeeds:
    """The entries that must stay in the cache."""

    since: float = float("inf")
    """Entries that were used since this time stay. It is in seconds since the epoch."""
    commits: Collection[str] = ()
    repositories: Collection[str] = ()


def parts_of(data: Path, cache: Path) -> list[StoredPart]:
    return [
        StoredPart("history of jobs", tuple(data / name for name in HISTORY)),
        StoredPart("logs of processes", (data / LOGS,)),
        StoredPart("worktrees", (find_worktrees(data),)),
        *(StoredPart(name, (cache / folder,)) for folder, name in CACHES.items()),
        StoredPart("Kafka's jars", tuple(cache.glob("kafka-*"))),
    ]


def measure(paths: Iterable[Path]) -> int:
    """Return the bytes that the files below these folders take on disk. Hard links count once."""
    sizes: dict[tuple[int, int], int] = {}
    for folder, _, names in (entry for path in paths for entry in os.walk(path)):
        for name in names:
            with suppress(OSError):  # a running fleet has just removed it
                stat = os.lstat(os.path.join(folder, name))
                sizes[stat.st_dev, stat.st_ino] = stat.st_blocks * 512
    return sum(sizes.values())


def needs_of(jobs: Iterable[JobState], data: Path, cache: Path) -> CacheNeeds:
    """Return the cache entries that must stay, since open jobs or other running fleets may need them.

    The jobs of other fleets are unknown, so everything stays that was used since such a fleet has started.
    """
    open_jobs = [job for job in jobs if not job.ended]
    others = [path for path in cache.glob(f"{_FLEETS}/*") if path != _entry(data, cache) and is_locked(path)]
    starts = (*(job.submitted_at / 1000 for job in open_jobs), *map(_last_use, others))
    return CacheNeeds(
        min(starts, default=float("inf")),
        {job.imported.commit for job in open_jobs if job.imported},
        {job.spec.repository for job in open_jobs if job.spec},
    )


def clean_cache(cache: Path, needs: CacheNeeds) -> None:
    """Remove all from the cache that is neither needed nor held by a process."""
    remove_left_over(cache / folder for folder in CACHES)
    if (cache / "prepared").is_dir():
        PreparedCache(cache / "prepared", 0).remove_unused(needs.since)
    remove_passes(cache / "passes", needs.since)
    remove_timings(cache / "timings", needs.since)
    for copy in _entries(cache, "history"):
        if _last_use(copy) < needs.since and copy.name.partition("-")[0] not in needs.commits:
            discard_tree(copy)
    needed = {mirror_of(url, cache) for url in needs.repositories}
    for mirror in _entries(cache, "git"):
        if _last_use(mirror) < needs.since and mirror not in needed:
            remove_mirror(mirror)


def cached_entries(cache: Path) -> Sequence[Path]:
    named = [path for folder in _ENTRY_NAMES for path in _entries(cache, folder)]
    return named + scratch_directories(cache / folder for folder in CACHES)


def _entries(cache: Path, folder: str) -> list[Path]:
    return [path for path in cache.glob(f"{folder}/*/") if _ENTRY_NAMES[folder].fullmatch(path.name)]


@contextmanager
def housekeeping(data: Path, cache: Path) -> Iterator[None]:
    """While a local fleet runs, rotate its log files, and remove cache entries that were unused for 30 days.

    Also hold a lock file in the cache, which shows other commands that this fleet uses it.
    """
    stop = threading.Event()

    def tidy() -> None:
        while True:
            rotate_logs(data)
            with suppress(OSError):  # the cache may be read-only
                clean_cache(cache, CacheNeeds(since=time.time() - UNUSED_SECONDS))
            if stop.wait(TIDY_SECONDS):
                return

    for folder in _ENTRY_NAMES:  # sandboxes pass through `checkouts`, each of whose entries is private
        ours = {*_entries(cache, folder), *scratch_directories([cache / folder])}
        if ours.issuperset(cache.glob(f"{folder}/*/")):  # else it is the user's, too
            make_private(cache / folder)
    with _registered(_entry(data, cache)):
        threading.Thread(target=tidy, name="housekeeping", daemon=True).start()
        try:
            yield
        finally:
            stop.set()


@contextmanager
def _registered(entry: Path) -> Iterator[None]:
    try:
        entry.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        file = entry.open("wb")
    except OSError:  # then this fleet stores nothing in the cache
        yield
        return
    with file:
        lock(file)
        try:
            yield
        finally:
            entry.unlink(missing_ok=True)


def _entry(data: Path, cache: Path) -> Path:
    return cache / _FLEETS / sha256(bytes(data.resolve())).hexdigest()[:16]


def _last_use(path: Path) -> float:
    try:
        return path.stat().st_mtime
    except FileNotFoundError:  # another process has just removed it
        return float("inf")
