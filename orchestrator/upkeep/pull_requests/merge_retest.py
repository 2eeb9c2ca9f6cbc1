"""Gets the verdict that `convoy pr merge` needs. A runner gives it, so the client needs no sandbox."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.wishes import POLL_SECONDS, REPORT_SECONDS
from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.orchestrator.upkeep.pull_requests.polls import PolledFleet
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.pull_records import Retest, RetestOutcome
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.retest import (
    ASK_AGAIN_MS,
    MERGE_PRIORITY,
    describe_retest,
    has_verdict,
    status_for,
)

NO_RUNNER_MS = 120_000


@dataclass(frozen=True, slots=True)
class MergeRetest:
    """The waits before one merge."""

    fleet: PolledFleet
    record: PullRecord
    now: Callable[[], int]
    on_note: Callable[[str], None]

    async def verdict_on(self, head: str, base: str) -> Retest | None:
        """Return the recorded verdict, or wait for one; None if the fleet has seen a newer head or base.

        Raises:
            Unavailable: no runner answers.
        """
        record = await self._current()
        retest = record.retest_of(head, base)
        if retest is None or not has_verdict(retest):
            await self.fleet.ask_retest(record, record.next_retest(head, base, self.now()), MERGE_PRIORITY)
            retest = (await self._current()).retest_of(head, base)
        if retest is None or retest.outcome is not RetestOutcome.PENDING:
            return retest
        self.on_note(describe_retest(retest, self.record.link.settings.base))
        return await self._await_runner(retest)

    async def await_status(self, retest: Retest) -> None:
        """Give the git worker time to show a verdict, since the forge may refuse the merge without it."""
        wanted = status_for(retest, self.record.link.settings.base)
        with suppress(TimeoutError):  # the forge then names what it lacks
            async with asyncio.timeout(REPORT_SECONDS):
                record = await self._current()
                while record.last_report.memory.status != wanted:
                    await asyncio.sleep(POLL_SECONDS)
                    record = await self._current()

    async def _await_runner(self, asked: Retest) -> Retest | None:
        began = self.now()
        runner_seen_at = began
        while self.now() < min(began + ASK_AGAIN_MS, runner_seen_at + NO_RUNNER_MS):
            await asyncio.sleep(POLL_SECONDS)
            retest = (await self._current()).retest_of(asked.head, asked.base)
            if retest is None or retest.outcome is not RetestOutcome.PENDING:
                return retest
            if await self.fleet.has_runner(self.record.workspace):
                runner_seen_at = self.now()
        reason = f"no runner has checked its merge within {duration((self.now() - began) / 1000)}"
        raise Unavailable("runner", reason, "Check that one of this release runs: convoy doctor")

    async def _current(self) -> PullRecord:
        return await self.fleet.current(self.record.workspace) or self.record
