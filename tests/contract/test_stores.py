"""One suite for what both stores promise, the one in memory and the one in a real Redis."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from unittest.mock import patch

import pytest
from redis.asyncio.client import Pipeline

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.errors import PartitionLost, Unavailable
from codeconvoy.workers.runtime.bus.record_limits import key_text
from codeconvoy.workers.runtime.engine.crash_counts import Attempt, Attempts, RedisAttempts
from codeconvoy.workers.runtime.engine.leases import RELEASED, Lease, Leases, RedisLeases
from codeconvoy.workers.runtime.store import reads
from codeconvoy.workers.runtime.store.partition_state import (
    LIVE,
    Loaded,
    MemoryStore,
    RedisStore,
    StateStore,
    Write,
)
from codeconvoy.workers.runtime.store.reads import BatchedReads
from tests.contract.bus_world import run
from tests.support.fakes.engine_stores import MemoryAttempts, MemoryLeases
from tests.support.servers.ports import CLOSED
from tests.support.waits import WAIT_SECONDS

Opened = Callable[[], AbstractAsyncContextManager["Shelf"]]
NOBODY = f"redis://{CLOSED}/0"


@dataclass
class Shelf:
    """A store of states, of attempts and of leases, and a way to make Redis forget its scripts."""

    states: StateStore
    attempts: Attempts
    leases: Leases
    forget_scripts: Callable[[], Awaitable[None]]


@asynccontextmanager
async def _memory() -> AsyncIterator[Shelf]:
    async def nothing() -> None:
        """There are no scripts."""

    yield Shelf(MemoryStore(), MemoryAttempts(), MemoryLeases(), nothing)


@asynccontextmanager
async def _redis(url: str, prefix: str) -> AsyncIterator[Shelf]:
    redis = open_redis(url)

    async def forget() -> None:
        await redis.script_flush()

    attempts = RedisAttempts(redis, prefix, "group")
    leases = RedisLeases(redis, prefix, "group")
    yield Shelf(RedisStore(redis, prefix, "states"), attempts, leases, forget)
    await redis.aclose()


@pytest.fixture(params=["memory", "redis"])
def shelf(request: pytest.FixtureRequest, prefix: str) -> Opened:
    if request.param == "memory":
        return _memory
    return partial(_redis, request.getfixturevalue("redis_url"), prefix)


def test_a_write_is_refused_to_all_but_the_owner_at_its_offset(shelf: Opened) -> None:
    async def go() -> None:
        async with shelf() as here:
            states = here.states
            assert await states.take(1, "me") == 0
            await states.commit("me", [Write(1, 0, 5, {"a": b"1", "b": b"2"})])
            for owner, expected in (("you", 5), ("me", 4)):
                with pytest.raises(PartitionLost):
                    await states.commit(owner, [Write(1, expected, 9, {"a": b"stale", "c": b"stale"})])
            assert await states.load(1, ["a", "b", "c"]) == Loaded(5, "me", (b"1", b"2", None))
            await here.forget_scripts()
            await states.commit("me", [Write(1, 5, 7, {"a": None, "c": b"3"})])
            assert await states.load(1, ["a", "b", "c"]) == Loaded(7, "me", (None, b"2", b"3"))
            assert await states.take(1, "you") == 7
            with pytest.raises(PartitionLost):
                await states.commit("me", [Write(1, 7, 8, {})])

    run(go())


def test_many_partitions_and_many_fields_go_in_one_commit(shelf: Opened) -> None:
    async def go() -> None:
        async with shelf() as here:
            many = {f"f{n}": str(n).encode() for n in range(9_001)}
            for number in range(3):
                await here.states.take(number, "me")
            await here.states.commit("me", [Write(n, 0, n + 1, {**many, LIVE: b"1"}) for n in range(3)])
            for number in range(3):
                loaded = await here.states.load(number, list(many))
                assert loaded == Loaded(number + 1, "me", tuple(many.values()))
            await here.states.commit("me", [Write(0, 1, 2, dict.fromkeys(many))])
            assert [item async for item in here.states.scan(0, "")]
            assert [item async for item in here.states.scan(0, "f")] == []

    run(go())


def test_the_index_of_all_partitions_is_searched_only_if_all_are_live(shelf: Opened) -> None:
    async def go() -> None:
        async with shelf() as here:
            states = here.states
            for number in range(2):
                await states.take(number, "me")
            entries = {"~a1": b"1", "~a2": b"2", "~b": b"", LIVE: b"1"}
            await states.commit("me", [Write(0, 0, 1, entries), Write(1, 0, 1, {"~a3": b"3"})])
            assert await states.find_live(2, ["~a"]) is None
            await states.commit("me", [Write(1, 1, 2, {LIVE: b"1"})])
            assert await states.find_live(2, ["~a"], limit=1) == {"~a1": b"1", "~a3": b"3"}
            assert await states.find_live(2, ["~c"]) == {}

    run(go())


def test_a_field_may_be_named_after_a_key_that_is_not_utf_8(shelf: Opened) -> None:
    """Anybody may write such a record: its fold asks for a state of that name."""

    async def go() -> None:
        async with shelf() as here:
            states = here.states
            name = key_text(b"\xffkey")
            await states.take(0, "me")
            assert await states.load(0, [name]) == Loaded(0, "me", (None,))
            await states.commit("me", [Write(0, 0, 1, {name: b"1"})])
            assert (await states.load(0, [name])).fields == (b"1",)
            assert [item async for item in states.scan(0, "")].count((name, b"1")) == 1
            assert (await states.fields(0))[name] == b"1"

    run(go())


def test_a_start_is_noted_once_until_it_is_struck_out(shelf: Opened) -> None:
    async def go() -> None:
        async with shelf() as here:
            attempts = here.attempts
            alone = Attempt(2, 1, alone=True)
            places = [(n % 3, n) for n in range(40)]
            assert await attempts.begin(places) == {}
            await attempts.note(places[0], alone)
            await here.forget_scripts()
            assert await attempts.begin(places) == {at: Attempt() for at in places} | {places[0]: alone}
            await attempts.forget_starts(places[:5])
            await attempts.forget_starts([])
            assert await attempts.begin(places) == {at: Attempt() for at in places[5:]}
            assert await attempts.begin([]) == {}

    run(go())


def test_reads_that_come_up_together_go_as_one_request(redis_url: str, prefix: str) -> None:
    requests = 0
    execute = Pipeline.execute

    async def counted(self: Pipeline, raise_on_error: bool = True) -> list[object]:
        nonlocal requests
        requests += 1
        return await execute(self, raise_on_error)

    async def go() -> None:
        redis = open_redis(redis_url)
        keys = [f"{prefix}:h{n}" for n in range(3)]
        for key in keys:
            await redis.hset(key, mapping={f"f{n}": f"{key}.{n}" for n in range(20)})
        batched = BatchedReads(redis)
        wanted = [(keys[n % 3], [f"f{n % 20}", "none", f"f{n % 7}"]) for n in range(90)]
        with patch.object(Pipeline, "execute", counted), patch.object(reads, "MAX_FIELDS", 10):
            parts = [
                wanted[first : first + size]
                for first, size in zip((0, 1, 3, 40), (1, 2, 37, 50), strict=True)
            ]
            found = await asyncio.gather(*map(batched.read, parts))
            assert await batched.read([]) == []
            assert await batched.read([(keys[0], [])]) == [()]
            assert await batched.read([(keys[0], []), (keys[1], ["f1"])]) == [(), [f"{keys[1]}.1".encode()]]
        for (key, fields), values in zip(wanted, itertools.chain(*found), strict=True):
            assert values == [None if field == "none" else f"{key}.{field[1:]}".encode() for field in fields]
        await redis.aclose()
        assert requests == 2, "one for all that came up together"

    run(go())


def test_a_question_that_can_not_be_asked_leaves_nobody_waiting(redis_url: str, prefix: str) -> None:
    async def go() -> None:
        redis = open_redis(redis_url)
        batched = BatchedReads(redis)
        asked = [asyncio.create_task(batched.read([(f"{prefix}:h", [name])])) for name in ("good", "\ud800")]
        done, _ = await asyncio.wait(asked, timeout=WAIT_SECONDS)
        assert len(done) == 2
        assert all(isinstance(one.exception(), UnicodeEncodeError) for one in asked)
        assert await batched.read([(f"{prefix}:h", ["good"])]) == [[None]]
        await redis.aclose()

    run(go())


def test_redis_that_is_away_is_unavailable_for_all_who_ask() -> None:
    async def go() -> None:
        redis = open_redis(NOBODY)
        store = RedisStore(redis, "p", "s")
        attempts = RedisAttempts(redis, "p", "g")
        asked = [store.load(0, ["a"]), store.load(1, ["b"]), attempts.begin([(0, 1)])]
        asked += [store.commit("me", [Write(0, 0, 1, {})]), attempts.forget_starts([(0, 1)])]
        found = await asyncio.gather(*asked, return_exceptions=True)
        assert [type(one) for one in found] == [Unavailable] * 5
        await redis.aclose()

    run(go())


def test_a_lease_is_held_until_its_holder_releases_it(shelf: Opened) -> None:
    odd = "caf\udce9 owner"
    holder = "my worker/1"

    async def go() -> None:
        async with shelf() as opened:
            leases = opened.leases
            assert await leases.take(0, "first") == {}
            assert await leases.claim(0, holder, ["owner", odd], if_owner="first")
            assert await leases.take(0, "second") == {"owner": Lease(holder), odd: Lease(holder)}
            assert await leases.take(1, "second") == {}
            assert not await leases.claim(0, "late", ["other"], if_owner="first")
            await opened.forget_scripts()
            assert await leases.renew(0, holder, [odd, "lost with Redis"]) == []
            await leases.release(0, "stranger", [odd])
            await leases.release(0, holder, ["owner"])
            assert await leases.read(0, ["owner", odd, "other"]) == {"owner": RELEASED, odd: Lease(holder, 1)}
            assert await leases.renew(0, holder, ["owner"]) == ["owner"]
            assert await leases.renew(0, "stranger", [odd]) == [odd]
            assert (await leases.take(0, "third")).keys() == {odd, "lost with Redis"}

    run(go())
