"""How many tasks a second go through three chained pool engines.

Tasks go generator → reviewer → tester → done. Each stage is one process, on both sides: a pool engine
as it is wired for real (Kafka bus, offsets in the commit's metadata) around a stub that decodes a Task and
writes the next role's, or a hand-written loop that does the same with fastavro, a batch at a time.
"""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from statistics import median

import msgspec

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from tests.bench import baselines, load
from tests.bench.figures import Figure, Wrong
from tests.bench.fleet_parts import fleet_on, run_pool
from tests.bench.testbed import BenchTestbed, check_alive, children, cpu_seconds, run_until_terminated

TASKS = 20_000
WARM_UP = 2_000
KEYS = 200
ROUNDS = 3
STAGES = ("generator", "reviewer", "tester", "done")


@dataclass(frozen=True, slots=True)
class Stage:
    """One stage: its role, and whose queue it writes to."""

    kafka: str
    redis: str
    topics: Topics
    role: str
    next_role: str


class PassOn:
    """A handler without latency: the task becomes the next role's."""

    def __init__(self, stage: Stage, codec: Codec) -> None:
        self._role = stage.next_role
        self._codec = codec
        self._topic = stage.topics.tasks(stage.next_role)

    async def handle(self, record: Record) -> Sequence[Outgoing]:
        """See `Handler`."""
        task = msgspec.structs.replace(self._codec.decode(record.value, Task), role=self._role)
        return [Outgoing(self._topic, record.key, self._codec.encode(task))]

    async def report_waiting(self, records: Sequence[Record]) -> None:
        pass

    def gave_up(self, record: Record, reason: str) -> Sequence[Outgoing]:
        """See `Handler`."""
        return ()

    async def close(self) -> None:
        """See `Handler`."""


def run_engine(stage: Stage) -> None:
    """In a child: one stage of ours."""

    async def run(stop: asyncio.Event) -> None:
        async with fleet_on(stage.kafka, stage.redis, stage.topics) as fleet:
            await run_pool(fleet, stage.role, PassOn(stage, fleet.codec), KEYS, stop)

    run_until_terminated(run)


def run_loop(stage: Stage) -> None:
    """In a child: one stage by hand."""
    topics = stage.topics
    baselines.pass_on(
        baselines.Hop(
            kafka=stage.kafka,
            source=topics.tasks(stage.role),
            target=topics.tasks(stage.next_role),
            group=topics.group(f"hand.{stage.role}"),
            next_role=stage.next_role,
        )
    )


@dataclass(frozen=True, slots=True)
class Measured:
    """One side, once."""

    rate: float
    """Tasks a second."""
    cpu: float
    """The CPU seconds of the three stages for each task."""


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure both sides alternately.

    Raises:
        Wrong: a task was lost, doubled, or overtook another one of its key.
    """
    rounds = [(_side(testbed, run_engine), _side(testbed, run_loop)) for _ in range(testbed.count(ROUNDS))]
    sides = list(zip(*rounds, strict=True))
    how = f"{testbed.count(TASKS, KEYS):,} tasks, {KEYS} keys, three stages; median of {len(rounds)}"
    ours, by_hand = (median(one.rate for one in side) for side in sides)
    yield Figure("pipeline", ours, "tasks/s", "plain loop", by_hand, how=how)
    ours, by_hand = (1e6 * median(one.cpu for one in side) for side in sides)
    yield Figure("pipeline, CPU", ours, "µs/task", "plain loop", by_hand)


def _side(testbed: BenchTestbed, runner: Callable[[Stage], None]) -> Measured:
    """Start one side, see tasks come through, then take the time of all the others."""
    count = testbed.count(TASKS, KEYS)
    warm_up = testbed.count(WARM_UP, KEYS)
    codec = Codec.create()
    first = load.tasks(codec, warm_up, KEYS, STAGES[0], mark="warm-up")
    second = load.tasks(codec, count, KEYS, STAGES[0], mark="task")
    with testbed.topics(*STAGES) as topics:
        stages = [
            Stage(testbed.kafka, testbed.redis, topics, role, after) for role, after in pairwise(STAGES)
        ]
        with (
            load.sink(testbed.kafka, topics.tasks(STAGES[-1])) as sink,
            children(*((runner, [stage]) for stage in stages)) as processes,
        ):
            alive = partial(check_alive, processes)
            load.send(testbed.kafka, topics.tasks(STAGES[0]), first)
            values = sink.take(warm_up, alive)
            used = cpu_seconds(one.pid for one in processes)
            began = load.send(testbed.kafka, topics.tasks(STAGES[0]), second)
            values += sink.take(count, alive)
            elapsed = time.monotonic() - began
            after = cpu_seconds(one.pid for one in processes)
            _check(codec, values, sink.surplus(1.0), STAGES[-1])
    return Measured(count / elapsed, (after - used) / count)


def _check(codec: Codec, values: Sequence[bytes], surplus: int, role: str) -> None:
    """Each task has come once, in the order of its key, as a task of this role."""
    arrived = [codec.decode(value, Task) for value in values]
    late = load.out_of_order([task.task_id for task in arrived])
    strange = [task.task_id for task in arrived if task.role != role]
    if late or strange or surplus:
        raise Wrong(
            f"{len(late)} lost, doubled or out of order such as {late[:3]}; "
            f"{len(strange)} not through all stages; {surplus} too many"
        )
