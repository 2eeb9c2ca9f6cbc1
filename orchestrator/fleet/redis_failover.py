"""Follows a failover of Redis: an address that now leads to a new primary.

The old primary stays connected as a replica, and refuses writes. A refused command has had no effect, so it
is sent again, on a new connection.
"""

import asyncio
import time
from itertools import count
from typing import Any, override

from redis.asyncio import BlockingConnectionPool, Redis
from redis.asyncio.client import Pipeline
from redis.asyncio.connection import AbstractConnection
from redis.commands.core import AsyncScript
from redis.exceptions import NoScriptError, ReadOnlyError, ResponseError

from codeconvoy.workers.waiting.backoff import pause_after

FAILOVER_SECONDS = 10.0
"""How long the address may still lead to the old primary before a command fails."""
_PAUSES = (0.02, 0.5)


class FailoverPool(BlockingConnectionPool):
    """A pool whose connections can all be replaced, without disturbing the commands in flight."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._current: set[AbstractConnection] = set()

    def reconnect_all(self) -> None:
        self._current.clear()

    @override
    async def ensure_connection(self, connection: AbstractConnection) -> None:
        if connection not in self._current:
            await connection.disconnect(nowait=True)
            self._current.add(connection)
        await super().ensure_connection(connection)


class FailoverRedis(Redis):
    """A client that repeats the commands that a replica has refused."""

    @override
    async def execute_command(self, *args: Any, **options: Any) -> Any:
        began = time.monotonic()
        for failures in count(1):
            try:
                return await super().execute_command(*args, **options)  # type: ignore[no-untyped-call]
            except ResponseError as error:
                if not (_is_from_replica(error) and await _prepare_retry(self, began, failures)):
                    raise

    @override
    def register_script(self, script: Any) -> AsyncScript:  # type: ignore[override]
        return _FailoverScript(self, script)

    @override
    def pipeline(self, transaction: bool = True, shard_hint: str | None = None) -> Pipeline:
        kind = Pipeline if transaction else _FailoverPipeline
        return kind(self.connection_pool, self.response_callbacks, transaction, shard_hint)


class _FailoverScript(AsyncScript):
    """A script that was perhaps loaded into the old primary, just before the failover."""

    @override
    async def __call__(self, keys: Any = None, args: Any = None, client: Any = None) -> Any:
        keys = keys or ()
        args = tuple(args or ())
        try:
            return await super().__call__(keys, args, client)
        except NoScriptError:  # nothing has run, and EVAL loads and runs in one step
            client = client or self.registered_client
            return await client.execute_command("EVAL", self.script, len(keys), *keys, *args)


class _FailoverPipeline(Pipeline):
    """A pipeline without a transaction. The failover may come between two of its commands."""

    @override
    async def execute(self, raise_on_error: bool = True) -> list[Any]:
        commands = self.command_stack
        began = time.monotonic()
        answers = await super().execute(raise_on_error=False)
        for failures in count(1):
            refused = [number for number, answer in enumerate(answers) if _is_from_replica(answer)]
            if not (refused and await _prepare_retry(self, began, failures)):
                break
            self.command_stack = [commands[number] for number in refused]
            for number, answer in zip(refused, await super().execute(raise_on_error=False), strict=True):
                answers[number] = answer
        if raise_on_error:
            self.raise_first_error(commands, answers)
        return answers


async def _prepare_retry(client: Redis, began: float, failures: int) -> bool:
    """Pause, and replace the connections. Return False if the time for a failover is over."""
    if time.monotonic() - began > FAILOVER_SECONDS:
        return False
    await asyncio.sleep(pause_after(failures, _PAUSES))
    assert isinstance(client.connection_pool, FailoverPool), "`open_redis` has made the client"
    client.connection_pool.reconnect_all()
    return True


def _is_from_replica(answer: object) -> bool:
    # Before Redis 7, the error of a script has another code, and quotes this one.
    return isinstance(answer, ReadOnlyError) or (
        isinstance(answer, ResponseError) and "-READONLY " in str(answer)
    )
