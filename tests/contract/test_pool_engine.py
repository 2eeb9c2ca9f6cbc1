"""The pool engine's rules, each found by breaking it, in memory and on a real Kafka."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace

import pytest

from codeconvoy.schemas.errors import Refused, Unavailable
from codeconvoy.workers.runtime.bus.dead_letter import skip_mark
from codeconvoy.workers.runtime.bus.protocol import Record, TopicPartition
from codeconvoy.workers.runtime.engine.crash_counts import At, Attempt
from tests.contract.bus_world import SECONDS, BusWorld, run
from tests.contract.pool_engines import LIMITS, place_in, until, until_true
from tests.support.fakes.engine_stores import MemoryAttempts

pytestmark = pytest.mark.parametrize("world", ["memory", "kafka-848"], indirect=True)

BAD = b"bad"
AWAY = Unavailable("broker", "no answer in time", "Wait")


def test_a_key_keeps_its_order_while_others_go_on(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/gate-1", "a/2", "b/1", "a/3", "b/2", "c/1")
            async with place.engine() as (_, work, _):
                await until_true(lambda: {"1", "2"} <= set(work.ended) and len(work.ended) == 3)
                assert "3" not in work.begun
                work.gates["gate-1"].set()
                await place.until_landed("gate-1", "1", "2", "1", "2", "3")
                values = [v for v in await place.landed() if v in ("gate-1", "3")]
                assert values == ["gate-1", "3"]

    run(go(), on=world)


@pytest.mark.extended
def test_what_was_done_out_of_order_is_not_done_again(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/gate-1", *(f"k{n}/{n}" for n in range(50)), "b/gate-2", "c/last")
            done = [*map(str, range(50)), "last"]
            async with place.engine() as (engine, work, _):
                await place.until_landed(*done)
                await until_true(lambda: engine._lanes.running == 2)  # all writes are acknowledged
                assert {"gate-1", "gate-2"} <= set(work.begun)
            async with place.engine() as (_, work, _):
                await until_true(lambda: len(work.begun) == 2)
                work.gates["gate-1"].set()
                work.gates["gate-2"].set()
                await place.until_landed(*done, "gate-1", "gate-2")
                assert sorted(work.begun) == ["gate-1", "gate-2"]

    run(go(), on=world)


def test_a_task_begins_when_what_the_one_before_has_brought_is_on_the_log(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            away = True
            place.fails = lambda outputs: AWAY if away and outputs[0].value == b"1" else None
            await place.send("a/1", "a/2", "b/3")
            async with place.engine(replace(LIMITS, slots=1)) as (_, work, _):
                await place.until_landed("3")
                assert work.begun == ["1", "3"], "another key's tasks go on, and no slot is held"
                away = False
                await place.until_landed("1", "2", "3")
                assert work.begun == ["1", "3", "2"], "done again, though only writing had failed"

    run(go(), on=world)


def test_a_retry_blocks_its_key_and_no_slot(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/away-1", "a/2", "b/3", "b/4", "c/5")
            async with place.engine(replace(LIMITS, slots=1)) as (_, work, _):
                await place.until_landed("away-1", "2", "3", "4", "5")
                assert work.begun.count("away-1") == 3
                assert work.begun.index("2") > work.begun.index("5")

    run(go(), on=world)


def test_who_knows_when_to_look_again_is_believed(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/busy-1")
            async with place.engine(replace(LIMITS, retry_seconds=1_000, retry_limit_seconds=1_000)) as (
                _,
                work,
                _,
            ):
                await place.until_landed("busy-1")
                assert work.begun.count("busy-1") == 3

    run(go(), on=world)


def test_a_task_is_not_retried_before_the_time_that_its_service_has_asked_for(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/limited-1")
            async with place.engine() as (_, work, _):
                await until_true(lambda: "limited-1" in work.ended)
                await place.send("b/away-2")
                await place.until_landed("away-2")
                assert work.begun.count("limited-1") == 1

    run(go(), on=world)


def test_the_result_of_an_earlier_assignment_is_dropped(world: BusWorld) -> None:
    """The broker would take it: it checks membership, not ownership."""

    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/stubborn-1", "a/2")
            async with place.engine() as (engine, work, _):
                await until_true(lambda: work.begun == ["stubborn-1"])
                at = TopicPartition(place.source, 0)
                await engine._rebalances.lost([at])
                await engine._rebalances.assigned({at: None})
                # What was read before is read again by whoever owns the partition now.
                engine._take_in([Record(place.source, 0, 0, "a", b"stubborn-1")])
                await place.send("b/3")
                await place.until_landed("3")
                assert work.begun.count("stubborn-1") == 1, "two of one key at once"
                work.gates["stubborn-1"].set()
                await place.until_landed("3", "stubborn-1")
                assert work.begun.count("stubborn-1") == 2, "the first one's result was written"

    run(go(), on=world)


def test_what_waits_for_a_retry_when_its_process_ends_is_no_suspect(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/away-1", "b/away-2", "c/gate-3")
            limits = replace(LIMITS, retry_seconds=1_000, retry_limit_seconds=1_000)
            async with place.engine(limits) as (_, work, _):
                await until_true(lambda: len(work.ended) == 2 and "gate-3" in work.begun)
            assert await place.attempts.begin([(0, offset) for offset in range(3)]) == {}

    run(go(), on=world)


def test_a_task_that_takes_its_time_to_end_is_waited_for(world: BusWorld) -> None:
    """It was cancelled once: to do so again would cut short what it does at its end."""

    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/ends-1")
            async with place.engine(replace(LIMITS, drain_seconds=0.05)) as (engine, work, _):
                await until_true(lambda: work.begun == ["ends-1"])
                at = TopicPartition(place.source, 0)
                await engine._rebalances.revoked([at])
                await engine._rebalances.lost([at])
                assert work.running == {"ends-1"}
                work.gates["the end"].set()
                await until_true(lambda: work.ended == ["ends-1"])

    run(go(), on=world)


def test_one_bad_output_holds_no_other(world: BusWorld) -> None:
    """One that the broker refuses, also while its task runs, one that is too large, and one with a bug."""

    async def go() -> None:
        async with place_in(world) as place:
            place.fails = lambda outputs: (
                Refused("never")
                if (place.target, BAD) in [(one.topic, one.value) for one in outputs]
                else None
            )
            bad = ["c/huge-1", "d/bug-1", "e/garbage-1", "g/cancelled-1", "h/refused-1"]
            tasks = ["a/1", "b/bad", "b/2", *bad, "f/3"]
            await place.send(*tasks)
            async with place.engine() as (_, work, _):
                told = [
                    f"gave up {value}" for value in ("bad", "huge-1", "bug-1", "cancelled-1", "refused-1")
                ]
                await place.until_landed("1", "2", "3", *told)
                assert len(work.begun) == len(tasks), "a task was done twice"
                assert await place.letters_of() == [
                    ("bad", "refused"),
                    ("bug-1", "poison"),
                    ("cancelled-1", "poison"),
                    ("garbage-1", "truncated"),
                    ("huge-1", "too_large"),
                    ("refused-1", "refused"),
                ]
                assert "ZeroDivisionError: a handler's bug, ***" in await place.details()

    run(go(), on=world)


def test_an_unknown_schema_stops_its_partition_until_it_is_skipped(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            await place.send("a/gate-1", "a/2", "b/future-1", "b/3", "c/4")
            await place.send("z/5", partition=1)
            async with place.engine() as (_, work, health):
                await until_true(lambda: bool(health.stopped))
                await place.send("c/6")
                work.gates["gate-1"].set()
                landed = await until(place.landed, lambda found: {"gate-1", "2", "5"} <= set(found))
                assert not {"3", "6"} & set(landed), "it went on behind a record that it can't read"
                assert any("Upgrade codeconvoy" in problem for problem in health.problems())
                producer = place.bus.producer(world.name("operator"))
                await producer.write([skip_mark(place.letters, place.source, 0, 2)])
                await producer.close()
                await place.until_landed("gate-1", "2", "3", "4", "5", "6")
                assert not health.stopped

    run(go(), on=world)


def test_suspects_run_apart_and_only_a_death_alone_counts(world: BusWorld) -> None:
    """What an earlier process noted and left behind: a killer, a bystander, and one that is convicted."""

    async def go() -> None:
        async with place_in(world) as place:
            notes = (Attempt(2, 2, alone=True), Attempt(7, 2), Attempt(1, 1, alone=True), Attempt(0, 0))
            for offset, attempt in enumerate(notes):
                await place.attempts.note((0, offset), attempt)
            await place.send("a/convicted", "b/bystander", "c/gate-suspect", "d/gate-1", "e/2")
            async with place.engine() as (engine, work, _):
                await until_true(lambda: "gate-1" in work.running and "2" in work.ended)
                work.gates["gate-1"].set()
                await until_true(lambda: "gate-suspect" in work.running)
                await place.send("f/3")
                work.gates["gate-suspect"].set()
                await place.until_landed("gave up convicted", "bystander", "gate-suspect", "gate-1", "2", "3")
                assert "convicted" not in work.begun
                assert not work.beside["bystander"]
                assert not work.beside["gate-suspect"]
                assert "gate-1" in work.beside["2"], "one death in company is no reason to wait"
                assert await place.letters_of() == [("convicted", "poison")]
                await until_true(lambda: not engine._lanes.running)  # all writes are acknowledged
            async with place.engine() as (_, work, _):
                await place.send("a/4")
                await until_true(lambda: work.ended == ["4"])

    run(go(), on=world)


def test_a_start_that_is_being_noted_is_taken_back_before_its_partition_is_given_up(world: BusWorld) -> None:
    """The next owner would take the note for one that a dead process has left."""

    class Slow(MemoryAttempts):
        def __init__(self) -> None:
            super().__init__()
            self.noted = asyncio.Event()
            self.answer = asyncio.Event()

        async def begin(self, starts: Sequence[At]) -> Mapping[At, Attempt]:
            found = await super().begin(starts)
            self.noted.set()
            await self.answer.wait()
            return found

    async def go() -> None:
        async with place_in(world) as place:
            place.attempts = slow = Slow()
            await place.send("a/1")
            stop = asyncio.Event()
            async with place.engine(replace(LIMITS, drain_seconds=SECONDS), stop) as (engine, work, _):
                await slow.noted.wait()
                assignment = engine._assigned[0]
                stop.set()
                await until_true(lambda: assignment.is_ending)
                asyncio.get_running_loop().call_later(0.1, slow.answer.set)
            assert work.begun == []
            assert await slow.begin([(0, 0)]) == {}, "nothing is held against it"

    run(go(), on=world)


def test_notes_that_can_not_be_read_end_the_engine(world: BusWorld) -> None:
    """Nothing would begin any more, and nobody would know."""

    class Broken(MemoryAttempts):
        def __init__(self) -> None:
            super().__init__()
            self.asked = asyncio.Event()

        async def begin(self, starts: Sequence[At]) -> Mapping[At, Attempt]:
            self.asked.set()
            raise ValueError("this is no note")

    async def go() -> None:
        async with place_in(world) as place:
            place.attempts = broken = Broken()
            await place.send("a/1")
            with pytest.raises(ValueError, match="no note"):
                async with place.engine():
                    await broken.asked.wait()

    run(go(), on=world)
