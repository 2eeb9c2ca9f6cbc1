"""Pool engines at work on a broker."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from codeconvoy.schemas.dead_letters import DeadLetter
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import Flaw, Refused, Unavailable, Undecodable
from codeconvoy.schemas.topics import MAX_LARGE_RECORD_BYTES
from codeconvoy.workers.runtime.bus.dead_letter import HEADER
from codeconvoy.workers.runtime.bus.protocol import Bus, Outgoing, Producer, Reader, Record, TopicPartition
from codeconvoy.workers.runtime.bus.tracing import OFF, Headers, Tracing
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.engine.leases import Leases
from codeconvoy.workers.runtime.engine.loans import Loans
from codeconvoy.workers.runtime.engine.pool_engine import PoolEngine
from tests.contract.bus_world import PARTITIONS, SECONDS, BusWorld, context_on, read_all
from tests.support.fakes.engine_stores import MemoryAttempts, NoLeases

CODEC = Codec.create()
LIMITS = PoolLimits(slots=8, drain_seconds=0.3, retry_seconds=0.2, look_seconds=0.2, idle_poll_seconds=0.1)
NO_HEADERS: Headers = {}
SECRET = "the-password"
ERRORS = {
    "garbage": Undecodable(Flaw.TRUNCATED, "it ends too early"),
    "future": Undecodable(Flaw.UNKNOWN_SCHEMA, "version 9"),
    "bug": ZeroDivisionError(f"a handler's bug, {SECRET}"),
    "refused": Refused("a result that no topic takes"),
    "cancelled": asyncio.CancelledError(),
}
"""What a task of this name raises."""


@dataclass
class Work:
    """A handler whose tasks do what their value says."""

    target: str
    gates: dict[str, asyncio.Event] = field(default_factory=dict)
    begun: list[str] = field(default_factory=list)
    ended: list[str] = field(default_factory=list)
    given_up: list[str] = field(default_factory=list)
    running: set[str] = field(default_factory=set)
    waiting: set[str] = field(default_factory=set)
    beside: dict[str, set[str]] = field(default_factory=dict)
    """For each task, all that were in flight with it."""

    async def handle(self, record: Record) -> Sequence[Outgoing]:
        value = record.value.decode()
        self.begun.append(value)
        self.running.add(value)
        for one in self.running:
            self.beside.setdefault(one, set()).update(self.running - {one})
        try:
            await self._do(value)
        finally:
            self.running.discard(value)
            self.ended.append(value)
        content = b"x" * (MAX_LARGE_RECORD_BYTES + 1) if value.startswith("huge") else record.value
        return [Outgoing(self.target, record.key, content)]

    async def _do(self, value: str) -> None:
        match value.partition("-")[0]:
            case "gate" | "stubborn" | "ends" as kind:
                await self._until_open(kind, self.gates.setdefault(value, asyncio.Event()))
            case "away" if self.begun.count(value) < 3:
                raise Unavailable("a model", "it is away", "Wait")
            case "busy" if self.begun.count(value) < 3:
                raise Unavailable("a budget", "others hold it", "Wait", retry_within=0.05)
            case "limited" if self.begun.count(value) < 2:
                limited = Unavailable("a model", "it is over its rate", "Wait")
                limited.retry_after = 1_000
                raise limited
            case kind if kind in ERRORS:
                raise ERRORS[kind]

    async def _until_open(self, kind: str, gate: asyncio.Event) -> None:
        while not gate.is_set():
            try:
                await gate.wait()
            except asyncio.CancelledError:
                if kind == "ends":  # it takes its time
                    await self.gates.setdefault("the end", asyncio.Event()).wait()
                if kind != "stubborn":
                    raise  # a stubborn task can't be cancelled, as a thread can't

    async def report_waiting(self, records: Sequence[Record]) -> None:
        self.waiting = {record.key for record in records}

    def gave_up(self, record: Record, reason: str) -> Sequence[Outgoing]:
        self.given_up.append(record.value.decode())
        return [Outgoing(self.target, record.key, b"gave up " + record.value)]

    async def close(self) -> None:
        for gate in self.gates.values():
            gate.set()


@dataclass
class Failing:
    """A producer whose writes fail as a test says."""

    inner: Producer
    fails: Callable[[Sequence[Outgoing]], Exception | None]

    async def write(self, outputs: Sequence[Outgoing]) -> None:
        if (error := self.fails(outputs)) is not None:
            raise error
        await self.inner.write(outputs)

    async def close(self) -> None:
        await self.inner.close()


def hide(text: str) -> str:
    return text.replace(SECRET, "***")


@dataclass
class Place:
    """Topics of one test, and engines on them."""

    world: BusWorld
    bus: Bus
    source: str
    target: str
    letters: str
    reader: Reader
    attempts: MemoryAttempts = field(default_factory=MemoryAttempts)
    fails: Callable[[Sequence[Outgoing]], Exception | None] = lambda outputs: None
    tracing: Tracing = OFF
    leases: Leases = field(default_factory=NoLeases)
    loans: Loans | None = None

    @asynccontextmanager
    async def engine(
        self,
        limits: PoolLimits = LIMITS,
        stop: asyncio.Event | None = None,
        hurry: asyncio.Event | None = None,
    ) -> AsyncIterator[tuple[PoolEngine, Work, Health]]:
        """An engine that runs inside of the block, and is stopped in good order at its end, or by `stop`."""
        bus = self.world.another()
        work = Work(self.target)
        health = Health(time.monotonic)
        producer = bus.producer
        bus.producer = lambda client_id: Failing(producer(client_id), self.fails)  # type: ignore[method-assign]
        context = context_on(bus, f"{self.source}.group", self.letters, health=health, tracing=self.tracing)
        engine = PoolEngine(
            work,
            context,
            self.source,
            self.attempts,
            self.leases,
            limits,
            hide,
            hurry,
            loans=self.loans,
        )
        stop = stop or asyncio.Event()
        running = asyncio.create_task(engine.run(stop))
        try:
            yield engine, work, health
        finally:
            stop.set()
            await running
            await bus.close()

    async def send(self, *tasks: str, partition: int = 0, headers: Headers = NO_HEADERS) -> None:
        """Append tasks, `key/value` each."""
        outputs = [
            Outgoing(self.source, key, value.encode(), headers, partition)
            for key, _, value in (task.partition("/") for task in tasks)
        ]
        producer = self.bus.producer(self.world.name("sender"))
        await producer.write(outputs)
        await producer.close()

    async def landed(self) -> list[str]:
        """The values of all committed outputs, partition by partition."""
        found: list[str] = []
        for number in range(PARTITIONS):
            records = await read_all(self.reader, TopicPartition(self.target, number))
            found += [record.value.decode() for record in records]
        return found

    async def letters_of(self) -> list[tuple[str, str]]:
        """Value and reason of each dead letter."""
        found = []
        for number in range(PARTITIONS):
            for record in await read_all(self.reader, TopicPartition(self.letters, number)):
                if "reason" in record.headers:
                    found.append((record.value.decode(), record.headers["reason"].decode()))
        return sorted(found)

    async def details(self) -> list[str]:
        """The detail of each dead letter."""
        numbers = range(PARTITIONS)
        found = [await read_all(self.reader, TopicPartition(self.letters, number)) for number in numbers]
        records = (record for records in found for record in records)
        return [CODEC.decode(record.headers[HEADER], DeadLetter).detail for record in records]

    async def until_landed(self, *values: str) -> None:
        """Wait until exactly these outputs are there, in any order."""
        await until(self.landed, lambda found: len(found) >= len(values), f"wanted {values}")
        assert Counter(await self.landed()) == Counter(values)


async def until(look: Callable[[], Awaitable[Any]], good: Callable[[Any], bool], why: str = "") -> Any:
    """Look until it is good."""
    deadline = time.monotonic() + SECONDS
    while not good(found := await look()):
        assert time.monotonic() < deadline, f"{why}; there is {found}"
        await asyncio.sleep(0.02)
    return found


async def until_true(condition: Callable[[], bool]) -> None:
    async def look() -> bool:
        return condition()

    await until(look, bool)


@asynccontextmanager
async def place_in(world: BusWorld) -> AsyncIterator[Place]:
    bus = world.another()
    source, target, letters = (world.name(kind) for kind in ("source", "target", "letters"))
    place = Place(world, bus, source, target, letters, bus.reader())
    await bus.create_topics({place.source: {}, place.target: {}, place.letters: {}}, PARTITIONS)
    try:
        yield place
    finally:
        await bus.close()
