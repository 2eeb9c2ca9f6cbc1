"""One turn of a coding agent: a run of its program from a message to the final reply.

Meanwhile it is inspected, and gets messages. An idle agent (no events, requests or CPU time) is nudged once.
If it has already reported its end, its work counts as done.

Claude Code does not exit while a command runs in the background. Only the agent knows whether that is a
forgotten server or a build that it waits for, so it gets one notice before the program is stopped.
"""

import asyncio
import re
import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import msgspec

from codeconvoy.workers.coding.programs.printed_events import MAX_STEP_CHARS, Progress, progress_after
from codeconvoy.workers.coding.turns.inbox import Inbox
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.llm.prompt_store import EntryKind
from codeconvoy.workers.presets.presets import Preset, encode_message
from codeconvoy.workers.sandbox.session import IDLE_SHARE, Session
from codeconvoy.workers.waiting.backoff import until_tick

LOOK_SECONDS = 1.0
"""The usual interval between two inspections of a running agent."""
MAX_LOOK_SECONDS = 10.0
"""The longest interval between two inspections."""
PAUSE_FACTOR = 10
"""The pause after an inspection, as a multiple of its duration.

Otherwise, inspecting many agents in large checkouts would leave no CPU for their work.
"""
URGENT_SECONDS = 0.5
"""The interval at which messages and a subscription's budget are checked. A model call takes longer."""
STOP_SECONDS = 3.0
"""How long a program may take to store its session and exit, after its user has interrupted it."""
ENDED_SECONDS = 120.0
"""How long a program may be silent after it has reported its end: its subagents may still work."""
BACKGROUND_SECONDS = 5.0
"""How long commands in the background may keep a finished agent's program running."""
CPU_READINGS = 30
"""How often a program's CPU time is read within its limit of idleness. A reading visits each process."""
MAX_INTERRUPTS = 3
"""A program that accepts no messages while it runs is interrupted with news at most this many times."""

type News = Callable[[Progress], Awaitable[str]]
"""Called at each inspection of a running agent. Returns a message for it, or an empty string.

Raises an error if the agent has to stop.
"""


@dataclass(frozen=True, slots=True)
class Ended:
    """The state of an agent's program at the end of a turn."""

    progress: Progress
    exit_code: int = 0
    errors: str = ""
    """The end of the program's stderr."""
    timed_out: bool = False


