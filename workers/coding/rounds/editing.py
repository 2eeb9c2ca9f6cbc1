"""Runs a coding agent's round of edits: continues its draft, judges its edits, and proposes them.

The steps of a round, which share a `RoundState`:

1. `RoundOpening` restores the draft, if there is one, and writes the agent's first message.
2. `CheckoutUpdates` offers the agent the changes of others while it works, and merges them if it asks.
3. `TurnJudge` accepts the edits after each turn, or sends the agent back with an objection.
4. `RoundProposer` turns the accepted edits into a proposal.

A job's script takes the place of the first turn. Its run is stored with the draft, so no round repeats it.

The edits are stored as a draft while they change and, however the round ends, before the checkout is removed.
"""

import asyncio
import logging
import math
import time
from dataclasses import replace
from functools import partial

import msgspec

from codeconvoy.schemas.errors import AgentError, OverBudget, Refused, TooLarge, Unavailable
from codeconvoy.schemas.proposals import (
    SCRIPT_AUTHOR,
    AgentSession,
    LeftOut,
    Proposed,
    ScriptRun,
    StoredResult,
)
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.agents.contract import Edits
from codeconvoy.workers.agents.last_message import NOTHING_TO_DO
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck, JobChecks
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks
from codeconvoy.workers.coding.rounds.agent_setup import AgentRuns, Tools
from codeconvoy.workers.coding.rounds.cache_trust import LoggedCacheTrust
from codeconvoy.workers.coding.rounds.checkout_updates import CheckoutUpdates
from codeconvoy.workers.coding.rounds.checkpoints import Checkpoints
from codeconvoy.workers.coding.rounds.drafts import (
    CANCELLED_SECONDS,
    choose_base,
    collect_unfinished,
    load_draft,
    storing_draft,
)
from codeconvoy.workers.coding.rounds.finished_turns import (
    awaits_judgement,
    is_of_round,
    may_land_as_merged,
    may_need_repair,
)
from codeconvoy.workers.coding.rounds.judgement import outside_of
from codeconvoy.workers.coding.rounds.late_findings import take_findings
from codeconvoy.workers.coding.rounds.others_work import OthersWork, Reconciled, change_title
from codeconvoy.workers.coding.rounds.report_pictures import ReportPictures
from codeconvoy.workers.coding.rounds.reporting import open_points
from codeconvoy.workers.coding.rounds.round_opening import RoundOpening
from codeconvoy.workers.coding.rounds.round_proposer import RoundProposer
from codeconvoy.workers.coding.rounds.round_state import READ_SECONDS, RoundState
from codeconvoy.workers.coding.rounds.script import run_script, script_error
from codeconvoy.workers.coding.rounds.turn_judge import TurnJudge
from codeconvoy.workers.coding.turns.activities import Activity
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.hand_edits import EDITED_BY_HAND, edited_by_hand_message
from codeconvoy.workers.coding.wording.message_form import ONLY_CHANGES, WHOLE_REPORT, open_points_message
from codeconvoy.workers.coding.wording.messages import stacked_message, still_red_message
from codeconvoy.workers.coding.wording.script_message import AFTER_SCRIPT, unchanged_summary
from codeconvoy.workers.coding.wording.undo_notice import UndoNotice
from codeconvoy.workers.meetings.other_side import list_meetings
from codeconvoy.workers.merge.lines.markers import has_conflict, original_of
from codeconvoy.workers.tasks.agent_work.concurrent_work import read_earlier_start
from codeconvoy.workers.tasks.agent_work.proposals import proposal_of
from codeconvoy.workers.tasks.redact_results import clean_text, redact_payload
from codeconvoy.workers.tasks.run_while import retry_while_unavailable

CHECK_SHARE = 6
"""The time limit for a run of the check is the task's time limit divided by this number."""
MAX_OBJECTION_CHARS = 150_000
"""The maximum length of a draft's message to the next round. A whole notice has to fit."""

logger = logging.getLogger(__name__)


