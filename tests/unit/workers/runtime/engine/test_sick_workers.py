"""Tasks leave a worker on which they fail, and a sick worker leaves its group. Real limits, virtual time."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from codeconvoy.schemas.errors import Outage
from codeconvoy.schemas.topics import JOB_HEADER
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.machine.program_digest import digest_names
from codeconvoy.workers.machine.relocation import note_success, suspect_worker
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.engine.pool_engine import PoolEngine
from tests.contract.bus_world import BusWorld, context_on
from tests.contract.pool_engines import Work, place_in
from tests.support.fakes.bus import MemoryBus
from tests.support.fakes.engine_stores import MemoryLeases, MemoryLoans
from tests.support.models.scripted_provider import clock, virtually

pytestmark = pytest.mark.extended


class Host(Work):
    """A worker that a test can break. A task named `bad` fails on all, and one named `long` takes an hour."""

    def __init__(self, place, name):
        super().__init__(place.target)
        self.place = place
        self.is_broken = False
        self.has_self_test = True
        self.is_offline = False
        self.start_seconds = 0
        self.disk = None
        self.programs = {"sh"}
        self.health = Health(clock)
        self.stop = asyncio.Event()
        context = context_on(place.world.another(), "group", place.letters, instance=name, health=self.health)
        stores = place.attempts, place.leases
        self.engine = PoolEngine(
            self,
            context,
            place.source,
            *stores,
            PoolLimits(slots=1),
            loans=place.loans,
            find_fault=lambda: self.disk,
            own_programs=lambda: digest_names(self.programs),
        )
        self.running_engine = asyncio.create_task(self.engine.run(self.stop))

    async def handle(self, record):
        name = record.key
        if name in await self.place.landed():
            return []
        self.begun.append(name)
        await asyncio.sleep(self.start_seconds)

        async def works():
            return not (self.is_broken or name == "bad")

        if self.is_offline:
            suspect_worker("the tool", "no route")
            raise Outage("git", "no route", "Wait")
        if not await works():
            suspect_worker("the tool", "not found", works if self.has_self_test else None)
            return [Outgoing(self.target, name, b"failed")]
        if name == "lint" and name not in self.programs:
            suspect_tools("the check", "exit status 1", is_unstarted=False)
            return [Outgoing(self.target, name, b"blamed")]
        note_success("the tool")
        await asyncio.sleep(3_600 if name == "long" else 6)
        return [Outgoing(self.target, name, record.value)]

    @property
    def partitions(self):
        return list(self.engine._assigned)

    async def get(self, *names, job=""):
        """Send tasks to this worker, and let 30 seconds pass."""
        partition = self.partitions[0]
        for name in names:
            await self.place.send(
                f"{name}/{name}", partition=partition, headers={JOB_HEADER: (job or name).encode()}
            )
        await asyncio.sleep(30)


@asynccontextmanager
async def fleet(count):
    async with place_in(BusWorld(MemoryBus().another, "sick")) as place:
        place.leases = MemoryLeases()
        place.loans = MemoryLoans()
        hosts = [Host(place, f"host-{number}") for number in range(count)]
        await asyncio.sleep(10)
        try:
            yield place, *sorted(hosts, key=lambda host: not host.partitions)
        finally:
            for host in hosts:
                host.stop.set()
                await host.running_engine


def test_a_broken_worker_fails_no_task_leaves_and_returns_without_any_task():
    async def run():
        async with fleet(2) as (place, bad, good):
            bad.is_broken = True
            await bad.get("a", "b", "c")
            assert bad.partitions == []
            assert bad.health.problems() == (
                "host-0 is sick, and takes no tasks: the tool fails here and succeeds on host-1: not found",
            )
            bad.begun.clear()
            await good.get("d", "e", "f")
            assert sorted(await place.landed()) == sorted(good.begun) == list("abcdef")
            assert not bad.health.is_hanging
            bad.is_broken = False
            await asyncio.sleep(30)
            assert bad.partitions
            assert (bad.health.problems(), bad.begun) == ((), [])

    virtually(run)


def test_a_task_moves_to_a_worker_that_has_started_since_an_idle_one_last_looked():
    async def run():
        async with fleet(1) as (place, bad):
            bad.is_broken = True
            bad.start_seconds = 0.1
            await asyncio.sleep(0.1)
            good = Host(place, "late")
            await asyncio.sleep(0.5)
            await bad.get("a")
            good.stop.set()
            await good.running_engine
            assert (bad.begun, await place.landed()) == (["a"], ["a"])

    virtually(run)


@pytest.mark.parametrize(("workers", "tries"), [(1, 1), (2, 2), (5, 3)])
def test_a_bad_task_fails_soon_and_takes_no_worker_out(workers, tries):
    async def run():
        async with fleet(workers) as (place, *hosts):
            await hosts[0].get("bad")
            assert await place.landed() == ["failed"]
            assert [host.begun for host in hosts if host.begun] == [["bad"]] * tries
            assert not any(host.health.problems() for host in hosts)

    virtually(run)


@pytest.mark.parametrize(
    ("programs", "is_broken", "result", "tries"),
    [
        ({"sh"}, False, "blamed", [1, 0, 0, 0]),
        (set(), False, "blamed", [1, 0, 0, 0]),
        ({"sh", "lint"}, False, "lint", [1, 0, 0, 1]),
        ({"sh", "vim"}, False, "blamed", [1, 0, 0, 1]),
        ({"vim"}, True, "blamed", [2, 0, 0, 1]),
    ],
)
def test_a_failed_change_moves_only_to_a_worker_with_a_further_program(programs, is_broken, result, tries):
    async def run():
        async with fleet(4) as (place, *hosts):
            hosts[-1].programs = programs
            hosts[-1].is_broken = is_broken
            await asyncio.sleep(10)
            await hosts[0].get("lint")
            assert await place.landed() == [result]
            assert [len(host.begun) for host in hosts] == tries

    virtually(run)


def test_a_busy_worker_still_tries_a_failed_task():
    async def run():
        async with fleet(2) as (place, first, busy):
            await busy.get("long")
            await first.get("bad")
            assert (await place.landed(), busy.begun) == (["failed"], ["long", "bad"])

    virtually(run)


def test_a_broken_borrower_returns_the_task():
    async def run():
        async with fleet(2) as (place, good, bad):
            bad.is_broken = True
            await good.get("a", "b", "c", "d")
            assert bad.begun
            assert (sorted(await place.landed()), bad.partitions) == (list("abcd"), [])

    virtually(run)


def test_without_a_self_test_only_a_second_job_takes_a_worker_out_and_it_returns():
    async def run():
        async with fleet(2) as (_, bad, _):
            bad.is_broken = True
            bad.has_self_test = False
            await bad.get("a", job="flaky")
            await bad.get("b", job="flaky")
            assert bad.partitions
            await bad.get("c")
            assert not bad.partitions
            await asyncio.sleep(60)
            assert bad.partitions

    virtually(run)


def test_an_outage_of_all_fails_nothing_and_makes_no_worker_sick():
    async def run():
        async with fleet(2) as (place, *hosts):
            for host in hosts:
                host.is_offline = True
            await hosts[0].get("a", "b")
            for host in hosts:
                host.is_offline = False
            await asyncio.sleep(50)
            assert sorted(await place.landed()) == ["a", "b"]
            assert all(host.partitions for host in hosts)

    virtually(run)


@pytest.mark.parametrize("other", ["stops", "fills up"])
def test_a_full_worker_stays_out_only_while_another_is_well(other):
    async def run():
        async with fleet(2) as (_, full, last):
            full.disk = "the disk is full"
            await asyncio.sleep(15)
            assert not full.partitions
            if other == "stops":
                last.stop.set()
            else:
                last.disk = "this one too"
            await asyncio.sleep(20)
            assert full.partitions

    virtually(run)


def test_a_task_whose_other_worker_stops_ends_where_it_began():
    async def run():
        async with fleet(2) as (place, first, gone):
            gone.stop.set()
            await first.get("bad")
            assert (await place.landed(), gone.begun) == (["failed"], [])

    virtually(run)