@dataclass(slots=True)
class AgentTurn:
    """Watches one run of an agent's program."""

    preset: Preset
    session: Session
    news: News
    is_waiting: Callable[[], bool]
    """Whether the agent waits for its model, which has a deadline of its own."""
    stuck_seconds: float
    may_interrupt: bool = True
    progress: Progress = field(default_factory=Progress)
    pending: str = ""
    """A message for which the program was interrupted. Its session resumes with it."""
    was_nudged: bool = False
    """The agent was idle and has been asked to continue, which happens only once."""
    is_stuck: bool = False
    inbox: Inbox = field(default_factory=Inbox)
    record: Callable[[EntryKind, str], None] = lambda kind, text: None
    """Adds a text to the transcript."""
    check_loop: Callable[[], Awaitable[str]] | None = None
    """Returns a notice if the agent repeats itself. Raises an error if it has to stop."""
    is_awaited: Callable[[], Awaitable[bool]] | None = None
    """Whether the agent or a user waits for the next look, as `convoy diff` does."""
    take_asides: Callable[[], str] = str
    """Returns the messages that are not worth a call of their own, if there are any."""
    enforce_budget: Callable[[Progress], Awaitable[None]] | None = None
    """Raises an error if the agent has to stop. None if the model proxy enforces the budget."""
    refresh_inbox: Callable[[], Awaitable[None]] | None = None
    _passed: int = 0
    """The number of the last message that the program has had a chance to pass to its model."""
    _is_in_tool: bool = False
    _was_warned: bool = False
    """The agent has had the notice about its commands in the background."""
    _is_ending: bool = False
    """The program has been told to exit, so no message reaches it."""

    async def run(self, stdin: bytes) -> Ended:
        self.inbox.seen = self._passed = self.inbox.taken
        await self.session.write(stdin)
        if not self.preset.listens:
            self.session.close_stdin()
        watchers = [asyncio.create_task(self._watch())]
        # These run apart from the inspections, which can be slow.
        if self.refresh_inbox is not None:
            watchers.append(asyncio.create_task(self._watch_inbox(self.refresh_inbox)))
        if self.enforce_budget is not None:
            watchers.append(asyncio.create_task(self._watch_budget(self.enforce_budget)))
        reading = asyncio.create_task(self._read())
        try:
            done, _ = await asyncio.wait({*watchers, reading}, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()  # raises why the agent has to stop
            await reading
            exit_code = await self.session.wait()
        finally:
            for task in (*watchers, reading):
                task.cancel()
            await asyncio.gather(*watchers, reading, return_exceptions=True)
            await self.session.kill()
            self._note_failed_servers()
        errors = self.session.errors().decode("utf-8", "replace")
        return Ended(self.progress, exit_code, errors, self.session.timed_out)

    def _note_failed_servers(self) -> None:
        if pattern := self.preset.failed_server:
            names = re.findall(pattern, self.session.errors().decode("utf-8", "replace"))
            servers = " ".join(sorted({*self.progress.failed_servers.split(), *names}))
            self.progress = msgspec.structs.replace(self.progress, failed_servers=servers[:MAX_STEP_CHARS])

    async def _read(self) -> None:
        async for line in self.session.lines():
            before = self.progress
            self.progress = progress_after(before, line, self.preset.events)
            if self.progress is not before:
                self._is_in_tool = False  # also after a result without output
                for kind, text in self.progress.printed:
                    self.record(kind, text)
                    self._is_in_tool = kind is EntryKind.TOOL
                self._note_arrival()
                await self._send_asides()
            has_finished = self.progress.has_ended
            if self.preset.events and self.preset.events.woken:
                has_finished = self.progress.is_asleep and not before.is_asleep
                if not (self.progress.is_asleep or self._is_ending):  # any earlier end was only a pause
                    self.progress = msgspec.structs.replace(self.progress, has_ended=False)
            if has_finished and not self.progress.background:
                self._close_stdin()

    def _note_arrival(self) -> None:
        """A program reads its stdin after a tool's result, so only the model's next words show an arrival."""
        if any(kind is not EntryKind.OUTPUT for kind, _ in self.progress.printed):
            self.inbox.seen = self._passed
        else:
            self._passed = self.inbox.taken

    async def _send_asides(self) -> None:
        """Send the waiting messages if a tool runs. During the final reply, they would start a turn."""
        may_send = self._is_in_tool and not (self._is_ending or self.progress.has_ended)
        if may_send and (asides := self.take_asides()):
            await self._send(asides)

    def _close_stdin(self) -> None:
        self._is_ending = True
        self.session.close_stdin()

    async def _end_background(self) -> None:
        """Take the next step to end the program of a finished agent."""
        if not self.progress.background:
            self._close_stdin()
        elif not (self._was_warned or self._is_ending or self.progress.failure):
            self._was_warned = True
            self.progress = msgspec.structs.replace(self.progress, is_asleep=False)
            await self._send(messages.background_message(self.progress.background))
        else:
            self._is_ending = True
            self.session.interrupt(signal.SIGTERM)  # unlike a kill, this lets it store its session

    async def _deliver_messages(self) -> None:
        """Send the agent the workspace's news, a notice of a loop, and its user's messages, if any."""
        message = await self.news(self.progress)
        is_running = not (self.progress.has_ended or self.pending)
        if is_running and self.check_loop is not None:
            notice = await self.check_loop()
            if notice:
                self.may_interrupt = True
                message = paragraphs(message, notice)
        if self.inbox.unread and self._is_reachable():
            self.may_interrupt = True  # the limit is for news that nobody has asked for
            message = paragraphs(message, self.inbox.take())
        if self.pending:  # it was interrupted during this inspection
            self.pending = paragraphs(self.pending, message)
        elif message:
            await self._send(message)
        await self._send_asides()

    async def _watch(self) -> None:
        """Inspect the agent at intervals: deliver its messages, and nudge or stop it if it is idle."""
        clock = asyncio.get_running_loop().time
        events = 0
        cpu = 0.0
        used = 0.0
        next_reading = 0.0
        active_at = clock()
        took = 0.0
        was_finished = False
        while True:
            await self._rest(min(PAUSE_FACTOR * took, MAX_LOOK_SECONDS))
            looked_at = clock()
            self._note_failed_servers()  # only the end of stderr is kept
            await self._deliver_messages()
            took = clock() - looked_at
            has_ended = self.progress.has_ended
            idle_limit = min(self.stuck_seconds, ENDED_SECONDS) if has_ended else self.stuck_seconds
            if looked_at >= next_reading:
                used = self.session.cpu_seconds()
                next_reading = looked_at + idle_limit / CPU_READINGS
            computed = used - cpu
            works = self.progress.events != events or computed > IDLE_SHARE * idle_limit
            # A server may use the processor for ever, and a sleeping program prints heartbeats.
            is_finished = self.progress.is_asleep and not self.progress.has_subagents
            has_just_finished = is_finished and not was_finished
            was_finished = is_finished
            if (works and not is_finished) or has_just_finished or self.is_waiting():
                events = self.progress.events
                cpu += computed
                active_at = clock()
            elif clock() - active_at > idle_limit:
                if has_ended or self.was_nudged or not await self._send(messages.NUDGE):
                    self.is_stuck = not has_ended
                    await self.session.kill()
                    return
                active_at = clock()
                self.was_nudged = True
            elif is_finished and clock() - active_at > BACKGROUND_SECONDS:
                await self._end_background()

    async def _watch_inbox(self, refresh: Callable[[], Awaitable[None]]) -> None:
        """Fetch the user's messages, and stop the program for one that interrupts."""
        clock = asyncio.get_running_loop().time
        while not self._must_interrupt():
            await asyncio.sleep(until_tick(clock(), URGENT_SECONDS))
            await refresh()
        self.inbox.taken = self.inbox.seen  # the program loses what it has not passed on
        self.pending = messages.INTERRUPTED_BY_USER
        self._is_ending = True
        self.session.interrupt(signal.SIGTERM)
        await asyncio.sleep(STOP_SECONDS)
        await self.session.kill()

    def _must_interrupt(self) -> bool:
        progress = self.progress
        if progress.has_ended or self.pending or not self.inbox.has_interrupt:
            return False
        # Before it calls its model, a program may not have stored the turn's message in its session.
        return not self.preset.resume or bool(progress.session and (progress.step or self.is_waiting()))

    async def _watch_budget(self, enforce: Callable[[Progress], Awaitable[None]]) -> None:
        while True:
            await asyncio.sleep(URGENT_SECONDS)
            await enforce(self.progress)

    async def _rest(self, seconds: float) -> None:
        """Pause between two looks, for at least these seconds unless somebody waits."""
        clock = asyncio.get_running_loop().time
        until = clock() + seconds
        await asyncio.sleep(until_tick(clock(), LOOK_SECONDS))
        while (left := until - clock()) > 0:
            if self.is_awaited is not None and await self.is_awaited():
                return
            await asyncio.sleep(min(left, until_tick(clock(), LOOK_SECONDS)))

    def _is_reachable(self) -> bool:
        """Return whether a message would reach the agent now. If not, it gets that after this turn."""
        if self.progress.has_ended or self.pending or self.inbox.has_interrupt:
            return False
        # Before its first step, a program may not have stored its last message in the session.
        can_resume = bool(self.preset.resume and self.progress.session and self.progress.step)
        return self.preset.listens or can_resume

    async def _send(self, message: str) -> bool:
        """Send a message on the agent's stdin, or by interrupting it. False if neither is possible."""
        if self.preset.listens:
            self.record(EntryKind.PROMPT, message)
            await self.session.write(encode_message(self.preset, message, self.inbox.take_pictures()))
            return True
        if not (self.may_interrupt and self.preset.resume and self.progress.session) or self.pending:
            return False
        self.pending = message
        self.session.interrupt(signal.SIGTERM)
        return True
