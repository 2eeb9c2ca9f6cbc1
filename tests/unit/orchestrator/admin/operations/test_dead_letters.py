"""Dead letters as an operator sees them."""

import asyncio
from collections.abc import Sequence
from unittest.mock import patch

import pytest

from codeconvoy.orchestrator.admin.operations.dead_letters import kind_of, letters_in
from codeconvoy.schemas.dead_letters import RETRIED_TO
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput, Flaw, Unavailable, Undecodable
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.dead_letter import HEADER, SkipMarks, dead_letter, skip_mark
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.engine.stopped_partitions import Stops
from tests.contract.bus_world import context_on
from tests.support.fakes.bus import MemoryBus, MemoryReader

CODEC = Codec.create()
TOPICS = Topics()


def as_read(written: Outgoing, offset: int) -> Record:
    return Record(written.topic, 2, offset, written.key, written.value, written.headers)


def letter(offset: int) -> Outgoing:
    origin = Record(TOPICS.events, 5, offset, f"w:{offset}", b"\x00bytes")
    return dead_letter(CODEC, TOPICS.dead_letters, origin, "truncated", "too short", 1, "files", 99)


def test_letters_are_told_from_marks_and_from_what_others_wrote() -> None:
    put_back = Outgoing(TOPICS.dead_letters, "2/1", b"", {RETRIED_TO: b"convoy.events/5"})
    written = [
        letter(40),
        letter(41),
        letter(40),  # written twice
        skip_mark(TOPICS.dead_letters, TOPICS.events, 5, 42),
        Outgoing(TOPICS.dead_letters, "x", b"?", {}),
        Outgoing(TOPICS.dead_letters, "x", b"?", {HEADER: b"garbage"}),
        put_back,
    ]
    found = letters_in([as_read(each, offset) for offset, each in enumerate(written)], CODEC)
    assert list(found) == ["2/0", "2/1"]
    assert (found["2/0"].key, found["2/0"].value) == ("w:40", b"\x00bytes")
    assert (found["2/0"].header.partition, found["2/0"].header.offset) == (5, 40)
    assert [each.retried_to for each in found.values()] == ["", "convoy.events/5"]


def test_marks_are_read_once() -> None:
    """A stopped partition looks for its mark every two seconds, however many dead letters there are."""

    async def run() -> None:
        bus = MemoryBus()
        await bus.create_topics({TOPICS.dead_letters: {}}, 2)
        read: list[int] = []
        reader = bus.reader

        def counting() -> MemoryReader:
            made = reader()
            plain = made.read

            async def counted(
                partition: TopicPartition, offset: int, max_records: int, timeout: float
            ) -> Sequence[Record]:
                found = await plain(partition, offset, max_records, timeout)
                read.extend(record.offset for record in found)
                return found

            made.read = counted  # type: ignore[method-assign]
            return made

        bus.reader = counting  # type: ignore[method-assign]
        write = bus.producer("p").write
        marks = SkipMarks(bus, TOPICS.dead_letters)
        mark = skip_mark(TOPICS.dead_letters, TOPICS.events, 5, 42)
        await write([letter(40), letter(41), mark])
        assert await marks.read() == await marks.read() == {(TOPICS.events, 5, 42)}
        assert len(read) == 3
        await write([skip_mark(TOPICS.dead_letters, TOPICS.events, 6, 7)])
        assert await marks.read() == {(TOPICS.events, 5, 42), (TOPICS.events, 6, 7)}
        assert len(read) == 4

    asyncio.run(run())


def test_a_stopped_partition_outlasts_an_outage() -> None:
    async def run() -> None:
        bus = MemoryBus()
        at = TopicPartition(TOPICS.events, 5)
        context = context_on(bus, "g", TOPICS.dead_letters)
        stops = Stops(bus, TOPICS.dead_letters, context.health, context.metrics)
        stops.add(at, 42, Undecodable(Flaw.UNKNOWN_SCHEMA, "version 9"))
        with patch.object(bus, "partition_counts", side_effect=Unavailable("Kafka", "no answer", "Wait")):
            assert await stops.skipped() == {}
        await bus.create_topics({TOPICS.dead_letters: {}}, 1)
        await bus.producer("p").write([skip_mark(TOPICS.dead_letters, TOPICS.events, 5, 42)])
        assert await stops.skipped() == {at: 42}

    asyncio.run(run())


def test_what_the_records_of_a_topic_are() -> None:
    assert kind_of(TOPICS, "convoy.events") is Event
    assert kind_of(TOPICS, "convoy.jobs") is JobFact
    assert kind_of(TOPICS, "convoy.tasks.isort") is Task
    for other in ("events", "convoy.dead-letters", "convoy2.events"):
        with pytest.raises(BadInput, match="TOPIC"):
            kind_of(TOPICS, other)
