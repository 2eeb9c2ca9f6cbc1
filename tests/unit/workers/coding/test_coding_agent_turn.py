"""An agent that is silent: either its work is done, or it is stuck."""

import asyncio
import json
import signal
import time
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.turns import turn
from codeconvoy.workers.coding.turns.inbox import Inbox
from codeconvoy.workers.presets.presets import presets
from tests.support.models.scripted_provider import virtually
from tests.support.waits import WAIT_SECONDS


class Silent:
    """The session of a program that reports something, and then neither works nor ends."""

    timed_out = False

    def __init__(self, event: bytes) -> None:
        self.event = event
        self.written = list[bytes]()
        self.killed = asyncio.Event()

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


class Scripted(Silent):
    """Claude Code, which prints the events that a test gives it, and ignores signals."""

    def __init__(self):
        super().__init__(b"")
        self.events = asyncio.Queue()
        self.signals = []

    async def lines(self):
        while event := await self.events.get():
            yield json.dumps(event | {"session_id": "s"}).encode()
            self.events.task_done()

    async def print(self, role, **content):
        self.events.put_nowait({"type": role, "message": {"content": [content]}})
        await self.events.join()

    def interrupt(self, number):
        self.signals.append(number)

    async def kill(self):
        self.events.put_nowait(None)


@pytest.mark.parametrize("has_arrived", [False, True])
def test_an_interrupt_stops_the_program_and_repeats_only_what_it_has_not_passed_on(has_arrived, monkeypatch):
    for name in ("LOOK_SECONDS", "URGENT_SECONDS", "STOP_SECONDS", "PAUSE_FACTOR"):
        monkeypatch.setattr(turn, name, 0)
    inbox = Inbox()
    command = {"type": "tool_use", "name": "Bash", "input": {"command": "sleep 1000"}}

    async def nothing(*_):
        return ""

    async def run():
        session = Scripted()
        running = turn.AgentTurn(
            presets()["claude-code"], session, nothing, bool, 60, inbox=inbox, refresh_inbox=nothing
        )
        async with asyncio.timeout(WAIT_SECONDS):
            ended = asyncio.create_task(running.run(b"do it"))
            await session.print("assistant", **command)
            inbox.messages = [UserMessage(number=1, text="First")]
            while len(session.written) < 2:  # noqa: ASYNC110
                await asyncio.sleep(0)
            assert (inbox.seen, session.signals) == (0, [])
            if has_arrived:
                await session.print("user", type="tool_result", content="done")
                await session.print("assistant", **command)
            inbox.messages.append(UserMessage(number=2, text="Stop", interrupts=True))
            await ended
        assert (len(session.written), session.signals) == (2, [signal.SIGTERM])
        return running

    assert "interrupted you" in asyncio.run(run()).pending
    assert [message.number for message in inbox.unread] == ([2] if has_arrived else [1, 2])


@pytest.mark.parametrize(
    ("progress", "is_calling", "is_interrupted"),
    [
        (Progress(session="s"), False, False),
        (Progress(), True, False),
        (Progress(session="s"), True, True),
        (Progress(session="s", step="Bash ls", has_ended=True), False, False),
    ],
)
def test_an_interrupt_waits_until_the_conversation_is_stored(progress, is_calling, is_interrupted):
    inbox = Inbox([UserMessage(number=1, text="Stop", interrupts=True)])
    running = turn.AgentTurn(
        presets()["codex"], None, None, lambda: is_calling, 60, progress=progress, inbox=inbox
    )
    assert running._must_interrupt() == is_interrupted


RESULT = {"type": "result", "subtype": "success", "result": "Done."}


def in_background(*kinds):
    tasks = [{"task_type": kind, "description": "npm run dev"} for kind in kinds]
    return {"type": "system", "subtype": "background_tasks_changed", "tasks": tasks}


class WithServer(Silent):
    """Claude Code with a busy server. It prints one event at each look, and heartbeats if it has none."""

    def __init__(self, script):
        super().__init__(b"")
        self.script = list(script)
        self.printed = asyncio.Queue()

    async def look(self, progress):
        self.printed.put_nowait(self.script.pop(0) if self.script else {"type": "keep_alive"})
        return ""

    async def lines(self):
        while event := await self.printed.get():
            yield json.dumps(event).encode()

    async def write(self, data):
        if self.written:
            assert not self.script, "it still works"
            self.script = [{"subtype": "init"}, *[{"type": "keep_alive"}] * 9, RESULT | {"result": "Again."}]
        self.written.append(data)

    def close_stdin(self):
        pytest.fail("the notice could not be sent any more")

    def cpu_seconds(self):
        return 1e9 * time.monotonic()

    def interrupt(self, number):
        self.printed.put_nowait(None)


