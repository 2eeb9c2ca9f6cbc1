"""The board of a pool's runners behaves alike in Redis and in memory, where the simulation uses it."""

import asyncio

import msgspec
import pytest

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.workers.checks.runs.shards import Cost, Room
from codeconvoy.workers.consumers.runner.pieces.board import (
    LEASE_SECONDS,
    ROOM_SECONDS,
    PieceState,
    RedisRunnerBoard,
)
from codeconvoy.workers.consumers.runner.pieces.messages import Offer
from tests.contract.bus_world import run
from tests.support.fakes.runner_board import MemoryRunnerBoard

IDLE = Room("machine", cores=4, idle_cores=4, memory_bytes=1024, commands=0)
BUSY = Room("machine", cores=4, idle_cores=0, memory_bytes=1024, commands=4)
FIRST = Offer(
    id="1",
    workspace="w",
    owner="ann",
    order_id="o",
    order_key="k",
    answer_key="a",
    shard=(2, 8),
    cost=Cost(60.0),
)
SECOND = msgspec.structs.replace(FIRST, id="2", cost=None)


@pytest.fixture(params=["memory", "redis"])
def on_board(request, prefix):
    if request.param == "memory":
        return lambda test: run(test(MemoryRunnerBoard()))
    url = request.getfixturevalue("redis_url")

    async def on_redis(test):
        async with open_redis(url) as redis:
            await test(RedisRunnerBoard(redis, prefix, "runner"))

    return lambda test: run(on_redis(test))


def test_the_latest_report_of_each_runner_is_listed(on_board):
    async def test(board):
        assert await board.list_rooms() == {}
        for runner, room in [("a", IDLE), ("b", IDLE), ("a", BUSY)]:
            await board.report_room(runner, room)
        assert await board.list_rooms() == {"a": BUSY, "b": IDLE}

    on_board(test)


def test_a_runner_gets_only_its_own_offers_in_their_order(on_board):
    async def test(board):
        waiting = asyncio.create_task(board.wait_for_offer("b"))
        await board.offer("a", SECOND)
        await board.offer("b", FIRST)
        await board.offer("b", SECOND)
        assert [await waiting, await board.wait_for_offer("b")] == [FIRST, SECOND]

    on_board(test)


@pytest.mark.extended
def test_the_wait_for_an_offer_ends(on_board):
    async def test(board):
        assert await board.wait_for_offer("a") is None

    on_board(test)


def test_both_sides_follow_a_piece_until_it_is_withdrawn(on_board):
    async def test(board):
        await board.offer("a", FIRST)
        assert await board.report_state(FIRST.id, PieceState.RUNNING)
        assert await board.renew_offer(FIRST.id) is PieceState.RUNNING
        await board.withdraw(FIRST.id)
        assert not await board.report_state(FIRST.id, PieceState.DONE)

    on_board(test)


def test_a_renewal_restores_an_offer_that_was_lost(on_board):
    async def test(board):
        assert await board.renew_offer(FIRST.id) is PieceState.UNKNOWN
        assert await board.report_state(FIRST.id, PieceState.RUNNING)

    on_board(test)


def test_redis_forgets_a_silent_runner_and_every_key(redis_url, prefix):
    async def test():
        async with open_redis(redis_url) as redis:
            board = RedisRunnerBoard(redis, prefix, "runner")
            await board.report_room("silent", IDLE)
            await redis.zincrby(f"{prefix}:pieces:runner:times", -ROOM_SECONDS, "silent")
            await board.report_room("alive", IDLE)
            assert await board.list_rooms() == {"alive": IDLE}
            assert await RedisRunnerBoard(redis, prefix, "another pool").list_rooms() == {}
            await board.offer("alive", FIRST)
            await board.report_state(FIRST.id, PieceState.RUNNING)
            lives = [await redis.ttl(key) async for key in redis.scan_iter(f"{prefix}:*")]
            assert lives
            assert all(seconds != -1 and seconds <= LEASE_SECONDS for seconds in lives)

    run(test())
