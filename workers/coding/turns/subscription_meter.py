"""Books the calls of an agent with a subscription while it runs, and stops it when its budget is used up.

Such calls pass no proxy, so nothing can be reserved for them. Claude Code's own `--max-budget-usd` would not
do: several agents share one budget.
"""

import asyncio
import time
from collections import deque
from dataclasses import dataclass, field

import msgspec

from codeconvoy.schemas.errors import Paused, Unavailable
from codeconvoy.schemas.proposals import AgentSession
from codeconvoy.workers.coding.programs.printed_events import Progress, stored_reports
from codeconvoy.workers.coding.programs.stored_calls import stored_calls
from codeconvoy.workers.coding.turns.reported_cost import Charge, ReportedCost
from codeconvoy.workers.llm.proxy.agent_calls import BOOKING_SECONDS, AgentCalls
from codeconvoy.workers.presets.presets import Preset
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.waiting.cancellation import run_to_end

MAX_READ_BYTES = 32_000_000
"""The most that is read of one file at a time."""
OUTAGE_SECONDS = 30.0
"""An agent may work this long while its budget is unknown, so that a restart of Redis does not stop it."""


@dataclass(slots=True)
class SubscriptionMeter:
    """Follows the session files of one agent and its subagents."""

    preset: Preset
    sandbox: Sandbox
    calls: AgentCalls
    cost: ReportedCost
    _offsets: dict[str, int] = field(default_factory=dict)
    """The bytes that have been read, by the path in the agent's home."""
    _unbooked: deque[Charge] = field(default_factory=deque)
    _booked_at: float = 0.0
    _checked_at: float = 0.0

    def resume(self, session: AgentSession) -> None:
        events = self.preset.events
        calls = stored_calls(session.content, events)
        self.cost.resume(session.session_id, calls, stored_reports(session.content, events))

    async def begin_turn(self) -> None:
        """Raise `AgentError` or `Paused` if no budget is left for a turn."""
        await self.calls.check_budget(self.cost.usage)
        self._booked_at = self._checked_at = time.monotonic()

    async def enforce(self, progress: Progress) -> None:
        """Book the new calls of a running agent, and raise if it may make no further one."""
        try:
            if progress.session:
                await self.book(progress.session, Progress())
            if progress.has_subagents or not progress.has_ended:  # else its work is paid, and can be used
                await self.calls.check_budget(self.cost.usage)
        except Unavailable as error:
            if isinstance(error, Paused) or time.monotonic() - self._checked_at > OUTAGE_SECONDS:
                raise
        else:
            self._checked_at = time.monotonic()

    async def book(self, session: str, printed: Progress) -> None:
        """Add the model calls that are new in the agent's session files to the job's cost.

        If the total that the program has `printed` is above the counted calls, the difference is added too.
        """
        await run_to_end(self._book(session, printed), BOOKING_SECONDS)

    async def _book(self, session: str, printed: Progress) -> None:
        self._unbooked += await asyncio.to_thread(self._read_charges, session, printed)
        while self._unbooked:
            spent, model, assumption = self._unbooked[0]
            now = time.monotonic()
            spent = msgspec.structs.replace(spent, ms=round(1000 * (now - self._booked_at)))
            await self.calls.book(spent, assumption, model)
            self._unbooked.popleft()
            self._booked_at = now

    def _read_charges(self, session: str, printed: Progress) -> list[Charge]:
        home = self.sandbox.home
        files = home.glob(self.preset.all_sessions) if self.preset.all_sessions else ()
        # The main file comes first, since its sums must not include a call that is read only next time.
        paths = sorted(files, key=lambda path: len(path.parts))
        lines = b"".join(self._read_new_lines(str(path.relative_to(home))) for path in paths)
        events = self.preset.events
        return self.cost.add(session, stored_calls(lines, events), stored_reports(lines, events), printed)

    def _read_new_lines(self, path: str) -> bytes:
        offset = self._offsets.get(path, 0)
        with Directory(self.sandbox.home) as home:
            new = home.read(path, MAX_READ_BYTES, offset) or b""
        # The program may be in the middle of a line. One that fills a whole read is skipped.
        length = new.rfind(b"\n") + 1 or (len(new) if len(new) == MAX_READ_BYTES else 0)
        self._offsets[path] = offset + length
        return new[:length]