async def edit(work: EditWork, runs: AgentRuns) -> Proposed:
    """Do one round of a task. A program that can't resolve conflicts, such as a formatter, starts over."""
    task = runs.task
    ends = asyncio.get_running_loop().time() + task.deadline_seconds
    base, draft = await choose_base(runs.tools, task, await load_draft(runs.tools, task, work.tests))
    if base is not None:
        runs.stack_on(base)
    tools = runs.tools
    async with runs.open(draft) as run:
        check = await _check_for(runs, run, ends)
        hooks = runs.hooks(lambda path: not outside_of(task, work, [path]))
        began = None if draft else await read_earlier_start(tools.records, task)
        first = EditRound(tools, run, work, check, began, hooks=hooks)
        try:
            return await first.complete_and_store(draft, ends)
        except AgentError as error:
            if not (error.retryable and await _should_start_over(run)):
                raise
            logger.info("task %s starts over without its draft: %s", task.task_id, error.reason)
    async with runs.open() as run:
        check = await _check_for(runs, run, ends)
        again = EditRound(tools, run, work, check, first.others.began, stores_failure=False, hooks=hooks)
        again.began_at = first.began_at
        return await again.complete_and_store(None, ends)


async def _check_for(runs: AgentRuns, run: AgentRun, ends: float) -> AgentCheck:
    tools = runs.tools
    task = runs.task
    view = await tools.workspaces.view(task.workspace)
    gate = view.base.gate if view else None
    check = view.base.check if view else ""
    check_report = gate.check_report if gate else ""
    commands = runs.commands.with_setup(check=check, check_report=check_report)
    briefing = run.briefing
    if briefing.borrowed_check is not None:
        commands = commands.with_setup(check=briefing.borrowed_check.check, **briefing.borrowed_check.setup)
    job = tools.job_checks.setdefault(task.job_id, JobChecks())
    job.learn(briefing.durations, max(briefing.scratch_seconds, view.gate.usual_seconds if view else 0.0))
    # A campaign's briefing leaves out its other tasks, which are many.
    agents = math.inf if task.terms.quota else 1 + len(briefing.other_goals) + briefing.more_goals
    is_in_doubt = view is not None and (view.gate.distrusts_caches or view.gate.is_warm_at(view.changes))
    return AgentCheck(
        # Without a gate, no later run could send back a change that only breaks a fresh clone.
        replace(commands, is_fresh=task.fresh_check and not task.terms.is_gated),
        task.deadline_seconds / CHECK_SHARE,
        runs.warnings.append,
        is_gated=task.terms.is_gated and gate is not None,
        job=job,
        agents=agents,
        caches=LoggedCacheTrust(tools.writer, task),
        may_be_slow=task.terms.may_be_slow,
        show=run.reporter.show_check,
        round_ends=ends,
        is_head_in_doubt=task.terms.is_gated and is_in_doubt,
    )


async def _should_start_over(run: AgentRun) -> bool:
    if run.program.preset.resume or run.calls.failure is not None or not run.conflicts:
        return False
    edits = (await run.checkout.collect()).edits
    return any(has_conflict(edit.content or b"") or original_of(edit.path) for edit in edits)


