"""Runs a coding agent's round of edits: continues its draft, judges its edits, and proposes them.

Its edits are stored as a draft every few minutes and, however it ends, before the checkout is removed.
"""

import asyncio
import logging
import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial

import msgspec

from codeconvoy.schemas.errors import AgentError, Refused, TooLarge, Unavailable
from codeconvoy.schemas.events import Consistency
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS
from codeconvoy.schemas.job_spec import OnMove
from codeconvoy.schemas.merge_rules import MAX_CONFIRMATIONS
from codeconvoy.schemas.messages import MAX_QUESTIONS
from codeconvoy.schemas.named_checks import shell_line
from codeconvoy.schemas.proposals import IN_GIT, LeftOut, Proposed, StoredResult
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.agents.contract import Edits
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck, JobChecks
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks
from codeconvoy.workers.coding.rounds.agent_setup import AgentRuns, Tools
from codeconvoy.workers.coding.rounds.cache_trust import LoggedCacheTrust
from codeconvoy.workers.coding.rounds.checkpoints import Checkpoints
from codeconvoy.workers.coding.rounds.commit_message import commit_message, split_off_commit
from codeconvoy.workers.coding.rounds.drafts import (
    CANCELLED_SECONDS,
    collect_unfinished,
    load_draft,
    storing_draft,
)
from codeconvoy.workers.coding.rounds.judgement import (
    failed_check,
    judge_edits,
    outside_of,
    unapplied_work,
    undoes_others,
)
from codeconvoy.workers.coding.rounds.others_work import OthersWork, Reconciled, change_title
from codeconvoy.workers.coding.rounds.unseen_files import UnseenFiles
from codeconvoy.workers.coding.rounds.weakening_notes import WeakeningNotes
from codeconvoy.workers.coding.turns.agent_run import AgentRun, Objection
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.example_message import example_message
from codeconvoy.workers.coding.wording.first_message import (
    OTHER_GOALS_FILE,
    first_message,
    other_goals_note,
    paragraphs,
    standing_rules,
)
from codeconvoy.workers.coding.wording.hand_edits import EDITED_BY_HAND, edited_by_hand_message
from codeconvoy.workers.coding.wording.other_changes import OtherChange, OtherChanges
from codeconvoy.workers.isolation.checkouts.checkouts import has_landed
from codeconvoy.workers.isolation.checkouts.collecting import Collected
from codeconvoy.workers.isolation.checkouts.side_work import find_side_work
from codeconvoy.workers.isolation.snapshots.update import FileChange
from codeconvoy.workers.merge.markers import has_conflict, original_of
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.task_records import task_ids
from codeconvoy.workers.tasks.agents.concurrent_work import read_earlier_start
from codeconvoy.workers.tasks.agents.proposals import edit_of, proposal_of
from codeconvoy.workers.tasks.checks.finder.examples import read_example
from codeconvoy.workers.tasks.redact_results import clean_text, redact_payload
from codeconvoy.workers.tasks.run_while import retry_while_unavailable

CHECK_SHARE = 6
"""A run of the check may take the task's time divided by this."""
MAX_OBJECTION_CHARS = 150_000
"""The length of the stored message to the next round, which holds a whole notice."""
READ_SECONDS = (0.5, 10.0)
"""First and longest pause before the workspace is read again."""

logger = logging.getLogger(__name__)


async def edit(work: EditWork, runs: AgentRuns) -> Proposed:
    """Do one round of a task. A program that can't resolve conflicts, such as a formatter, starts over."""
    tools, task = runs.tools, runs.task
    ends = asyncio.get_running_loop().time() + task.deadline_seconds
    draft = await load_draft(tools, task, work.tests)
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
        return await again.complete_and_store(None, ends)


