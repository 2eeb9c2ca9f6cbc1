"""The gate learns from Redis whether agents are in the check after their turn."""

import asyncio
import uuid

from redis.asyncio import Redis

from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities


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
