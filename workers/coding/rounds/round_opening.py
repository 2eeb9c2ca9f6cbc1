"""Opens a round of edits: restores what its draft has stored, and writes the agent's first message."""

import asyncio
from collections.abc import Mapping, Sequence

import msgspec

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.events import Consistency
from codeconvoy.schemas.proposals import Proposed, StoredResult, select_patches
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.campaigns.examples import read_example
from codeconvoy.workers.checkouts.checkouts import file_change, has_landed
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.rounds.handover import Handover, MergeMessage, describe_changes
from codeconvoy.workers.coding.rounds.output_file import attach_output, attach_patches
from codeconvoy.workers.coding.rounds.round_state import RoundState
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.example_message import example_message
from codeconvoy.workers.coding.wording.first_message import (
    OTHER_GOALS_FILE,
    PLAN_FILE,
    first_message,
    other_goals_note,
    paragraphs,
    plan_note,
    standing_rules,
)
from codeconvoy.workers.coding.wording.meetings import IF_INDEPENDENT, ask_to_fit
from codeconvoy.workers.coding.wording.pull_request_form import SMALL_EDITS, revision_request
from codeconvoy.workers.coding.wording.script_message import script_message
from codeconvoy.workers.consumers.gate.queued_base import read_proposed
from codeconvoy.workers.git.writing.commit_text import default_message
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.task_records import task_ids
from codeconvoy.workers.snapshots.update import with_edits
from codeconvoy.workers.tasks.command_outputs import read_log

_OUTPUT_SECONDS = 10.0


