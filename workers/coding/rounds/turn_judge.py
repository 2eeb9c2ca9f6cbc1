"""Judges an agent's turn: first its edits themselves, then by the hooks, and last by the check."""

import asyncio
import logging
import math
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import msgspec

from codeconvoy.schemas.parts.reports import AgentReport, Section
from codeconvoy.schemas.proposals import describe_unapplied
from codeconvoy.schemas.results import Asked
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.workers.agents.assessment import Assessment, split_assessment
from codeconvoy.workers.agents.last_message import LastMessage, read_last_message
from codeconvoy.workers.agents.size_limits import patch_hint
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.checkouts.side_work import find_side_work
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks
from codeconvoy.workers.coding.rounds.check_rewrites import leave_out_rewrites
from codeconvoy.workers.coding.rounds.judgement import (
    failed_check,
    judge_edits,
    unapplied_work,
    undoes_others,
)
from codeconvoy.workers.coding.rounds.late_findings import take_findings
from codeconvoy.workers.coding.rounds.others_work import Reconciled
from codeconvoy.workers.coding.rounds.output_file import attach_diffs, attach_output, attach_patches
from codeconvoy.workers.coding.rounds.report_pictures import ReportPictures
from codeconvoy.workers.coding.rounds.reporting import report_after
from codeconvoy.workers.coding.rounds.round_state import READ_SECONDS, RoundState
from codeconvoy.workers.coding.rounds.turn_ending import TurnEnding
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.machine.relocation import current_relocation
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.tasks.run_while import retry_while_unavailable, run_while

_MESSAGE_CAME = Objection("it has a new message", messages.FOLLOW_UP, is_fault=False, is_for_message=True)

logger = logging.getLogger(__name__)


def _answer_in(text: str) -> str:
    """Return the answer that comes with edits, without the sections that are kept elsewhere."""
    message = read_last_message(text)
    if not message.text(Section.ANSWER):
        return ""
    return message.without(*(section for section in Section if section is not Section.ANSWER))


