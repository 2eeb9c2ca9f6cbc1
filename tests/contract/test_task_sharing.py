"""A free pool engine gets the tasks that wait for a full one, in memory and under both group protocols."""

import asyncio
from dataclasses import replace
from itertools import product

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.errors import BusError
from codeconvoy.workers.runtime.engine.pool_rebalances import PoolRebalances
from codeconvoy.workers.runtime.engine.sharing import Load, RedisLoads, should_leave
from tests.contract.bus_world import BusWorld, run
from tests.contract.pool_engines import LIMITS, place_in, until_true
from tests.support.fakes.bus import MemoryBus
from tests.support.fakes.engine_stores import MemoryLeases, MemoryLoads

ONE_SLOT = replace(
    LIMITS, slots=1, renew_seconds=0.02, grace_seconds=0.0, lease_seconds=1_000, slow_seconds=0.2
)


def test_a_free_engine_gets_a_waiting_task_and_each_key_stays_in_order(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            place.leases, place.loads = MemoryLeases(), MemoryLoads()
            async with place.engine(ONE_SLOT) as (_, one, _), place.engine(ONE_SLOT) as (_, other, _):
                await place.send("a/gate-a", "a/after-a", "b/gate-b")
                await until_true(lambda: one.running | other.running == {"gate-a", "gate-b"})
                assert sorted(one.begun + other.begun) == ["gate-a", "gate-b"]
                assert not one.ended + other.ended
                first, second = (one, other) if one.running == {"gate-a"} else (other, one)
                second.gates.setdefault("gate-a", asyncio.Event()).set()
                first.gates["gate-a"].set()
                # Now the second one is full, so the first has to join again for the rest.
                await until_true(lambda: "after-a" in first.ended)
                assert second.running == {"gate-b"} and first.ended[0] == "gate-a"

    run(go())


def test_an_engine_whose_last_commit_fails_still_leaves_its_group(monkeypatch) -> None:
    async def fail(rebalances, partitions) -> None:
        monkeypatch.undo()
        raise BusError("the commit has failed")

    async def go() -> None:
        async with place_in(BusWorld(MemoryBus().another, "sharing")) as place:
            place.leases, place.loads = MemoryLeases(), MemoryLoads()
            async with place.engine(ONE_SLOT) as (_, one, _), place.engine(ONE_SLOT) as (_, other, _):
                await place.send("a/gate-a", "b/gate-b")
                await until_true(lambda: bool(one.running | other.running))
                monkeypatch.setattr(PoolRebalances, "give_back", fail)
                await until_true(lambda: one.running | other.running == {"gate-a", "gate-b"})

    run(go())


def test_nobody_leaves_unless_one_is_free_and_one_has_a_backlog() -> None:
    leaving = {(own, other) for own, other in product(Load, Load) if should_leave(own, {other})}
    assert leaving == {(Load.BACKLOG, Load.FREE)}
    assert [own for own in Load if should_leave(own, set(Load))] == [Load.FULL, Load.BACKLOG]


def test_redis_returns_the_recent_loads_of_the_others(redis_url: str, prefix: str) -> None:
    async def go() -> None:
        async with open_redis(redis_url) as redis:
            loads = RedisLoads(redis, prefix, "group")
            await redis.hset(f"{prefix}:loads:group", "dead", "1 backlog")
            assert await loads.exchange("a", Load.FULL) == set()
            assert await loads.exchange("a", Load.FREE) == set()
            assert await loads.exchange("b", Load.BACKLOG) == {Load.FREE}

    run(go())
