"""An agent that is silent: either its work is done, or it is stuck."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from codeconvoy.workers.coding.programs.presets import presets
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.turns import turn
from tests.support.waits import WAIT_SECONDS


class Silent:
    """The session of a program that reports something, and then neither works nor ends."""

    timed_out = False

    def __init__(self, event: bytes) -> None:
        self.event, self.written, self.killed = event, list[bytes](), asyncio.Event()

    async def lines(self) -> AsyncIterator[bytes]:
        yield self.event
        await self.killed.wait()

    async def write(self, data: bytes) -> None:
        self.written.append(data)

    def close_stdin(self) -> None: ...

    def cpu_seconds(self) -> float:
        return 0.0

    def errors(self) -> bytes:
        return b""

    async def kill(self) -> None:
        self.killed.set()

    async def wait(self) -> int:
        return 137


@pytest.mark.parametrize(
    ("event", "is_stuck"),
    [(b'{"type": "result", "subtype": "success", "result": "Done."}', False), (b'{"type": "system"}', True)],
)
def test_an_agent_is_not_stuck_after_it_has_reported_its_end(
    event: bytes, is_stuck: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(turn, "LOOK_SECONDS", 0)

    async def no_news(progress: Progress) -> str:
        return ""

    async def run() -> tuple[turn.AgentTurn, int]:
        session: Any = Silent(event)
        running = turn.AgentTurn(presets()["claude-code"], session, no_news, lambda: False, stuck_seconds=0)
        await running.run(b"do it")
        return running, len(session.written)

    ended, messages = asyncio.run(run())
    assert (ended.is_stuck, ended.progress.has_ended) == (is_stuck, not is_stuck)
    assert messages == (2 if is_stuck else 1), "only who is not done is asked to go on"


def test_a_user_who_waits_for_the_edits_ends_the_pause_after_a_slow_look(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(turn, "LOOK_SECONDS", 0)
    monkeypatch.setattr(turn, "PAUSE_FACTOR", 10**9)
    monkeypatch.setattr(turn, "MAX_LOOK_SECONDS", 2 * WAIT_SECONDS)
    looks = []

    async def run() -> None:
        session: Any = Silent(b'{"type": "system"}')

        async def look(progress: Progress) -> str:
            looks.append(progress)
            if len(looks) == 2:
                await session.kill()
            return ""

        async def is_awaited() -> bool:
            return True

        running = turn.AgentTurn(
            presets()["claude-code"], session, look, lambda: True, 60, is_awaited=is_awaited
        )
        async with asyncio.timeout(WAIT_SECONDS):
            await running.run(b"do it")

    asyncio.run(run())
    assert len(looks) >= 2
