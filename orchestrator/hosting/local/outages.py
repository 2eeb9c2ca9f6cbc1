"""Passes the outages of a local fleet on to the commands that wait for it.

Its broker and Redis can't report that, so a file in its directory does. A full disk might not take the
file: each command checks the disks itself.
"""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path

import msgspec
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.addresses import FLEET_FILE, read_connection
from codeconvoy.orchestrator.fleet.file_locks import is_locked
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.machine.disk_space import find_full_disk

OUTAGES_FILE = "outages.json"
"""Holds the cause of the outage of each supervised service; an empty one while the service runs."""
KAFKA = "Kafka"
REDIS = "Redis"
LOOK_SECONDS = 0.5
TRIES = 10
"""The most reads in a row that may fail without a reported outage. The fleet takes a moment to notice one."""
_DISK = "disk"
_FILE_BYTES = 4_096
"""The fixed size of the outages file. Most file systems can overwrite a file in place when they are full."""
_MAX_CAUSE_BYTES = 1_000


@contextmanager
def recording_outages(data: Path, services: Sequence[str]) -> Iterator[Callable[[str, str], None]]:
    """Keep `outages.json` in the fleet's directory during the block, and yield a function that updates it.

    The function takes a service's name and the cause of its outage, which is empty once the service runs
    again.
    """
    path = data / OUTAGES_FILE
    causes = dict.fromkeys(services, "")
    lock = threading.Lock()

    def write(mode: str) -> None:
        with suppress(OSError), path.open(mode) as file:  # commands then report the full disk
            file.write(msgspec.json.encode(causes).ljust(_FILE_BYTES))

    def record(service: str, cause: str) -> None:
        with lock:
            causes[service] = cause.encode(errors="replace")[:_MAX_CAUSE_BYTES].decode(errors="ignore")
            write("r+b")

    write("wb")
    try:
        yield record
    finally:
        path.unlink(missing_ok=True)


def read_outages(data: Path) -> Mapping[str, str]:
    """Return the cause of each service's outage from `outages.json`; the cause is empty if the service runs.

    Return no services if no fleet is up in this directory.
    """
    with suppress(OSError):
        for _ in range(3):  # it may be read in the middle of a write
            with suppress(msgspec.DecodeError):
                causes = decoding.from_json((data / OUTAGES_FILE).read_bytes(), type=dict[str, str])
                if is_locked(data / FLEET_FILE):
                    return causes
                return {}
    return {}


def uses_local_fleet(settings: Settings) -> bool:
    """Whether a fleet is up in the directory of these settings, and they name no other one."""
    local = read_connection(settings.data)
    return local is not None and settings.kafka in ("", local.kafka) and settings.redis in ("", local.redis)


def outages_of(settings: Settings) -> Mapping[str, str]:
    """Return the outage's cause for the Kafka and Redis that the local fleet runs; empty for one that is up.

    Return no services if the settings mean another fleet.
    """
    if uses_local_fleet(settings):
        return read_outages(settings.data)
    return {}


def is_disturbed(settings: Settings) -> bool:
    """Whether the fleet is a local one whose Kafka or Redis is down, or whose disk is full."""
    if not uses_local_fleet(settings):
        return False
    return any(read_outages(settings.data).values()) or find_full_disk(settings.written_folders) is not None


class OutageNotes:
    """Prints a line when an outage begins, gets another cause, or ends."""

    def __init__(self, data: Path, folders: Sequence[Path], on_note: Callable[[str], None]) -> None:
        self._data = data
        self._folders = folders
        self._on_note = on_note
        self._shown: dict[str, str] = {}

    def update(self) -> None:
        full = find_full_disk(self._folders)
        warning = f"Warning: {full.reason}. {full.remedy}" if full else ""
        self._show(_DISK, warning, "The disk has room again")
        for name, cause in read_outages(self._data).items():
            self._show(name, cause and f"{name} is down: {cause}", f"{name} is running again")

    def _show(self, name: str, line: str, at_end: str) -> None:
        if line != self._shown.get(name, ""):
            self._shown[name] = line
            with suppress(OSError, SystemExit):  # the output may be on the full disk, or a closed pipe
                self._on_note(line or at_end)

    @contextmanager
    def printing(self) -> Iterator[None]:
        """Print changes from another thread, while the context is open."""
        stop = threading.Event()

        def follow() -> None:
            while not stop.wait(LOOK_SECONDS):
                self.update()

        self.update()
        thread = threading.Thread(target=follow, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()


def printing_outages(settings: Settings, on_note: Callable[[str], None]) -> AbstractContextManager[None]:
    if not uses_local_fleet(settings):
        return nullcontext()
    return OutageNotes(settings.data, settings.written_folders, on_note).printing()


async def read_through_outage[T](read: Callable[[], Awaitable[T]], settings: Settings | None = None) -> T:
    """Return the result of `read`, which reads Redis, and retry while a local fleet restores its Redis.

    Raises:
        RedisError, Unavailable: on any other fleet, or if no outage explains the error.
    """
    tries = 0
    while True:
        try:
            return await read()
        except RedisError, Unavailable:
            settings = settings or load_settings()
            tries = 0 if is_disturbed(settings) else tries + 1
            if REDIS not in outages_of(settings) or tries >= TRIES:
                raise
        await asyncio.sleep(LOOK_SECONDS)