class TurnJudge:
    """Decides after each turn of a round whether the agent is done."""

    def __init__(self, state: RoundState, hooks: AgentHooks | None, pictures: ReportPictures) -> None:
        self._state = state
        self._pictures = pictures
        self._run = state.run
        self._task = state.run.task
        self._checkout = state.run.checkout
        self._hooks = hooks
        self._reported: Ended | None = None
        """The last turn that the report covers. After a full disk, a turn is judged again."""
        self._assessment: Assessment | None = None
        """The assessment of that turn."""
        self._idle_words = ""
        """The message of the previous turn, if that changed nothing."""
        self._was_denied = False
        self.has_unsent_request = False
        """The last turn has ended with a question that nobody has got, so its edits are unfinished."""

    async def judge(self, ended: Ended) -> Reconciled | Asked | Objection:
        """Return the edits that can be proposed, a question for the user, or what the agent must correct."""
        try:
            await take_findings(self._state, waits=True, is_for_gate=self._state.check.is_gated)
        except asyncio.CancelledError:  # the draft needs the turn's report and commit message
            *_, request = await self._read_turn(ended)
            self.has_unsent_request = request is not None
            raise
        ended, collected, request = await self._read_turn(ended)
        if request:
            return request
        self._state.check.commands.log.turn += 1
        self._state.weakening.end_turn(ended.progress)
        reconcile = partial(self._state.others.reconcile, collected)
        reconciled = await retry_while_unavailable(reconcile, READ_SECONDS, "reading the workspace's changes")
        objection = await self._find_fault(ended, reconciled)
        if blocked := self._find_plain_blocker(ended.progress, objection):
            return blocked
        tree = self._checkout.tree
        # Before the check, which lacks the ignored files and may fail for that.
        objection = await self._add_unseen_files(objection, reconciled.collected)
        if objection is None and self._hooks is not None:
            reconciled, objection = await self._apply_hooks(self._hooks, reconciled)
        attached = ""
        if objection is None and not self._task.terms.together:  # a part need not pass without its siblings
            objection, attached = await self._run_check(tree, reconciled.collected)
        if objection is None:
            self._state.objection = ""
            return reconciled
        self._log_objection(objection, reconciled)
        await self._state.others.hand_back(reconciled)
        notice = reconciled.notice
        # The stored objection names no attached file, which a later round's sandbox lacks.
        self._state.objection = paragraphs("" if objection.is_conflict else objection.message, notice.stored)
        diffs = await attach_diffs(self._run.sandbox, notice.diffs)
        return replace(objection, message=paragraphs(objection.message, attached, notice.stored, diffs))

    async def _read_turn(self, turn: Ended) -> tuple[Ended, Collected, Asked | Objection | None]:
        """Keep a turn's report and commit message. Return the rest of it, its edits, and its request."""
        assessment, ended = self._take_assessment(turn)
        await self._pictures.take((ended.progress.answer, *ended.progress.last_texts))
        await leave_out_rewrites(self._state, ended.progress, assessment)
        collected = await self._checkout.collect()
        said = ended.progress.last_messages
        if self._run.has_started and turn is not self._reported:
            self._update_report(said, assessment, has_edits=bool(collected.edits))
            self._reported = turn
        if collected.edits:  # else a commit message is part of an answer
            ended = self._take_commit_message(ended, said)
        ending = TurnEnding(said, bool(collected.edits), self._assessment)
        return ended, collected, self._find_request(ending)

    def _log_objection(self, objection: Objection, reconciled: Reconciled) -> None:
        """Log only codes, numbers and paths, since an objection's words may quote a file."""
        line = f"task={self._task.task_id} round={self._task.round}: the edits go back to the agent"
        line += f" before they are proposed (reason: {objection.turn_cause.reason}); the agent began"
        line += (
            f" on change {self._state.others.began}, and its files are at change {self._checkout.snapshot}"
        )
        for undoing in reconciled.questions:
            changes = [after.change for _, after in undoing.changes]
            line += f"; its {undoing.path} would undo the changes {changes}"
        logger.debug("%r", line)

    def _take_assessment(self, ended: Ended) -> tuple[Assessment | None, Ended]:
        """Return the last assessment in the messages of a turn, and remove all from what users get."""
        progress = ended.progress
        written = (*progress.endings, progress.summary, progress.output)
        assessments, (*endings, summary, output) = zip(*map(split_assessment, written), strict=True)
        _, answer = split_assessment(progress.answer)
        _, self._run.summary = split_assessment(self._run.summary)
        _, self._run.answer = split_assessment(self._run.answer)
        progress = msgspec.structs.replace(
            progress, endings=tuple(endings), summary=summary, output=output, answer=answer
        )
        return next(filter(None, reversed(assessments)), None), replace(ended, progress=progress)

    def _update_report(
        self, said: Sequence[LastMessage], given: Assessment | None, *, has_edits: bool
    ) -> None:
        self._assessment = given
        earlier = self._state.report
        has_events = self._run.program.preset.events is not None  # other output may be a mere log
        is_addition = has_events and bool(earlier and (earlier.did or earlier.caveats))
        report = report_after(earlier, TurnEnding(said, has_edits, self._assessment, is_addition))
        if unanswered := self._run.unanswered:
            report = (report or AgentReport()).followed_by(AgentReport(caveats=unanswered))
        self._state.report = report

    def _find_request(self, ending: TurnEnding) -> Asked | Objection | None:
        if ending.request is None:
            return None
        question, preamble = ending.describe_request()
        is_blocker = ending.request is Section.BLOCKED
        if is_blocker or self._state.may_ask:
            return self._ask(question, preamble, is_blocker=is_blocker)
        return Objection(f"it keeps asking: {question[:MAX_QUOTE_CHARS]}", messages.NO_MORE_QUESTIONS)

    def _find_plain_blocker(self, progress: Progress, objection: Objection | None) -> Asked | None:
        """Take an agent for blocked if it only talks, although it was reminded of its task and of the form.

        A campaign has its own rule for tasks that give up, and refused tools have their own remedy.
        """
        earlier = self._idle_words
        self._was_denied = self._was_denied or bool(progress.denied)
        self._idle_words = ""
        if objection is None or not objection.is_idle or self._was_denied or self._task.terms.quota:
            return None
        self._idle_words = progress.last_texts[-1].strip()
        if not earlier:
            return None
        words = paragraphs(*dict.fromkeys((earlier, self._idle_words)))
        for caveat in describe_unapplied(self._state.unseen.unapplied):
            words = paragraphs(words, f"{caveat} {patch_hint(self._task.task_id)}")
        return self._ask(f"It changed nothing, and said: {words}", "", is_blocker=True)

    def _ask(self, text: str, preamble: str, *, is_blocker: bool) -> Asked:
        return Asked(
            question=text,
            delivered=self._run.inbox.delivered,
            preamble=preamble,
            is_blocker=is_blocker,
            failed_turns=self._state.failed_turns,
            report=self._state.report_with_memory(),
        )

    def _take_commit_message(self, ended: Ended, said: Sequence[LastMessage]) -> Ended:
        """Keep the commit message of a turn, and remove it from what users and reviewers get."""
        progress = ended.progress
        for given in filter(None, (message.last(Section.COMMIT) for message in said)):
            # A program without events prints its own lines after the agent's, so only the title is known.
            self._state.given_message = given.partition("\n")[0] if progress.output else given
        self._run.summary = read_last_message(self._run.summary).without(Section.COMMIT)
        self._run.answer = _answer_in(self._run.answer)
        summary = read_last_message(progress.summary).without(Section.COMMIT)
        answer = _answer_in(progress.answer)
        return replace(ended, progress=msgspec.structs.replace(progress, summary=summary, answer=answer))

    async def _find_fault(self, ended: Ended, reconciled: Reconciled) -> Objection | None:
        collected = reconciled.collected
        side_work = await find_side_work(self._checkout, collected.edits)  # also reads the commits' messages
        if reconciled.questions:
            return undoes_others(reconciled.questions)
        if side_work := self._state.unseen.take_reminder(side_work, collected):
            return unapplied_work(side_work, await attach_patches(self._run.sandbox, side_work))
        objection = await asyncio.to_thread(
            judge_edits, self._task, self._state.work, ended, self._checkout, collected
        )
        needs_no_edit = self._state.only_checks_rules and not ended.progress.denied
        return None if objection and objection.lacks_work and needs_no_edit else objection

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
        # The notice is given only once, so a draft has to store it.
        return replace(objection, message=paragraphs(objection.message, notice), is_conflict=False)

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

    async def _run_check(self, tree: SnapshotTree, collected: Collected) -> tuple[Objection | None, str]:
        """Return the check's objection, and a sentence that names the file with its whole output."""
        check = self._state.check
        log_start = len(check.commands.log.content())
        inbox = self._run.inbox

        async def is_wanted() -> bool:
            await inbox.refresh()
            return not inbox.unread

        failure = await run_while(is_wanted, check.failure(tree, collected.edits), math.inf)
        if inbox.unread and not failure:
            return _MESSAGE_CAME, ""
        if not failure:
            return None, ""
        current_relocation().check_cache()
        # The finished turn moves as a draft.
        suspect_tools(
            "the check after a turn", failure.outcome.cause, is_unstarted=failure.outcome.may_lack_tool
        )
        objection = failed_check(failure)
        await self._state.weakening.note_failed_check(collected.edits, check.commands.setup)
        if not failure.overdue:
            self._state.failed_turns += 1
        printed = failure.outcome.excerpt.strip() or failure.outcome.output
        if printed in objection.message:
            return objection, ""
        # The log has nothing new if the same edits have failed before.
        logged = check.commands.log.content()[log_start:].decode(errors="replace")
        return objection, await attach_output(self._run.sandbox, max(logged, printed, key=len))
