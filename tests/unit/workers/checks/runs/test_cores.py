"""The workers of a machine share its cores among their checks."""

import asyncio
import os
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext

from codeconvoy.workers.checks.runs.cores import OWNER, Cores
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
