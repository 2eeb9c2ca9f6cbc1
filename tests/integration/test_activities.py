"""The activities of agents in Redis."""

import asyncio
import uuid
from unittest.mock import AsyncMock

from redis.asyncio import Redis

from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities


def test_an_unchanged_activity_is_written_again_after_a_failure_or_an_end():
    redis = AsyncMock()
    redis.set.side_effect = [OSError(), True, True, True]
    activities = RedisActivities(redis, "")

    async def writes_after(step):
        await activities.write("task", Activity(step=step))
        return redis.set.await_count

    async def story():
        assert [await writes_after(step) for step in ("read", "read", "read", "edit")] == [1, 2, 2, 3]
        await activities.clear("task")
        assert await writes_after("edit") == 4

    asyncio.run(story())


def test_tasks_are_checking_only_if_each_of_them_is(redis_server):
    async def ask():
        async with Redis.from_url(redis_server) as redis:
            activities = RedisActivities(redis, uuid.uuid4().hex)
            await activities.write("checking", Activity(checks=("lint",), check_since=1))
            await activities.write("between commands", Activity(check_since=1))
            await activities.write("working", Activity())
            others = ("between commands", "working", "not started")
            return [await activities.are_checking(["checking", other]) for other in others]

    assert asyncio.run(ask()) == [True, False, False]


def test_agents_share_one_read_of_the_requests_for_drafts():
    redis = AsyncMock()
    redis.mget.side_effect = [[None, b"1", None], OSError()]
    activities = RedisActivities(redis, "")

    async def story():
        assert await asyncio.gather(*map(activities.is_draft_requested, "abc")) == [False, True, False]
        assert not await activities.is_draft_requested("b")

    asyncio.run(story())
