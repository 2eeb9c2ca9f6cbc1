"""The workers of a machine share its cores among their checks."""

import asyncio
import os
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext

import pytest

from codeconvoy.workers.checks.runs.cores import OWNER, Cores
from codeconvoy.workers.checks.runs.shards import Cost
from tests.support.waits import WAIT_SECONDS


def test_a_third_check_waits_until_one_of_two_cores_is_free(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: {0, 1})
    events = []
    is_waiting = asyncio.Event()

    @asynccontextmanager
    async def waiting():
        is_waiting.set()
        yield

    async def third():
        async with Cores(tmp_path).reserve(waiting()):
            events.append("third runs")

    async def work():
        async with asyncio.timeout(WAIT_SECONDS), Cores(tmp_path).reserve(nullcontext()):
            async with AsyncExitStack() as second:
                await second.enter_async_context(Cores(tmp_path).reserve(nullcontext()))
                late = asyncio.create_task(third())
                await is_waiting.wait()
                events.append("second ends")
            await late

    asyncio.run(work())
    assert events == ["second ends", "third runs"]


def test_an_owner_without_a_core_runs_one_command_at_a_time(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: {0})
    cores = Cores(tmp_path)
    events = []

    async def check():
        OWNER.set("bob")
        async with cores.reserve(nullcontext()):
            events.append("starts")
            await asyncio.sleep(0)
            events.append("ends")

    async def work():
        OWNER.set("ann")
        async with asyncio.timeout(WAIT_SECONDS), cores.reserve(nullcontext()):
            await asyncio.gather(check(), check())

    asyncio.run(work())
    assert events == ["starts", "ends", "starts", "ends"]


def test_a_check_with_a_deadline_stops_waiting_for_a_core(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: {0})

    async def work():
        cores = Cores(tmp_path)
        async with (
            asyncio.timeout(WAIT_SECONDS),
            cores.reserve(nullcontext()),
            cores.reserve(nullcontext(), 0.1),
        ):
            return "has run"

    assert asyncio.run(work()) == "has run"


def test_a_check_runs_if_the_cache_cannot_be_written(tmp_path, caplog):
    (tmp_path / "file").touch()

    async def work():
        async with Cores(tmp_path / "file" / "cores").reserve(nullcontext()):
            return "has run"

    assert asyncio.run(work()) == "has run"
    assert "without a reserved core" in caplog.text


@pytest.fixture
def two_cores(monkeypatch):
    monkeypatch.setattr("codeconvoy.workers.checks.runs.cores.count_cores", lambda: 2)
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: {0, 1})


def waits_for_core(cores: Cores) -> bool:
    waits = []

    @asynccontextmanager
    async def waiting():
        waits.append(True)
        yield

    async def reserve():
        async with cores.reserve(waiting(), 0):
            pass

    asyncio.run(reserve())
    return bool(waits)


@pytest.mark.usefixtures("two_cores")
def test_a_booking_keeps_other_workers_pieces_away_until_it_is_closed(tmp_path):
    cores, other = Cores(tmp_path), Cores(tmp_path)
    with cores.book(Cost(60)):
        assert (cores.room().commands, other.room().commands, other.room().idle_cores) == (1, 0, 1)
        assert other.book(Cost(60, cores=2)) is None
    assert (cores.room().commands, other.room().idle_cores) == (0, 2)


@pytest.mark.usefixtures("two_cores")
@pytest.mark.parametrize(("used", "idle"), [(0, 2), (1, 1), (2, 0), (16, 0)])
def test_a_piece_books_the_cores_that_it_uses(tmp_path, used, idle):
    cores = Cores(tmp_path)
    with cores.book(Cost(60, cores=used)):
        assert cores.room().idle_cores == idle


@pytest.mark.usefixtures("two_cores")
@pytest.mark.parametrize("is_needed", [False, True])
def test_only_needed_pieces_hold_up_a_needed_command(tmp_path, is_needed):
    cores = Cores(tmp_path)
    with cores.book(Cost(60), is_needed=is_needed), cores.book(Cost(60), is_needed=is_needed):
        assert waits_for_core(Cores(tmp_path)) == is_needed


@pytest.mark.usefixtures("two_cores")
def test_a_needed_piece_reserves_only_one_of_its_cores(tmp_path):
    with Cores(tmp_path).book(Cost(60, cores=2), is_needed=True):
        assert not waits_for_core(Cores(tmp_path))


@pytest.mark.usefixtures("two_cores")
def test_a_reserved_core_cannot_be_booked(tmp_path):
    async def book_beside_command():
        async with Cores(tmp_path).reserve(nullcontext()):
            return Cores(tmp_path).book(Cost(60, cores=2))

    assert asyncio.run(book_beside_command()) is None


@pytest.mark.usefixtures("two_cores")
def test_a_booking_that_loses_a_race_holds_nothing(tmp_path, monkeypatch):
    cores, quicker = Cores(tmp_path), Cores(tmp_path)
    outdated = cores.room()
    monkeypatch.setattr(cores, "room", lambda: outdated)
    with quicker.book(Cost(60)):
        assert cores.book(Cost(60, cores=2)) is None
        assert (cores.commands, quicker.room().idle_cores) == (0, 1)
