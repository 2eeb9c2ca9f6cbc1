"""Builds and reads the records of the dead-letters topic: dead letters, and the marks of `convoy dlq skip`.

A dead letter is a copy of a record that a consumer could not handle, with the same key and value. Its headers
hold the origin and the reason, in plain text for any tool, and again as an Avro record for codeconvoy.
"""

from collections.abc import AsyncIterator, Sequence

from codeconvoy.schemas.dead_letters import DeadLetter
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.workers.runtime.bus.protocol import Bus, Outgoing, Record, TopicPartition

HEADER = "dead-letter"
SKIP = "skip"
"""Header of a mark that lets every replica skip a record that it can't read."""
SCAN_BATCH = 1_000


def dead_letter(
    codec: Codec, topic: str, record: Record, reason: str, detail: str, attempts: int, service: str, now: int
) -> Outgoing:
    """Return a copy of a record for the dead-letters `topic`, with its origin and the `reason` in headers.

    `detail` may hold surrogates, which are replaced. It is cut to 2,000 characters.
    """
    letter = DeadLetter(
        topic=record.topic,
        partition=record.partition,
        offset=record.offset,
        reason=reason,
        detail=detail.encode("utf-8", "replace").decode()[:2000],
        attempts=attempts,
        service=service,
        timestamp=now,
    )
    headers = {
        HEADER: codec.encode(letter),
        "topic": record.topic.encode(),
        "partition": str(record.partition).encode(),
        "offset": str(record.offset).encode(),
        "reason": reason.encode(),
        "attempts": str(attempts).encode(),
    }
    return Outgoing(topic, record.key, record.value, headers)


def skip_mark(dead_letters: str, topic: str, partition: int, offset: int) -> Outgoing:
    """Return the record that `convoy dlq skip` writes, so that consumers skip one offset of a partition."""
    point = f"{topic}/{partition}/{offset}"
    return Outgoing(dead_letters, point, b"", {SKIP: point.encode()})


class SkipMarks:
    """Reads from the dead-letters topic which records operators have skipped with `convoy dlq skip`.

    Each call of `read` continues where the last call ended.
    """

    def __init__(self, bus: Bus, dead_letters: str) -> None:
        self._bus = bus
        self._dead_letters = dead_letters
        self._positions: dict[TopicPartition, int] = {}
        self._points: set[tuple[str, int, int]] = set()

    async def read(self) -> set[tuple[str, int, int]]:
        """Return the topic, partition and offset of each skipped record."""
        async for records in _letters(self._bus, self._dead_letters, self._positions):
            for mark in [record.headers[SKIP] for record in records if SKIP in record.headers]:
                topic, partition, offset = mark.decode().rsplit("/", 2)
                self._points.add((topic, int(partition), int(offset)))
        return self._points


async def skipped_points(bus: Bus, dead_letters: str) -> set[tuple[str, int, int]]:
    return await SkipMarks(bus, dead_letters).read()


async def all_letters(bus: Bus, dead_letters: str) -> list[Record]:
    return [record async for records in _letters(bus, dead_letters, {}) for record in records]


async def _letters(
    bus: Bus, dead_letters: str, positions: dict[TopicPartition, int]
) -> AsyncIterator[Sequence[Record]]:
    """Yield batches of the records from these positions on, and advance `positions`."""
    async with bus.reader() as reader:
        count = (await bus.partition_counts([dead_letters])).get(dead_letters, 0)
        for number in range(count):
            at = TopicPartition(dead_letters, number)
            low, high = await reader.watermarks(at)
            position = positions.get(at, low)
            if not low <= position <= high:  # records were deleted, or lost by the broker
                position = low
            while position < high:
                records = await reader.read(at, position, SCAN_BATCH, 2.0)
                passed = await reader.position(at)
                if passed <= position and not records:
                    break
                position = max(passed, records[-1].offset + 1 if records else 0)
                yield records
                positions[at] = position