class EditRound:
    def __init__(
        self,
        tools: Tools,
        run: AgentRun,
        work: EditWork,
        check: AgentCheck,
        began: int | None = None,
        stores_failure: bool = True,
        hooks: AgentHooks | None = None,
    ) -> None:
        """Set up a round.

        Args:
            began: if the agent starts over, the snapshot that its discarded work began with.
            stores_failure: the edits replace the stored draft even if the round fails.
            hooks: format and judge the edits before the check does.
        """
        self.tools = tools
        self.run = run
        self.task = run.task
        self.checkout = run.checkout
        self.others = OthersWork(tools.checkouts, run.task, run.checkout)
        if began is not None:
            self.others.start_over(began)
        self._state = RoundState(run, work, check, self.others)
        self._opening = RoundOpening(tools, self._state)
        self._updates = CheckoutUpdates(tools, self._state)
        self._judge = TurnJudge(self._state, hooks, ReportPictures(self.tools, self._state))
        self._proposer = RoundProposer(tools, self._state)
        self._stores_failure = stores_failure
        self._proposed: Proposed | None = None
        self._is_unjudged = False
        self._collected_session: AgentSession | None = None
        self.began_at = time.time_ns() // 1_000_000

    async def complete_and_store(self, draft: StoredResult | None, ends: float) -> Proposed:
        """Complete the round and store its draft. `ends` is the task's deadline on the loop's clock."""
        if draft is not None:  # the former worker's clock may be ahead
            self.began_at = max(self.began_at, draft.began_at + 1)
        if self._stores_failure:
            checkpoints = Checkpoints(
                self.task, self.tools.writer.store_parts, is_periodic=self._is_resumable
            )
            self.run.reporter.checkpoint = partial(checkpoints.store_if_due, self.collect_draft)
        async with storing_draft(self._store_draft, self.task.task_id, ends):
            try:
                return await self.complete(draft)
            except AgentError as error:
                error.failed_turns = self._state.failed_turns
                raise
            except asyncio.CancelledError:
                # A slow git must not use up the time in which the draft has to be stored.
                self.checkout.commits.timeout_seconds = CANCELLED_SECONDS / 3
                raise

    def _is_resumable(self) -> bool:
        # Before the first turn, a checkpoint would only hide that the stored draft is finished.
        return self.run.has_started and not self.run.program.starts_over

    async def complete(self, draft: StoredResult | None) -> Proposed:
        """Run the agent until its edits can be proposed.

        Raises:
            AgentError: the agent could not do the task.
        """
        script = draft.script if draft else await self._run_script()
        self._state.script = script
        description = await self._opening.describe_task()
        if draft is not None:
            message = await self._opening.resume(draft)
        elif script is not None:
            message = paragraphs(description, AFTER_SCRIPT)
        else:
            message = await self._opening.start(description)
        if self.run.memory:
            await asyncio.to_thread(self.run.memory.restore, self._state.report)
        was_sent_back = draft is not None and bool(self.task.feedback) and not self.task.was_overtaken
        is_finished = draft and (awaits_judgement(draft, self.task) or may_land_as_merged(draft, self.task))
        if is_finished:  # the verdict may show that the head is no longer red
            await take_findings(self._state, waits=True)
        red_head = await self._updates.red_head_message(message)
        base = self.tools.queued_base
        unchecked = [change_title(change) for change in base.landed if not change.parts] if base else []
        message = paragraphs(message, stacked_message(unchecked), red_head)
        must_read_red = draft and red_head and await may_need_repair(self.tools, draft, self.task)
        has_met = self._proposer.confirms_merges and any(met.needs_agent for met in self._state.met)
        if draft is not None and draft.edited_by:
            outcome = await self._continue_hand_edits(description, message)
        elif draft is not None and is_finished and not must_read_red:
            go_on = self._fit_together if has_met else self._continue_finished_turn
            outcome = await go_on(draft, description, message)
        elif script and self.task.script and not (script.needs_agent or was_sent_back):
            outcome = await self._continue_script(script, description, message)
        else:
            outcome = await self._run_agent(description, message)
        if isinstance(outcome, Asked):  # the edits are unfinished, so they are stored only as a draft
            nothing = Edits((), "", self.run.usage)
            snapshot = base.head.changes if base else self.checkout.snapshot
            return proposal_of(self.task, nothing, outcome, self.tools.agent_id, snapshot)
        # If this failed, the agent's finished work would be done and paid for again.
        self._proposed = await retry_while_unavailable(
            partial(self._proposer.propose, outcome),
            READ_SECONDS,
            f"proposing the work of task {self.task.task_id}",
        )
        return self._proposed

    async def _run_agent(self, description: str, message: str) -> Reconciled | Asked:
        message = paragraphs(message, self._opening.ask_for_revision())
        self.others.merged_after = None
        self._state.met = []
        self.others.learn(self._opening.sent_back_with)
        self.run.sync.install()
        outcome: Reconciled | Asked = await self.run.complete(
            description, self._judge_turn, self._with_report_reminder(message), self._updates.follow_workspace
        )
        return outcome

    async def _judge_turn(self, ended: Ended) -> Reconciled | Asked | Objection:
        self._is_unjudged = False
        self._state.agent_ended_at = time.time_ns() // 1_000_000
        try:
            verdict = await self._judge.judge(ended)
        except (Exception, asyncio.CancelledError) as error:  # the task may wait, move or be retried
            self._is_unjudged = not (isinstance(error, AgentError) or self._judge.has_unsent_request)
            if self._is_unjudged:  # this turn has answered it, and a retry would take it for new work
                self._state.objection = ""
            raise
        if isinstance(verdict, Objection):
            return replace(verdict, message=self._with_report_reminder(verdict.message))
        return verdict

    def _with_report_reminder(self, message: str) -> str:
        state = self._state
        form = ""
        if state.report and state.report.did:
            has_new_request = any(unread.is_follow_up for unread in self.run.inbox.unread)
            if self.run.conversation.session_id and not has_new_request:  # it still has its report
                return paragraphs(message, ONLY_CHANGES)
            form = WHOLE_REPORT
        # A script may search its message for words, and would find its own output there.
        points = open_points(state.report, with_notes=self.run.program.preset.calls_model)
        return paragraphs(message, form, open_points_message(points))

    async def _judge_draft(self) -> Reconciled | Asked | Objection | None:
        """Judge the checkout without a turn. Return None if the agent has to run anyway."""
        if self.run.inbox.unread or self.run.conflicts:
            return None
        return await self._judge.judge(Ended(Progress(has_ended=True)))

    async def _fit_together(self, draft: StoredResult, description: str, message: str) -> Reconciled | Asked:
        """Have the agent read the shared functions. If that can't be paid, its finished work lands unread."""
        met = self._state.met
        merged = (await self.checkout.collect()).edits
        try:
            return await self._run_agent(description, message)
        except OverBudget:
            if (await self.checkout.collect()).edits != merged:
                raise
            unread = list_meetings(met, self.task.task_id)
            self._state.meetings += tuple(msgspec.structs.replace(one, is_unpaid=True) for one in unread)
            self.run.has_started = False  # no turn has ended, so there is none to report on
            verdict = await self._judge_finished_turn(draft)
            if not isinstance(verdict, Reconciled):
                raise
            return verdict

    async def _judge_finished_turn(self, draft: StoredResult) -> Reconciled | Asked | Objection | None:
        proposed = draft.proposal.payload
        if isinstance(proposed, Proposed) and isinstance(proposed.result, Worked):
            self.run.summary = proposed.result.reply  # the reviewers have yet to read it
            self.others.merged_after = proposed.snapshot
            if is_of_round(draft, self.task) or self.task.was_overtaken:  # else the task had ended meanwhile
                self._state.agent_ended_at = proposed.result.agent_ended_at
        return await self._judge_draft()

    async def _continue_finished_turn(
        self, draft: StoredResult, description: str, message: str
    ) -> Reconciled | Asked:
        verdict = await self._judge_finished_turn(draft)
        if isinstance(verdict, Reconciled):
            return verdict
        if isinstance(verdict, Objection):
            self.run.next_cause = verdict.turn_cause
            message = paragraphs(verdict.message, draft.objection, self._opening.news)
        return await self._run_agent(description, message)

    async def _run_script(self) -> ScriptRun | None:
        if not self.task.script:
            return None
        return await run_script(self.task.script, self.run, self._state.check.commands, self.tools.redact)

    async def _continue_script(self, script: ScriptRun, description: str, message: str) -> Reconciled | Asked:
        """Accept the edits of a script. The agent runs only if something is left to do."""
        inbox = self.run.inbox
        if not script.files and all(unread.is_rule for unread in inbox.unread):  # no edit can break a rule
            inbox.take()
            inbox.delivered = inbox.taken
        if not (inbox.unread or self.run.conflicts):
            verdict = await self._judge.judge(Ended(Progress(has_ended=True, summary=NOTHING_TO_DO)))
            if isinstance(verdict, Reconciled):
                if still_red := await self._describe_remaining_failure(verdict.collected):
                    return await self._run_agent(description, paragraphs(message, still_red))
                if not verdict.collected.edits:
                    self.run.summary = unchanged_summary(script)
                self._state.author = SCRIPT_AUTHOR
                return verdict
            if isinstance(verdict, Objection):
                if verdict.is_final:
                    remedy = "Change the script so that it does not edit these files"
                    raise script_error(f"is refused: {verdict.reason}", remedy)
                message = paragraphs(message, verdict.message)
        return await self._run_agent(description, message)

    async def _describe_remaining_failure(self, collected: Collected) -> str:
        """Return a message if a script has left a red check red. No later step objects to that."""
        if self.run.briefing.began_green or self.task.terms.quota:  # a campaign's finder hands out the rest
            return ""
        await self.run.reporter.show(Activity(step="checking the script's edits"))
        if (failure := await self._state.check.any_failure(self.checkout.tree, collected.edits)) is None:
            return ""
        return still_red_message(failure.command, failure.outcome)

    async def _continue_hand_edits(self, description: str, message: str) -> Reconciled | Asked:
        """Accept a draft that a person has edited. The agent runs only if something is left to do."""
        verdict = await self._judge_draft()
        if isinstance(verdict, Reconciled):
            # The gate, a reviewer or a merge may bring back the agent, which has not seen these edits.
            self._state.objection = EDITED_BY_HAND
            return verdict
        if isinstance(verdict, Objection):
            message = paragraphs(verdict.message, self._opening.news)
        return await self._run_agent(description, edited_by_hand_message(message))

    async def _reconcile_draft(self, collected: Collected) -> Reconciled:
        try:
            return await self.others.reconcile(collected)
        except Unavailable:
            raise
        except Exception:
            # The draft records where its work began, so the next round makes the same comparison.
            logger.exception("the draft of task %s is stored as its agent left it", self.task.task_id)
            return Reconciled(collected, (), (), (), UndoNotice())

    async def collect_draft(self, *, is_last: bool = False) -> StoredResult:
        # The conversation comes first: it must not report an edit that the files lack.
        session = await asyncio.to_thread(self.run.conversation.read, self.others.known)
        proposed = self._proposed
        left_out: tuple[LeftOut, ...] = ()
        objection = self._state.objection
        if proposed is None:
            is_thorough = is_last or session is None or session != self._collected_session  # else it is idle
            collected, left_out = await collect_unfinished(self.checkout, is_thorough=is_thorough)
            self._collected_session = session
            left_out = self._state.unseen.select_missing(left_out, collected)
            reconciled = await self._reconcile_draft(collected)
            proposed = await self._proposer.propose(reconciled)
            if reconciled.questions:
                objection = paragraphs(objection, reconciled.notice.stored)
        newer = {file.path for file in left_out}
        unapplied = [file for file in self._state.unseen.unapplied if file.path not in newer]
        writer = self.tools.writer
        redact = self.tools.redact
        script = self._state.script
        if script and self.run.has_started:
            script = msgspec.structs.replace(script, needs_agent=True)
        return StoredResult(
            proposal=writer.record(self.task, redact_payload(proposed, redact)),
            is_draft=True,
            session=session,
            objection=clean_text(objection, redact, MAX_OBJECTION_CHARS),
            left_out=(*left_out, *unapplied, *self._state.unseen.ignored),
            named_files=self._state.unseen.named,
            is_unjudged=self._is_unjudged,
            is_uncorrected=self.run.is_uncorrected,
            users_message=self._state.users_message,
            script=script,
            began_at=self.began_at,
        )

    async def _store_draft(self) -> None:
        if self._proposed is None and not (self.run.has_started and self._stores_failure):
            return  # the earlier draft stays
        await take_findings(self._state, waits=False)
        draft = await self.collect_draft(is_last=True)
        writer = self.tools.writer
        try:
            await writer.store_draft(draft)
        except TooLarge, Refused:
            if draft.session is None:
                raise
            await writer.store_draft(msgspec.structs.replace(draft, session=None))
