"""Concurrent work ends with its first failure."""

import asyncio

import pytest

from codeconvoy.workers.waiting.cancellation import run_together


def test_results_keep_the_order_of_their_coroutines() -> None:
    second_has_ended = asyncio.Event()

    async def first() -> int:
        await second_has_ended.wait()
        return 1

    async def second() -> int:
        second_has_ended.set()
        return 2

    assert asyncio.run(run_together([first(), second()])) == [1, 2]


def test_the_others_have_ended_when_the_caller_gets_the_plain_error() -> None:
    ended = []

    async def hang() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            ended.append("hang")

    async def fail() -> None:
        raise OSError("no sandbox")

    async def call() -> None:
        with pytest.raises(OSError, match="no sandbox"):
            await run_together([hang(), fail()])
        assert ended == ["hang"]

    asyncio.run(call())
