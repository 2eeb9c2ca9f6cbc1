"""Judges an agent's turn: first its edits themselves, then by the hooks, and last by the check."""

import asyncio
from dataclasses import replace
from functools import partial

import msgspec

from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS
from codeconvoy.schemas.results import Asked
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.checkouts.side_work import find_side_work
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks
from codeconvoy.workers.coding.rounds.commit_message import split_off_commit
from codeconvoy.workers.coding.rounds.judgement import (
    failed_check,
    judge_edits,
    unapplied_work,
    undoes_others,
)
from codeconvoy.workers.coding.rounds.others_work import Reconciled
from codeconvoy.workers.coding.rounds.round_state import READ_SECONDS, RoundState
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.first_message import (
    paragraphs,
)
from codeconvoy.workers.relocation import current_relocation
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.tasks.run_while import retry_while_unavailable


class TurnJudge:
    """Decides after each turn of a round whether the agent is done."""

    def __init__(self, state: RoundState, hooks: AgentHooks | None) -> None:
        self._state = state
        self._run = state.run
        self._task = state.run.task
        self._checkout = state.run.checkout
        self._hooks = hooks

    async def judge(self, ended: Ended) -> Reconciled | Asked | Objection:
        """Return the edits that can be proposed, a question for the user, or what the agent must correct."""
        if ended.progress.question:
            return self._judge_question(ended.progress)
        self._state.check.commands.log.turn += 1
        collected = await self._checkout.collect()
        if collected.edits:  # else a commit message is part of an answer
            ended = self._take_commit_message(ended)
        self._state.weakening.end_turn(ended.progress)
        reconcile = partial(self._state.others.reconcile, collected)
        reconciled = await retry_while_unavailable(reconcile, READ_SECONDS, "reading the workspace's changes")
        objection = await self._find_fault(ended, reconciled)
        tree = self._checkout.tree
        # Before the check, which lacks the ignored files and may fail for that.
        objection = await self._add_unseen_files(objection, reconciled.collected)
        if objection is None and self._hooks is not None:
            reconciled, objection = await self._apply_hooks(self._hooks, reconciled)
        if objection is None:
            objection = await self._run_check(tree, reconciled.collected)
        if objection is None:
            self._state.objection = ""
            return reconciled
        await self._state.others.hand_back(reconciled)
        self._state.objection = paragraphs(objection.message, reconciled.notice)
        return replace(objection, message=self._state.objection)

    def _judge_question(self, progress: Progress) -> Asked | Objection:
        question = progress.question
        if self._state.may_ask:
            return Asked(question=question, delivered=self._run.inbox.delivered, preamble=progress.preamble)
        return Objection(f"it keeps asking: {question[:MAX_QUOTE_CHARS]}", messages.NO_MORE_QUESTIONS)

    def _take_commit_message(self, ended: Ended) -> Ended:
        """Keep the commit message of a turn, and remove it from what users and reviewers get."""
        progress = ended.progress
        given, summary = split_off_commit(progress.summary)
        if not given:
            # A program without events prints its own lines after the agent's, so only the title is known.
            titles = (split_off_commit(line)[0] for line in reversed(progress.last_lines))
            given = next(filter(None, titles), "")
        if given:
            self._state.given_message = given
        _, self._run.summary = split_off_commit(self._run.summary)
        _, self._run.answer = split_off_commit(self._run.answer)
        _, answer = split_off_commit(progress.answer)
        return replace(ended, progress=msgspec.structs.replace(progress, summary=summary, answer=answer))

    async def _find_fault(self, ended: Ended, reconciled: Reconciled) -> Objection | None:
        collected = reconciled.collected
        side_work = await find_side_work(self._checkout, collected.edits)  # also reads the commits' messages
        if reconciled.questions:
            return undoes_others(reconciled.questions)
        if reconciled.restored and not collected.edits:  # all of its work was to undo that of others
            return undoes_others(reconciled.restored)
        if side_work:
            return unapplied_work(side_work)
        return await asyncio.to_thread(
            judge_edits, self._task, self._state.work, ended, self._checkout, collected
        )

    async def _add_unseen_files(self, objection: Objection | None, collected: Collected) -> Objection | None:
        """Add the notice of ignored and uncommitted files to an objection, or give it a turn of its own."""
        if not (objection or collected.edits):  # it has only answered, or found nothing to do
            return None
        if self._state.script and not self._run.has_started:  # a tool's caches are no reason to pay an agent
            return objection
        notice = await asyncio.to_thread(self._state.unseen.take_notice, collected)
        if not notice or self._run.program.starts_over:
            return objection
        if objection is None:
            return Objection("it has left ignored or uncommitted files", notice, is_fault=False)
        return replace(objection, message=f"{objection.message}\n\n{notice}")

    async def _apply_hooks(
        self, hooks: AgentHooks, reconciled: Reconciled
    ) -> tuple[Reconciled, Objection | None]:
        collected, changed, refusal = await hooks.apply(self._checkout, reconciled.collected)
        if changed:
            again = partial(self._state.others.reconcile_again, reconciled, collected, changed)
            reconciled = await retry_while_unavailable(again, READ_SECONDS, "reading the workspace's changes")
        if refusal is None and reconciled.questions:
            return reconciled, undoes_others(reconciled.questions)
        return reconciled, refusal

    async def _run_check(self, tree: SnapshotTree, collected: Collected) -> Objection | None:
        check = self._state.check
        failure = await check.failure(tree, collected.edits)
        if not failure:
            return None
        current_relocation().check_cache()
        # The finished turn moves as a draft.
        suspect_tools(
            "the check after a turn", failure.outcome.cause, is_unstarted=failure.outcome.may_lack_tool
        )
        objection = failed_check(failure)
        await self._state.weakening.note_failed_check(collected.edits, check.commands.setup)
        return objection