async def _check_for(runs: AgentRuns, run: AgentRun, ends: float) -> AgentCheck:
    tools, task = runs.tools, runs.task
    view = await tools.workspaces.view(task.workspace)
    gate = view.base.gate if view else None
    commands = runs.commands.with_setup(
        check=view.base.check if view else "", check_report=gate.check_report if gate else ""
    )
    briefing = run.briefing
    measured = JobChecks(dict(briefing.durations), briefing.scratch_seconds)
    # A campaign's briefing leaves out its other tasks, which are many.
    agents = math.inf if task.terms.quota else 1 + len(briefing.other_goals) + briefing.more_goals
    return AgentCheck(
        # Without a gate, no later run could send back a change that only breaks a fresh clone.
        replace(commands, is_fresh=task.fresh_check and not task.terms.is_gated),
        task.deadline_seconds / CHECK_SHARE,
        runs.warnings.append,
        is_gated=task.terms.is_gated and gate is not None,
        job=tools.job_checks.setdefault(task.job_id, measured),
        agents=agents,
        caches=LoggedCacheTrust(tools.writer, task),
        may_be_slow=task.terms.may_be_slow,
        show=run.show_check,
        round_ends=ends,
    )


async def _should_start_over(run: AgentRun) -> bool:
    if run.program.preset.resume or run.calls.failure is not None or not run.conflicts:
        return False
    edits = (await run.checkout.collect()).edits
    return any(has_conflict(edit.content or b"") or original_of(edit.path) for edit in edits)


