"""Tracks the evidence of weakened tests that files don't show: a failed check, and the agent's reason."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.schemas.proposals import Proposed
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.weakening import judge_edits_of, justification_in, reason_in, with_findings
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.snapshots.update import FileChange
from codeconvoy.workers.weakening.judge import Judgement


@dataclass(slots=True)
class WeakeningNotes:
    """Remembers during a round whether the check has failed, and why the agent says it has weakened tests."""

    run: AgentRun
    has_failed_check: bool = False
    early_test_edits: tuple[str, ...] = ()
    """See `Proposed.early_test_edits`."""
    reason: str = ""
    is_explained: bool = False
    """The reason is about the findings, so a later message on another subject does not replace it."""

    def continue_draft(self, draft: Proposed) -> None:
        self.has_failed_check = draft.terms.has_failed_check
        self.reason = draft.reason
        self.early_test_edits = draft.early_test_edits
        is_asked_now = self.run.task.terms.was_questioned and not draft.terms.was_questioned
        self.is_explained = bool(draft.weakened and draft.reason) and not is_asked_now

    def end_turn(self, progress: Progress) -> None:
        """Remember the agent's reason for weakening tests, from the last messages of a turn.

        If a program that prints no JSON events was asked for a reason, its last line of output counts.
        """
        is_reply = self.run.task.terms.was_questioned and self.run.program.preset.events is None
        message = progress.summary or progress.answer or (progress.step if is_reply else "")
        if not justification_in(message):
            message = next(filter(justification_in, reversed(progress.last_texts)), message)
        is_marked = bool(justification_in(message))
        if is_marked or not self.is_explained:
            self.reason = reason_in(message) or self.reason
            self.is_explained = is_marked

    async def note_failed_check(self, edits: Sequence[FileChange], setup: CheckSetup) -> None:
        """Record that the check has failed.

        At its first failure, also remember the agent's edits of tests and of the check up to then.
        """
        if not self._follows_failure:
            self.early_test_edits = (await self._judge(edits, setup)).digests
        self.has_failed_check = True

    async def add_to(self, proposed: Proposed, edits: Sequence[FileChange], setup: CheckSetup) -> Proposed:
        """Return `proposed` with the tests and checks that its `edits` weaken, and the agent's reason."""
        judgement = await self._judge(edits, setup)
        proposed = with_findings(proposed, judgement, self.reason)
        if not self._follows_failure:
            return proposed
        terms = replace(proposed.terms, has_failed_check=True)
        early = tuple(
            path for digest, path in judgement.check_edits.items() if digest in self.early_test_edits
        )
        return replace(proposed, terms=terms, early_test_edits=self.early_test_edits, early_check_edits=early)

    @property
    def _follows_failure(self) -> bool:
        return self.has_failed_check or self.run.task.terms.has_failed_check

    async def _judge(self, edits: Sequence[FileChange], setup: CheckSetup) -> Judgement:
        return await asyncio.to_thread(judge_edits_of, self.run.checkout.tree, edits, setup, self.run.task)