class RoundOpening:
    """Writes an agent's first message of a round, and restores its conversation if the round has a draft."""

    def __init__(self, tools: Tools, state: RoundState) -> None:
        self._tools = tools
        self._state = state
        self._run = state.run
        self._task = state.run.task
        self._checkout = state.run.checkout
        self.news = ""
        """The part of the first message that explains how a draft was merged."""
        self.sent_back_with: Sequence[Change] = ()
        """The changes that the agent knows once it has got that message."""

    async def describe_task(self) -> str:
        """Give the agent its standing rules, and return the description of its whole task."""
        run = self._run
        calls_model = run.program.preset.calls_model
        run.rules = standing_rules(self._state.may_ask)
        run.write_to_home(OTHER_GOALS_FILE, other_goals_note(run.briefing))
        run.write_to_home(PLAN_FILE, plan_note(self._task, run.briefing))
        description = first_message(
            self._task, self._state.work, run.briefing, calls_model, gets_notes=run.program.preset.listens
        )
        if script := self._state.script:
            quota = self._task.terms.quota
            is_groundwork = bool(self._task.script and quota and quota.is_groundwork)
            description = paragraphs(description, script_message(script, is_groundwork=is_groundwork))
        example = self._state.work.example
        if example is None:
            return description
        diffs = await read_example(self._tools.checkouts.files, example)
        return paragraphs(description, example_message(example, diffs))

    async def start(self, description: str) -> str:
        """Return the first message of a round that has no draft."""
        landed = describe_changes(await self._read_unknown(self._state.others.began), ())
        return paragraphs(
            description, messages.start_over_message(self._task), messages.changes_message(landed)
        )

    async def resume(self, stored: StoredResult) -> str:
        """Restore the conversation of an earlier round, and return the next message for the agent."""
        draft = stored.proposal.payload
        if stored.session is not None:
            self._run.conversation.restore(stored.session)
            self._run.refusals.conversation = stored.session.content
            if notes := self._run.notes:
                notes.shown |= self._run.conversation.select_known(notes.received)
        self._state.unseen.continue_draft(stored)
        is_sent_back = bool(self._state.work.feedback) and not self._has_seen_feedback(stored)
        resolve = ""
        is_outdated = False
        if isinstance(draft, Proposed):
            resolve, self.news, self._state.met = await self._hand_over(
                stored, draft, is_sent_back=is_sent_back
            )
            has_new_files = any(change.number > draft.snapshot for change in self.sent_back_with)
            is_outdated = has_new_files and self._follows_uncorrected(stored)
        if not is_sent_back:
            request = messages.continuation_message(self._run.inbox.unread)
        elif self._state.work.was_overtaken:
            request = "" if resolve else messages.OVERTAKEN
            if self._state.met and not (self._run.conflicts or stored.objection):
                resolve = f"{resolve} {IF_INDEPENDENT}"
        elif (resolve or stored.objection) and self._follows_uncorrected(stored):
            request = ""  # the feedback is the same fault, in the words for the user
        else:
            request = paragraphs(
                messages.again_message(self._task, self._run.briefing.checks),
                await self._attach_gate_output(),
            )
        confirm = ask_to_fit(self._task, self._checkout.last_move.to_confirm)
        objection = stored.objection.removeprefix(confirm).strip()
        # The next draft holds the merged files. Unlike markers, they don't show that nobody has read them.
        self._state.objection = paragraphs(confirm, self._state.objection, objection)
        if objection and is_outdated:
            objection = paragraphs(messages.OUTDATED_FAULT, objection)
        command = await attach_patches(self._run.sandbox, select_patches(stored.left_out))
        lost = messages.lost_message(stored.left_out, command)
        return paragraphs(request, resolve, objection, lost, self.news)

    async def _hand_over(self, stored: StoredResult, draft: Proposed, *, is_sent_back: bool) -> MergeMessage:
        """Explain how the files differ from those that the agent has left."""
        read = dict.fromkeys((*draft.reads, *(edit.path for edit in draft.edits)), draft.snapshot)
        read |= {earlier.path: earlier.snapshot for earlier in draft.earlier}
        since = min(read.values(), default=draft.snapshot)
        changes = await self._tools.workspaces.changes(self._task.workspace, since, self._checkout.snapshot)
        is_committed = has_landed(stored.proposal, changes)
        self._state.others.resume(stored, draft, has_landed=is_committed)
        self._recall(draft, read, changes)
        self._state.meetings = () if is_committed else draft.meetings
        self._state.users_message = "" if is_committed else stored.users_message
        own = task_ids(self._task)
        outdating = [change for change in changes if change.task_id not in own and _outdates(change, read)]
        if is_sent_back and (self._task.is_on_joint_change or not is_committed):
            # A file that it has never read may have broken the check, so all changes are listed.
            self.sent_back_with = await self._read_unknown(draft.start)
        elif not draft.edits:  # it has asked before its first edit, and what it has searched is no read
            outdating += await self._read_unknown(draft.snapshot)
        listed = {change.number: change for change in (*outdating, *self.sent_back_with)}
        if self._task.terms.consistency is not Consistency.STRONG:
            listed = {change.number: change for change in self._state.others.select_unknown(listed.values())}
        old = await self._tools.checkouts.snapshots.read(self._task.workspace, draft.snapshot)
        former = with_edits(old, [file_change(edit, old) for edit in draft.edits])
        merged = [change for change in changes if change.number > draft.snapshot]
        handover = Handover(self._tools, self._state)
        return await handover.explain(former, self._run.conflicts, merged, [*listed.values()], read)

    async def _attach_gate_output(self) -> str:
        """Give the agent the output of the gate's runs for its previous round, after a failed check."""
        task = self._task
        if not (task.terms.is_gated and task.terms.has_failed_check):
            return ""
        checked = (task.task_id, task.round - 1)
        try:
            async with asyncio.timeout(_OUTPUT_SECONDS):
                if task.is_on_joint_change:  # the output is stored for the carrier
                    joint, _ = await read_proposed(self._tools.records, task.workspace, task.stacked_on[0])
                    checked = (joint.task_id, joint.round)
                stored = await read_log(self._tools.records, *checked, is_gate=True)
        except Unavailable, TimeoutError:  # the feedback has the errors, so the agent can go on
            return ""
        return await attach_output(self._run.sandbox, stored.output) if stored else ""

    def ask_for_revision(self) -> str:
        """Return extra instructions for an agent that revises its pull request; empty for other tasks.

        They ask for small edits and, after a follow-up, for a new title and description if those become
        wrong.
        """
        briefing = self._run.briefing
        if not (briefing.has_pull_request and self._run.program.preset.calls_model):
            return ""
        if any(message.is_follow_up for message in self._run.inbox.unread):
            return revision_request(self._state.report, briefing.templates)
        return SMALL_EDITS if self._task.carried else ""

    def _recall(self, draft: Proposed, read: dict[str, int], changes: Sequence[Change]) -> None:
        """Count the files that a draft relies on as read. `read` has the snapshot in which each is known."""
        drafted = {(edit.path, edit.result) for edit in draft.edits}
        own = [change for change in changes if change.task_id in task_ids(self._task)]
        self._continue_draft(draft, has_commit=bool(own))
        for change in own:  # it has not seen what its edits were merged with
            same = [path for path, _, after in change.files if (path, after) in drafted]
            read |= {path: max(change.number, read[path]) for path in same}
        self._checkout.recall_reads(read)

    def _continue_draft(self, draft: Proposed, *, has_commit: bool) -> None:
        """Take over a draft's answer and, unless a new commit begins, its commit message and notes."""
        inbox = self._run.inbox
        if isinstance(draft.result, Worked):
            self._state.report = draft.result.report or self._state.report
            inbox.taken = draft.result.delivered
            inbox.delivered = draft.result.delivered
            if draft.edits and not inbox.unread:
                self._run.answer = draft.result.summary
        has_only_rules = bool(inbox.unread) and all(message.is_rule for message in inbox.unread)
        self._state.only_checks_rules = has_commit and has_only_rules
        if self._state.only_checks_rules and (drafted := self._state.report) and (own := self._task.report):
            # The draft still has the findings that the planner has acted on.
            self._state.report = msgspec.structs.replace(drafted, further_work=own.further_work)
        has_follow_up = any(message.is_follow_up for message in inbox.unread)
        if has_follow_up and (drafted := self._state.report) and (own := self._task.report):
            # The draft still has the answers and the pictures that the follow-up has cleared.
            self._state.report = msgspec.structs.replace(drafted, answers=own.answers, pictures=own.pictures)
        if not (has_commit or has_follow_up):
            self._state.earlier_message = draft.message
            self._state.weakening.continue_draft(draft)
            if draft.terms.may_be_slow:
                self._state.check.may_be_slow = True
        elif inbox.unread:  # the goal is the subject of a commit already
            self._state.default_message = default_message(self._run.task, inbox.unread)

    def _follows_uncorrected(self, stored: StoredResult) -> bool:
        record = stored.proposal
        is_previous = (record.task_id, record.round) == (self._task.task_id, self._task.round - 1)
        is_own = isinstance(record.payload, Proposed) and record.payload.role in ("", self._task.role)
        return stored.is_uncorrected and is_previous and is_own

    def _has_seen_feedback(self, stored: StoredResult) -> bool:
        """Return whether a conversation is stored that is from this round, or ends with a question."""
        if stored.session is None:
            return False
        if any(message.question for message in self._run.inbox.unread):
            return True
        return stored.proposal.task_id == self._task.task_id and stored.proposal.round == self._task.round

    async def _read_unknown(self, since: int) -> list[Change]:
        changes = await self._tools.workspaces.changes(self._task.workspace, since, self._checkout.snapshot)
        return self._state.others.select_unknown(changes)


def _outdates(change: Change, read: Mapping[str, int]) -> bool:
    return any(path in read and change.number > read[path] for path, _, _ in change.files)
