"""A planned failover of a real Redis, under clients that write all the time."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from redis.exceptions import ReadOnlyError

from codeconvoy.orchestrator.fleet import redis_failover
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.workers.runtime.store.scripts import run_script
from tests.contract.bus_world import run
from tests.contract.pool_engines import until_true
from tests.support.servers.redis_pair import HOST, redis_pair

BATCH = 200


def test_every_write_is_executed_once_and_none_fails(tmp_path: Path) -> None:
    async def go() -> None:
        redis = open_redis(pair.url)
        written = Counter[str]()
        stop = asyncio.Event()
        script = redis.register_script("return redis.call('INCR', KEYS[1])")

        async def pipelined(key: str) -> int:
            async with redis.pipeline(transaction=False) as pipeline:
                for _ in range(BATCH):
                    pipeline.incr(key)
                return len(await pipeline.execute())

        async def scripted(key: str) -> int:
            return len(await run_script(redis, script, [([key], ())] * BATCH))

        async def single(key: str) -> int:
            return bool(await redis.incr(key))

        async def single_script(key: str) -> int:
            return bool(await script(keys=[key]))

        async def keep_writing(write: Callable[[str], Awaitable[int]]) -> None:
            while not stop.is_set():
                count = await write(write.__name__)
                written[write.__name__] += count

        writes = (pipelined, scripted, single, single_script)
        async with asyncio.TaskGroup() as group:
            for write in writes * 3:
                group.create_task(keep_writing(write))
            for stale_seconds in (0.0, 0.5):
                await asyncio.to_thread(pair.fail_over, stale_seconds)
                enough = {write.__name__: written[write.__name__] + BATCH for write in writes}
                await until_true(lambda enough=enough: all(written[key] > enough[key] for key in enough))  # type: ignore[misc]
            stop.set()
        assert {key: int(await redis.get(key) or 0) for key in written} == written
        await redis.aclose()

    with redis_pair(tmp_path) as pair:
        run(go())


def test_an_address_that_stays_on_a_replica_is_an_error(clock, tmp_path, monkeypatch):
    async def go() -> None:
        redis = open_redis(f"redis://{HOST}:{pair.replica}/0")
        with pytest.raises(ReadOnlyError):
            await redis.set("key", 1)
        with pytest.raises(ReadOnlyError):
            await redis.pipeline(transaction=False).set("key", 1).execute()
        await redis.aclose()

    def skip_pause(failures, pauses):
        clock.advance(redis_failover.FAILOVER_SECONDS / 4)
        return 0

    monkeypatch.setattr(redis_failover, "pause_after", skip_pause)
    with redis_pair(tmp_path) as pair:
        run(go())
