"""Saves a stopping local fleet's state as a `ProjectionCopy`, and opens it for commands and the next start.

Every fleet fills its Redis from the copy, removes the copy before anybody can write a record, and writes a
new one after a clean stop. The copy's stamp names the code, the settings and the sizes of the broker's files.
So the copy is ignored after any record was added or lost, whoever has written that record.
"""

import asyncio
import logging
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from zipfile import BadZipFile, ZipFile

from codeconvoy.orchestrator.fleet.fleet import Fleet, state_name
from codeconvoy.orchestrator.fleet.projection_copy import (
    NotCopied,
    ProjectionCopy,
    projected_ends,
    projected_topics,
    write_copy,
)
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.stopped_fleet import stopped_fleet
from codeconvoy.orchestrator.hosting.local.data_directory import COPY, UNFINISHED_COPY, is_up
from codeconvoy.orchestrator.hosting.local.fingerprints import fleet_identity
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.projection.stored_fields import PAUSES
from codeconvoy.workers.runtime.store.partition_state import RedisStore
from codeconvoy.workers.waiting.backoff import poll
lazy from codeconvoy.orchestrator.hosting.processes.upgrade import STORES

CATCH_UP_SECONDS = 3.0
WRITE_SECONDS = 20.0

logger = logging.getLogger(__name__)


@contextmanager
def open_left_copy(settings: Settings) -> Iterator[Fleet]:
    """Yield a read-only `Fleet` that answers from the copy which the local fleet has saved when it stopped.

    Raises:
        NotCopied: it has left no copy, or that may be outdated.
    """
    if settings.kafka or is_up(settings.data):
        raise NotCopied("a fleet is running")
    with _open_copy(settings) as copy:
        yield stopped_fleet(copy, settings, os.environ)


async def restore_states(settings: Settings, redis_url: str) -> None:
    """Fill the new Redis of a starting fleet from the copy, if possible. The folds rebuild what it lacks."""
    try:
        with _open_copy(settings) as copy:
            async with open_redis(redis_url) as redis:
                for name in STORES:
                    await copy.restore(name, RedisStore(redis, settings.prefix, state_name(name)))
    except (NotCopied, ConvoyError) as error:
        logger.info("the states in Redis are rebuilt from the logs: %r", error)


@contextmanager
def _open_copy(settings: Settings) -> Iterator[ProjectionCopy]:
    try:
        archive = ZipFile(settings.data / COPY)
    except (OSError, BadZipFile) as error:
        raise NotCopied(str(error)) from error
    with archive:
        copy = ProjectionCopy(archive)
        topics = Topics(settings.prefix, settings.partitions)
        if copy.stamp() != _stamp(fleet_identity(settings), settings.data, topics):
            raise NotCopied("the logs, the settings or the code have changed")
        yield copy


class CopyWriter:
    """Saves a local fleet's state to `projection.zip` at its stop. Create it once the topics exist."""

    def __init__(self, settings: Settings, fleet: Fleet) -> None:
        self._data = settings.data
        self._fleet = fleet
        self._reader = fleet.bus.reader()
        self._identity = fleet_identity(settings)  # the code may be upgraded while the fleet runs
        self._marks = _segments(self._data, [fleet.topics.dead_letters])

    async def let_projector_catch_up(self) -> None:
        """Wait briefly until the projector has read what the last command has written."""
        with suppress(ConvoyError, TimeoutError):
            async with asyncio.timeout(CATCH_UP_SECONDS):
                await poll(lambda: projected_ends(self._fleet, self._reader), PAUSES, CATCH_UP_SECONDS)

    async def write(self) -> None:
        """Save the fleet's state to `projection.zip`, if possible. Otherwise the next command is slower."""
        topics = self._fleet.topics
        stamp = _stamp(self._identity, self._data, topics)  # first, so that a record during the copy voids it
        if self._marks != _segments(self._data, [topics.dead_letters]):
            return  # an interrupted `convoy forget` leaves states in Redis that only the next fold drops
        unfinished = self._data / UNFINISHED_COPY
        try:
            with unfinished.open("wb") as file:
                async with asyncio.timeout(WRITE_SECONDS):
                    await write_copy(self._fleet, file, stamp, STORES)
            unfinished.replace(self._data / COPY)
        except (NotCopied, ConvoyError, OSError, UnicodeError) as error:  # a foreign key may not be UTF-8
            logger.info("no copy of the projection was left: %r", error)
            with suppress(OSError):
                unfinished.unlink()


def _stamp(identity: str, data: Path, topics: Topics) -> str:
    folded = [*projected_topics(topics).values(), topics.submissions, topics.dead_letters]
    return ascii((identity, _segments(data, folded)))


def _segments(data: Path, topics: Iterable[str]) -> list[tuple[str, str, int]]:
    """Return the folder, name and size of each file in which the broker keeps records of these topics."""
    segments = []
    for topic in topics:
        for path in data.glob(f"kafka/logs/{topic}-*/*.log"):
            with suppress(FileNotFoundError):  # its retention has ended
                segments.append((path.parent.name, path.name, path.stat().st_size))
    return sorted(segments)