@pytest.mark.parametrize(
    "script",
    [
        [in_background("local_bash"), RESULT],
        [
            in_background("local_bash", "local_agent"),
            RESULT,
            *[{"type": "keep_alive"}] * 9,
            in_background("local_bash"),
        ],
    ],
)
def test_a_finished_agent_gets_one_notice_and_then_its_server_is_stopped(script, monkeypatch):
    monkeypatch.setattr(turn, "LOOK_SECONDS", 0)
    monkeypatch.setattr(turn, "BACKGROUND_SECONDS", 0)
    session = WithServer(script)
    running = turn.AgentTurn(presets()["claude-code"], session, session.look, lambda: False, 300)

    async def run():
        async with asyncio.timeout(WAIT_SECONDS):
            return await running.run(b"do it")

    ended = asyncio.run(run())
    _, notice = session.written
    assert b"npm run dev" in notice
    assert ended.progress.summary == "Again."
    assert not running.is_stuck


class WaitingForBuild(WithServer):
    """Claude Code that has paused for its build, is woken by the end of that, and then exits."""

    def __init__(self, *later):
        super().__init__([in_background("local_bash"), RESULT, in_background(), {"subtype": "init"}, *later])
        self.inbox = Inbox()

    async def look(self, progress):
        if progress.is_asleep:
            self.inbox.messages = [UserMessage(number=1, text="Use tabs")]
        event = self.script.pop(0) if self.script else None
        if event != "silence":
            self.printed.put_nowait(event)
        return ""

    write = Silent.write
    close_stdin = Silent.close_stdin
    cpu_seconds = Silent.cpu_seconds

    async def kill(self):
        self.printed.put_nowait(None)

    def play(self):
        running = turn.AgentTurn(
            presets()["claude-code"],
            self,
            self.look,
            lambda: running.progress.is_asleep,
            300,
            inbox=self.inbox,
        )
        return asyncio.run(running.run(b"do it")).progress


def test_a_woken_agent_has_its_usual_time_and_gets_the_users_messages(monkeypatch):
    monkeypatch.setattr(turn, "LOOK_SECONDS", 0)
    monkeypatch.setattr(turn, "ENDED_SECONDS", 0)
    session = WaitingForBuild(*["silence"] * 9, RESULT | {"result": "It builds."})
    progress = session.play()
    assert (progress.has_ended, progress.summary) == (True, "It builds.")
    assert b"Use tabs" in session.written[-1]


def test_a_woken_agent_that_crashes_has_not_finished(monkeypatch):
    monkeypatch.setattr(turn, "LOOK_SECONDS", 0)
    assert not WaitingForBuild().play().has_ended


@pytest.mark.parametrize(("block", "is_sent"), [("tool_use", True), ("text", False)])
def test_an_offer_is_sent_only_along_with_the_result_of_a_tool(block, is_sent):
    content = [{"type": block, "name": "Bash", "input": {"command": "ls"}, "text": "Done."}]
    session = Silent(json.dumps({"type": "assistant", "message": {"content": content}}).encode())

    async def run():
        session.killed.set()
        running = turn.AgentTurn(
            presets()["claude-code"], session, None, lambda: True, 60, take_asides=lambda: "Take it"
        )
        await running.run(b"do it")

    asyncio.run(run())
    assert any(b"Take it" in written for written in session.written) == is_sent


def test_a_silent_agent_is_stuck_only_after_it_has_stopped_computing():
    async def run():
        clock = asyncio.get_running_loop().time
        began = clock()
        session = Silent(b'{"type": "system"}')
        session.cpu_seconds = Mock(side_effect=lambda: min(clock() - began, 700))
        news = AsyncMock(return_value="")
        running = turn.AgentTurn(presets()["claude-code"], session, news, lambda: False, 300, was_nudged=True)
        await running.run(b"do it")
        return clock() - began, session.cpu_seconds.call_count

    seconds, readings = virtually(run)
    assert 980 < seconds < 1_020
    assert readings < seconds / 9
