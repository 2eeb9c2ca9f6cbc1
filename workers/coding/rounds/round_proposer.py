"""Turns an agent's edits into a proposal, with its commit message, reply and notes."""

import asyncio

import msgspec

from codeconvoy.schemas.parts.meetings import join_meetings
from codeconvoy.schemas.proposals import IN_GIT, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.agents.contract import Edits
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.rounds.commit_message import commit_message
from codeconvoy.workers.coding.rounds.others_work import Reconciled
from codeconvoy.workers.coding.rounds.round_state import RoundState
from codeconvoy.workers.meetings.other_side import list_meetings
from codeconvoy.workers.snapshots.update import FileChange
from codeconvoy.workers.tasks.agent_work.proposals import edit_of, proposal_of


class RoundProposer:
    """Builds a `Proposed` record from an agent's edits, for the end of a round and for each of its drafts."""

    def __init__(self, tools: Tools, state: RoundState) -> None:
        self._tools = tools
        self._state = state
        self._run = state.run
        self._task = state.run.task
        self._checkout = state.run.checkout

    async def propose(self, reconciled: Reconciled) -> Proposed:
        collected = reconciled.collected
        state = self._state
        own = self._checkout.commits.messages
        message = commit_message(
            state.default_message, own, state.earlier_message, state.given_message, state.users_message
        )
        reply = self._run.answer
        if not (reply or collected.edits or state.only_checks_rules):
            reply = self._run.summary
        if self._task.terms.together and state.work.feedback and not collected.edits:
            reply = ""  # that it had nothing to mend is no answer to the user's goal
        to_reviewers = ""
        if self._state.work.feedback:
            to_reviewers = self._run.summary or self._run.answer
        result = Worked(
            summary=reply,
            delivered=self._run.inbox.delivered,
            reply=to_reviewers,
            report=await asyncio.to_thread(self._state.report_with_memory),
            failed_turns=self._state.failed_turns,
            agent_ended_at=self._state.agent_ended_at,
        )
        result = await asyncio.to_thread(self._state.unseen.add_to, result, collected)
        answer = Edits((), "", self._run.usage, message, reply)
        edits = [
            edit_of(self._task, change, await self._offset_of_base(change)) for change in collected.edits
        ]
        proposed = proposal_of(
            self._task, answer, result, self._tools.agent_id, collected.snapshot, edits, collected.reads
        )
        proposed = await self._state.weakening.add_to(
            proposed, collected.edits, self._state.check.commands.setup
        )
        terms = msgspec.structs.replace(proposed.terms, may_be_slow=self._state.check.may_be_slow)
        if self._run.findings_source is not None:
            terms = msgspec.structs.replace(terms, earlier_check_seconds=self._run.briefing.scratch_seconds)
        proposed = msgspec.structs.replace(
            proposed,
            role=self._state.author,
            terms=terms,
            confirms_merges=self.confirms_merges,
            meetings=join_meetings(self._state.meetings, list_meetings(self._state.met, self._task.task_id)),
            rules=self._run.checkout.rules,
        )
        proposed = self._state.others.record(proposed, reconciled)
        return self._tools.queued_base.mark(proposed) if self._tools.queued_base else proposed

    @property
    def confirms_merges(self) -> bool:
        """Whether the agent can be called again to review a merge of its work with that of others.

        That needs a conversation which its program can resume.
        """
        program = self._run.program
        return bool(self._run.conversation.session_id) and program.can_resume

    async def _offset_of_base(self, change: FileChange) -> int:
        versions = await self._tools.workspaces.versions(self._task.workspace, change.path)
        for version in reversed(versions):
            if version.entry == change.before:
                return version.offset
        return IN_GIT
