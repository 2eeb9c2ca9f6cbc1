"""Runs a Lua script many times in one request."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from redis.asyncio import Redis
from redis.commands.core import AsyncScript
from redis.exceptions import NoScriptError, RedisError

from codeconvoy.schemas.errors import Unavailable

_REMEDY = "See `convoy doctor`"


@contextmanager
def unavailable_on_error() -> Iterator[None]:
    """Turn Redis errors into `Unavailable`, so that a task is retried and not given up."""
    try:
        yield
    except (RedisError, OSError) as error:
        raise Unavailable("Redis", str(error) or type(error).__name__, _REMEDY) from error


async def run_script(
    redis: Redis, script: AsyncScript, calls: Sequence[tuple[Sequence[str], Sequence[str | bytes | int]]]
) -> list[Any]:
    """Run a script for these calls (keys and arguments) in one request, and return the results.

    Raises:
        Unavailable: Redis can't be reached or refused a call; others of the calls may have run.
    """
    with unavailable_on_error():
        async with redis.pipeline(transaction=False) as pipeline:
            for keys, args in calls:
                pipeline.evalsha(script.sha, len(keys), *keys, *args)
            answers = await pipeline.execute(raise_on_error=False)
        for index, (keys, args) in enumerate(calls):
            if isinstance(answers[index], NoScriptError):  # Redis was restarted
                answers[index] = await script(keys=keys, args=args)
            if isinstance(answers[index], RedisError):
                raise answers[index]
    return list(answers)