class EditRound:
    """One round of an agent that edits files."""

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
        self.tools, self.run, self.task, self.checkout = tools, run, run.task, run.checkout
        self._work, self._check, self._hooks, self._stores_failure = work, check, hooks, stores_failure
        self._proposed: Proposed | None = None
        self.others = OthersWork(tools.checkouts, run.task, run.checkout)
        if began is not None:
            self.others.start_over(began)
        self._unreachable = 0
        """The last snapshot to which the running checkout could not be moved."""
        self._arrived: list[Change] = []
        self._searched: dict[str, int] = {}
        """The files that were updated without a message, with the snapshot in which a search read them."""
        self._objection = ""
        """The message about the last fault that was found in the edits."""
        self._earlier_message = ""
        """The commit message of the continued draft."""
        self._given_message = ""
        """The last commit message that the agent has ended a turn with."""
        self._knows_red_head = False
        self._weakening = WeakeningNotes(run)
        self._unseen = UnseenFiles(run.checkout)
        follow_ups = (message.text for message in reversed(self.task.messages) if message.is_follow_up)
        self._goal = next(follow_ups, self.task.goal)
        """The commit message if the agent commits nothing."""
        self._may_ask = work.questions < MAX_QUESTIONS

    async def complete_and_store(self, draft: StoredResult | None, ends: float) -> Proposed:
        """Complete the round and store its draft. `ends` is the task's deadline on the loop's clock."""
        if self._stores_failure and not self.run.program.starts_over:
            checkpoints = Checkpoints(self.task, self.tools.writer.store_parts)
            self.run.checkpoint = partial(checkpoints.store_if_due, self.collect_draft)
        async with storing_draft(self._store_draft, self.task.task_id, ends):
            try:
                return await self.complete(draft)
            except asyncio.CancelledError:
                # A slow git must not use up the time in which the draft has to be stored.
                self.checkout.commits.timeout_seconds = CANCELLED_SECONDS / 3
                raise

    async def complete(self, draft: StoredResult | None) -> Proposed:
        """Run the agent until its edits can be proposed.

        Raises:
            AgentError: the agent could not do the task.
        """
        self.run.rules, calls_model = standing_rules(self._may_ask), self.run.program.preset.calls_model
        if not calls_model:  # a script would take another goal in its message for its own
            self.run.write_to_home(OTHER_GOALS_FILE, other_goals_note(self.run.briefing))
        description = first_message(self.task, self._work, self.run.briefing, quotes_others=calls_model)
        if (example := self._work.example) is not None:
            diffs = await read_example(self.tools.checkouts.files, example)
            description = paragraphs(description, example_message(example, diffs))
        if draft is None:
            landed = messages.changes_message(await self._landed_since(self.others.began))
            message = "\n\n".join(filter(None, (description, messages.start_over_message(self.task), landed)))
        else:
            message = await self._resume(draft)
        message = "\n\n".join(filter(None, (message, await self._red_head_message())))
        verdict = None
        if draft is not None and draft.edited_by:
            if not (self.run.inbox.unread or self.run.conflicts):
                verdict = await self._judge(Ended(Progress(has_ended=True)))
            message = edited_by_hand_message(verdict.message if isinstance(verdict, Objection) else message)
        if isinstance(verdict, Reconciled):
            # The gate, a reviewer or a merge may still bring back the agent, which has not seen these edits.
            self._objection = EDITED_BY_HAND
            outcome: Reconciled | Asked = verdict
        else:
            outcome = await self.run.complete(description, self._judge, message, self._follow_workspace)
        if isinstance(outcome, Asked):  # the edits are unfinished, so they are stored only as a draft
            nothing = Edits((), "", self.run.usage)
            return proposal_of(self.task, nothing, outcome, self.tools.agent_id, self.checkout.snapshot)
        # If this failed, the agent's finished work would be done and paid for again.
        self._proposed = await retry_while_unavailable(
            partial(self._propose, outcome), READ_SECONDS, f"proposing the work of task {self.task.task_id}"
        )
        return self._proposed

    async def _judge(self, ended: Ended) -> Reconciled | Asked | Objection:
        if question := ended.progress.question:
            if self._may_ask:
                return Asked(
                    question=question, delivered=self.run.inbox.delivered, preamble=ended.progress.preamble
                )
            return Objection(f"it keeps asking: {question[:MAX_QUOTE_CHARS]}", messages.NO_MORE_QUESTIONS)
        self._check.commands.log.turn += 1
        collected = await self.checkout.collect()
        if collected.edits:  # else a commit message is part of an answer
            ended = self._take_commit_message(ended)
        self._weakening.end_turn(ended.progress)
        reconcile = partial(self.others.reconcile, collected)
        reconciled = await retry_while_unavailable(reconcile, READ_SECONDS, "reading the workspace's changes")
        objection, tree = await self._find_fault(ended, reconciled), self.checkout.tree
        # Before the check, which lacks the ignored files and may fail for that.
        objection = await self._add_unseen_files(objection, reconciled.collected)
        if objection is None and self._hooks is not None:
            reconciled, objection = await self._apply_hooks(self._hooks, reconciled)
        if objection is None and (failure := await self._check.failure(tree, reconciled.collected.edits)):
            objection = failed_check(failure)
            await self._weakening.note_failed_check(reconciled.collected.edits, self._check.commands.setup)
        if objection is None:
            self._objection = ""
            return reconciled
        await self.others.hand_back(reconciled)
        self._objection = "\n\n".join(filter(None, (objection.message, reconciled.notice)))
        return replace(objection, message=self._objection)

    def _take_commit_message(self, ended: Ended) -> Ended:
        """Keep the commit message of a turn, and remove it from what users and reviewers get."""
        progress, run = ended.progress, self.run
        given, summary = split_off_commit(progress.summary)
        # A program without events prints its own lines after the agent's, so only the title is known.
        titles = (split_off_commit(line)[0] for line in reversed(progress.last_lines))
        self._given_message = given or next(filter(None, titles), self._given_message)
        run.summary, run.answer = split_off_commit(run.summary)[1], split_off_commit(run.answer)[1]
        answer = split_off_commit(progress.answer)[1]
        return replace(ended, progress=msgspec.structs.replace(progress, summary=summary, answer=answer))

    async def _add_unseen_files(self, objection: Objection | None, collected: Collected) -> Objection | None:
        """Add the notice of ignored and uncommitted files to an objection, or give it a turn of its own."""
        if not (objection or collected.edits):  # it has only answered, or found nothing to do
            return None
        notice = await asyncio.to_thread(self._unseen.take_notice, collected)
        if not notice or self.run.program.starts_over:
            return objection
        if objection is None:
            return Objection("it has left ignored or uncommitted files", notice, is_fault=False)
        return replace(objection, message=f"{objection.message}\n\n{notice}")

    async def _apply_hooks(
        self, hooks: AgentHooks, reconciled: Reconciled
    ) -> tuple[Reconciled, Objection | None]:
        collected, changed, refusal = await hooks.apply(self.checkout, reconciled.collected)
        if changed:
            again = partial(self.others.reconcile_again, reconciled, collected, changed)
            reconciled = await retry_while_unavailable(again, READ_SECONDS, "reading the workspace's changes")
        return reconciled, refusal or (undoes_others(reconciled.questions) if reconciled.questions else None)

    async def _find_fault(self, ended: Ended, reconciled: Reconciled) -> Objection | None:
        collected = reconciled.collected
        side_work = await find_side_work(self.checkout, collected.edits)  # also reads the commits' messages
        if reconciled.questions:
            return undoes_others(reconciled.questions)
        if reconciled.restored and not collected.edits:  # all of its work was to undo that of others
            return undoes_others(reconciled.restored)
        if side_work:
            return unapplied_work(side_work)
        return await asyncio.to_thread(judge_edits, self.task, self._work, ended, self.checkout, collected)

    async def _follow_workspace(self, collected: Collected) -> str:
        """Update the running agent's checkout. Return a message if files that it knows have changed."""
        try:
            return (
                ""
                if self.task.on_move is OnMove.IGNORE
                else await self._move(collected)
                or self._edits_outdated(collected)
                or await self._red_head_message()
            )
        except Unavailable:  # the next call finds the same changes
            return ""

    async def _red_head_message(self) -> str:
        """Return a message, once, if the gate has found the workspace red."""
        if self._knows_red_head or not self.task.terms.is_gated:
            return ""
        view = await self.tools.workspaces.view(self.task.workspace)
        if view is None or view.gate.red is None:
            return ""
        self._knows_red_head = True
        return messages.red_head_message(
            shell_line(view.base.check), view.gate.red_output, view.gate.red_cause
        )

    async def _landed_since(self, snapshot: int) -> OtherChanges:
        """Return all changes since a snapshot: a file that the agent never read may break the check."""
        changes = await self.tools.workspaces.changes(self.task.workspace, snapshot, self.checkout.snapshot)
        own = task_ids(self.task)
        return {
            change.number: OtherChange(change_title(change), [file.path for file in change.files])
            for change in changes
            if change.task_id not in own
        }

    async def _move(self, collected: Collected) -> str:
        workspace, snapshot = self.task.workspace, self.checkout.snapshot
        changes = await self.tools.workspaces.changes(workspace, snapshot)
        if not changes or changes[-1].number == self._unreachable:
            return ""
        try:
            moved = await self.checkout.move_to(changes[-1].number)
        except Unavailable:
            raise
        except Exception:
            # An update only saves a merge. It must not cost the work of an agent that has no part in it.
            logger.exception("the checkout of task %s stays at snapshot %d", self.task.task_id, snapshot)
            self._unreachable = changes[-1].number
            return ""
        known = dict.fromkeys((*collected.reads, *(edit.path for edit in collected.edits)), snapshot)
        arrived = [change for change in changes if change.number <= moved.snapshot]
        for path in collected.searched.intersection(moved.updated):
            self._searched.setdefault(path, snapshot)
        self._arrived += arrived
        changed = changed_since(known, arrived)
        return messages.moved_message(changed) if changed else ""

    def _edits_outdated(self, collected: Collected) -> str:
        """Return a message if the agent edits a file whose older version a search may have shown it."""
        known = {
            edit.path: self._searched.pop(edit.path)
            for edit in collected.edits
            if edit.path in self._searched
        }
        changed = changed_since(known, self._arrived) if known else {}
        return messages.moved_message(changed) if changed else ""

    async def _resume(self, stored: StoredResult) -> str:
        """Restore the conversation of an earlier round, and return the next message for the agent."""
        draft, session = stored.proposal.payload, stored.session
        if session is not None:
            self.run.restore_session(session)
        self._unseen.continue_draft(stored)
        changed = await self._recall(stored, draft) if isinstance(draft, Proposed) else {}
        drafted = draft.edits if isinstance(draft, Proposed) else ()
        resolve, conflicting = await self.others.explain_conflicts(self.run.conflicts, drafted)
        is_own = stored.proposal.task_id == self.task.task_id
        has_asked = any(message.question for message in self.run.inbox.unread)
        # A stored conversation of the same round, or up to a question, holds the feedback already.
        is_continued = has_asked or (is_own and stored.proposal.round == self.task.round)
        if not self._work.feedback or (is_continued and session is not None):
            request = messages.FOLLOW_UP if self.run.inbox.unread else messages.INTERRUPTED
        elif self._work.was_overtaken:
            request = "" if resolve else messages.OVERTAKEN
        else:
            request = messages.again_message(self.task)
            if self.task.terms.is_gated and isinstance(draft, Proposed):
                changed = {**await self._landed_since(draft.snapshot), **changed}
        if resolve:
            changed = self._beside_conflicts(changed, conflicting, {edit.path for edit in drafted})
        # The next draft holds the merged files. Unlike markers, they don't show that nobody has read them.
        self._objection = paragraphs(messages.confirm_message(self.checkout.to_confirm), stored.objection)
        parts = request, resolve, stored.objection, messages.lost_message(stored.left_out)
        return "\n\n".join(filter(None, (*parts, messages.changes_message(changed))))

    def _beside_conflicts(
        self, changed: OtherChanges, conflicting: OtherChanges, edited: Collection[str]
    ) -> OtherChanges:
        """Join both lists. A file without a conflict is named only if it must be read again to land."""
        is_strong = self.task.terms.consistency is Consistency.STRONG
        joined = {}
        for number, change in {**changed, **conflicting}.items():
            paths = changed[number].paths if is_strong and number in changed else ()
            joined[number] = change._replace(paths=[path for path in paths if path not in edited])
        return joined

    async def _recall(self, stored: StoredResult, draft: Proposed) -> OtherChanges:
        """Count the files that a draft relies on as read. Return the changes in them since."""
        known = dict.fromkeys((*draft.reads, *(edit.path for edit in draft.edits)), draft.snapshot)
        known |= {read.path: read.snapshot for read in draft.earlier}
        since, until = min(known.values(), default=draft.snapshot), self.checkout.snapshot
        changes = await self.tools.workspaces.changes(self.task.workspace, since, until)
        self.others.resume(stored, draft, has_landed=has_landed(stored.proposal, changes))
        drafted = {(edit.path, edit.result) for edit in draft.edits}
        own = task_ids(self.task)
        inbox = self.run.inbox
        if isinstance(draft.result, Worked):
            inbox.taken = inbox.delivered = draft.result.delivered
            if draft.edits and not inbox.unread:
                self.run.answer = draft.result.summary
        has_commit = any(change.task_id in own for change in changes)
        if not (has_commit or any(message.is_follow_up for message in inbox.unread)):
            self._earlier_message = draft.message
            self._weakening.continue_draft(draft)
            self._check.may_be_slow |= draft.terms.may_be_slow
        elif inbox.unread:  # the goal is the subject of a commit already
            self._goal = inbox.unread[0].text
        for change in changes:
            if change.task_id in own:  # it has not seen what its edits were merged with
                same = [path for path, _, after in change.files if (path, after) in drafted]
                known |= {path: max(change.number, known[path]) for path in same}
        self.checkout.recall_reads(known)
        return changed_since(known, [change for change in changes if change.task_id not in own])

    async def _propose(self, reconciled: Reconciled) -> Proposed:
        collected = reconciled.collected
        own = self.checkout.commits.messages
        message = commit_message(self._goal, own, self._earlier_message, self._given_message)
        reply = self.run.answer or ("" if collected.edits else self.run.summary)
        to_reviewers = (self.run.summary or self.run.answer) if self._work.feedback else ""
        result = Worked(summary=reply, delivered=self.run.inbox.delivered, reply=to_reviewers)
        result = await asyncio.to_thread(self._unseen.add_to, result, collected)
        answer = Edits((), "", self.run.usage, message, reply)
        edits = [edit_of(self.task, change, await self._offset_of_base(change)) for change in collected.edits]
        proposed = proposal_of(
            self.task, answer, result, self.tools.agent_id, collected.snapshot, edits, collected.reads
        )
        proposed = await self._weakening.add_to(proposed, collected.edits, self._check.commands.setup)
        terms = msgspec.structs.replace(proposed.terms, may_be_slow=self._check.may_be_slow)
        proposed = msgspec.structs.replace(proposed, terms=terms, confirms_merges=self._confirms_merges)
        return self.others.record(proposed, reconciled)

    @property
    def _confirms_merges(self) -> bool:
        """Whether the agent can read a merge in its conversation. Without one it would have to start anew."""
        program = self.run.program
        has_conversation = bool(self.run.session_id and program.preset.resume) and not program.starts_over
        return has_conversation and len(self._work.confirmations) < MAX_CONFIRMATIONS

    async def _offset_of_base(self, change: FileChange) -> int:
        versions = await self.tools.workspaces.versions(self.task.workspace, change.path)
        return next(
            (version.offset for version in reversed(versions) if version.entry == change.before), IN_GIT
        )

    async def _reconcile_draft(self, collected: Collected) -> Reconciled:
        try:
            return await self.others.reconcile(collected)
        except Unavailable:
            raise
        except Exception:
            # The draft records where its work began, so the next round makes the same comparison.
            logger.exception("the draft of task %s is stored as its agent left it", self.task.task_id)
            return Reconciled(collected, (), (), (), "")

    async def collect_draft(self) -> StoredResult:
        # The conversation comes first: it must not report an edit that the files lack.
        session = await asyncio.to_thread(self.run.read_session, self.others.known)
        proposed, left_out, objection = self._proposed, tuple[LeftOut, ...](), self._objection
        if proposed is None:
            collected, left_out = await collect_unfinished(self.checkout)
            reconciled = await self._reconcile_draft(collected)
            proposed = await self._propose(reconciled)
            if reconciled.questions:
                objection = f"{objection}\n\n{reconciled.notice}".strip()
        writer, redact = self.tools.writer, self.tools.redact
        return StoredResult(
            proposal=writer.record(self.task, redact_payload(proposed, redact)),
            is_draft=True,
            session=session,
            objection=clean_text(objection, redact, MAX_OBJECTION_CHARS),
            left_out=(*left_out, *self._unseen.ignored),
            named_files=self._unseen.named,
        )

    async def _store_draft(self) -> None:
        if self._proposed is None and not (self.run.has_started and self._stores_failure):
            return  # the earlier draft stays
        draft, writer = await self.collect_draft(), self.tools.writer
        try:
            await writer.store_draft(draft)
        except (TooLarge, Refused):
            if draft.session is None:
                raise
            await writer.store_draft(msgspec.structs.replace(draft, session=None))


def changed_since(known: Mapping[str, int], changes: Sequence[Change]) -> OtherChanges:
    """Return the changes of files since the snapshot in which each is known, with those files."""
    changed = {}
    for change in changes:
        if paths := [path for path, _, _ in change.files if change.number > known.get(path, change.number)]:
            changed[change.number] = OtherChange(change_title(change), paths)
    return changed
