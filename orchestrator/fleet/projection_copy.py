"""A copy of the folds' states and of the latest records, in one zip file, whose parts are read on demand.

stamp                   what the copy was made from
fields/NAME             a fold's fields, by partition
logs/TOPIC/PARTITION    a `LogTail`: the projection only points to contents, drafts and archived states
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import IO
from zipfile import BadZipFile, ZipFile

import msgspec

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.consumers.job_projector import JOBS
from codeconvoy.workers.consumers.projector import RESULTS, WORKSPACES
from codeconvoy.workers.runtime.bus.forgotten import MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Reader, Record, TopicPartition
from codeconvoy.workers.runtime.store.partition_state import (
    LIVE,
    OFFSET,
    MemoryStore,
    StateStore,
    Write,
    load_live_marks,
)

TAIL_RECORDS = 5_000
TAIL_BYTES = 8 * 2**20
"""The limits for each partition, which keep the stop of a fleet with a long history short."""
TAILS_SECONDS = 15.0
"""The time for all tails. A copy that lacks some still spares the next start its rebuild."""
_STAMP = "stamp"
_OWNER = "copy"


class NotCopied(Exception):
    """The saved copy of a stopped fleet's state can't answer this call, so the fleet has to be started.

    This is not an `Unavailable`, since views catch that, and go on to show what they have.
    """


class LogTail(msgspec.Struct, frozen=True):
    """The records of a partition from `start` to its end, without the forgotten ones."""

    start: int
    end: int
    records: list[Record]


class ProjectionCopy:
    """Reads the zip file with a stopped fleet's states and latest records.

    Every method raises `NotCopied` if the part that it needs is missing or damaged.
    """

    def __init__(self, archive: ZipFile) -> None:
        self._archive = archive
        self._tails: dict[TopicPartition, LogTail] = {}

    def stamp(self) -> str:
        return self._read(_STAMP, str)

    def store(self, name: str) -> MemoryStore:
        return MemoryStore(self._fields(name))

    async def restore(self, name: str, store: StateStore) -> None:
        """Put the states of a fold into an empty store, so that its engine need not fold the log again.

        They are not marked as live. So readers wait until the engine has compared their offsets with the log.
        """
        for number, fields in self._fields(name).items():
            fields.pop(LIVE, None)
            if offset := int(fields.pop(OFFSET, 0)):
                await store.take(number, _OWNER)
                await store.commit(_OWNER, [Write(number, 0, offset, fields)])

    def tail(self, at: TopicPartition) -> LogTail:
        if at not in self._tails:
            self._tails[at] = self._read(_tail_part(at), LogTail)
        return self._tails[at]

    def _fields(self, name: str) -> dict[int, dict[str, bytes]]:
        return self._read(_fields_part(name), dict[int, dict[str, bytes]])

    def _read[T](self, part: str, kind: type[T]) -> T:
        try:
            return decoding.from_msgpack(self._archive.read(part), type=kind)
        except (KeyError, OSError, EOFError, BadZipFile, msgspec.DecodeError) as error:
            raise NotCopied(f"{part} can't be read: {error}") from error


def projected_topics(topics: Topics) -> Mapping[str, str]:
    return {JOBS: topics.jobs, WORKSPACES: topics.proposals, RESULTS: topics.results}


async def projected_ends(fleet: Fleet, reader: Reader) -> Mapping[TopicPartition, int] | None:
    """Return the ends of the logs if the projector has read all their records, else None."""
    offsets = {}
    for name, topic in projected_topics(fleet.topics).items():
        for number, mark in (await load_live_marks(fleet.store(name), fleet.topics.partitions)).items():
            if mark.fields[0] is None:
                return None
            offsets[TopicPartition(topic, number)] = mark.offset
    if offsets == await reader.ends(list(offsets)):
        return offsets
    return None


async def write_copy(fleet: Fleet, file: IO[bytes], stamp: str, stores: Iterable[str]) -> None:
    """Write the states in Redis and the latest Kafka records to a zip file, after a fleet's processes end.

    Commands can then read the stopped fleet from that file. `stamp` identifies what the copy was made from.

    Raises:
        NotCopied: the projection is not that of the whole logs.
        Unavailable: the broker or Redis can't be reached.
    """
    reader = fleet.bus.reader()
    if (ends := await projected_ends(fleet, reader)) is None:
        raise NotCopied("the projector has not read all records")
    log = LogReader(reader, fleet.codec, fleet.topics)
    forgotten = (await log.marks()).hidden
    encode = msgspec.msgpack.encode
    with ZipFile(file, "w") as archive:
        archive.writestr(_STAMP, encode(stamp))
        for name in stores:
            store = fleet.store(name)
            fields = {number: await store.fields(number) for number in range(fleet.topics.partitions)}
            archive.writestr(_fields_part(name), encode(fields))
        with suppress(TimeoutError):
            async with asyncio.timeout(TAILS_SECONDS):
                for at, end in ends.items():
                    archive.writestr(_tail_part(at), encode(await _read_tail(log, at, end, forgotten)))
    if ends != await projected_ends(fleet, reader):  # Redis may have been lost
        raise NotCopied("the projection or the logs have changed meanwhile")


async def _read_tail(log: LogReader, at: TopicPartition, end: int, forgotten: MarkedKeys) -> LogTail:
    if not end:
        return LogTail(0, 0, [])
    start = max(0, end - TAIL_RECORDS)
    records = deque[Record]()
    size = 0
    async for record in log.records(at, start, end):
        if not forgotten.covers(record):
            records.append(msgspec.structs.replace(record, headers=dict(record.headers)))
            size += len(record.value)
        while size > TAIL_BYTES:
            dropped = records.popleft()
            size -= len(dropped.value)
            start = dropped.offset + 1
    return LogTail(start, end, list(records))


def _fields_part(name: str) -> str:
    return f"fields/{name}"


def _tail_part(at: TopicPartition) -> str:
    return f"logs/{at.topic}/{at.partition}"
