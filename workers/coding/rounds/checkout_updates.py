"""Decides what a running agent gets of the changes that others land.

1. The files of a coding agent change only between its turns, or when it runs `convoy-sync`. No message can
   reach a model before the command that it is writing, so any other update could break that command.
2. It is offered that command if the changes matter to it: see `offers`. If it does not ask, or can't be sent
   a message while it runs, its edits are merged when it ends.
3. The changes that it has asked for are known to it, as after `git merge`.
"""

import asyncio
import logging
from collections.abc import Hashable, Sequence

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job_spec import OnMove
from codeconvoy.schemas.parts.named_checks import shell_line
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.rounds.handover import Handover
from codeconvoy.workers.coding.rounds.offers import choose_offer
from codeconvoy.workers.coding.rounds.others_work import change_title
from codeconvoy.workers.coding.rounds.round_state import READ_SECONDS, RoundState
from codeconvoy.workers.coding.wording import messages, sync_offer
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.snapshots.update import with_edits
from codeconvoy.workers.tasks.run_while import retry_while_unavailable

logger = logging.getLogger(__name__)


class CheckoutUpdates:
    """Offers the changes of others to one running agent, and merges them into its checkout."""

    def __init__(self, tools: Tools, state: RoundState) -> None:
        self._tools = tools
        self._others = state.others
        self._handover = Handover(tools, state)
        self._run = state.run
        self._task = state.run.task
        self._checkout = state.run.checkout
        self._unreachable = 0
        """The last snapshot that could not be merged with the checkout, because of an error."""
        self._offered_at: int | None = None
        """The snapshot on which the agent has had an offer. It gets no other until it has taken that."""
        self._weighed: Hashable = None
        """The input of the last decision against an offer."""
        self._knows_red_head = False

    async def follow_workspace(self, collected: Collected) -> str:
        """Merge others' changes if the agent has run `convoy-sync`, or else consider offering that command.

        Return a message that must reach the agent at once, which reports that the workspace fails its check.
        Otherwise return an empty string.
        """
        if self._run.sync.is_requested:
            self._run.sync.offer = ""
            self._run.sync.answer(await self._sync())
            return ""
        try:
            if self._task.on_move is OnMove.IGNORE:  # it only misses what it would have got at its start
                return await self.red_head_message() if self._run.findings_source else ""
            changes = await self._tools.workspaces.changes(self._task.workspace, self._checkout.snapshot)
            if not changes:  # else the failure may be in files that the agent does not have
                return await self.red_head_message()
            await self._try_to_offer(changes, collected)
        except Unavailable:  # the next call finds the same changes
            logger.debug("task %s can't read the changes of others", self._task.task_id)
        return ""

    async def red_head_message(self, told: str = "") -> str:
        """Return a message for the agent if the workspace has failed its check at the gate; else empty.

        The agent gets it only once. `told` is the text before it, whose output is not quoted again.
        """
        if self._knows_red_head or not self._task.terms.is_gated:
            return ""
        view = await self._tools.workspaces.view(self._task.workspace)
        if view is None or view.gate.red is None:
            return ""
        self._knows_red_head = True
        if view.gate.red < self._checkout.snapshot:
            return messages.outdated_red_message(shell_line(view.base.check))
        return messages.red_head_message(
            shell_line(view.base.check), view.gate.red_output, view.gate.red_cause, told
        )

    async def _try_to_offer(self, changes: Sequence[Change], collected: Collected) -> None:
        head = changes[-1].number
        has_offer = self._offered_at == self._checkout.snapshot
        if has_offer or head == self._unreachable or not self._run.program.preset.listens:
            return
        try:
            await self._offer(changes, collected)
        except Unavailable:
            raise
        except Exception:
            # An offer only saves a merge. It must not cost the work of an agent that has no part in it.
            logger.exception("task %s stays at snapshot %d", self._task.task_id, self._checkout.snapshot)
            self._unreachable = head

    async def _offer(self, changes: Sequence[Change], collected: Collected) -> None:
        changed = {file.path for change in changes for file in change.files}
        edited = frozenset((edit.path, edit.after) for edit in collected.edits if edit.path in changed)
        read = frozenset(changed.intersection((*collected.reads, *self._checkout.named)))
        weighed = (changes[-1].number, edited, read)
        if weighed == self._weighed or not (edited or read):
            return
        head = await self._tools.checkouts.snapshots.read(self._task.workspace, changes[-1].number)
        tree = self._checkout.tree
        offer = await asyncio.to_thread(choose_offer, tree, head, collected.edits, read, self._task.terms)
        self._weighed = weighed
        if offer is not None:
            causes = [change for change in changes if any(file.path in offer.paths for file in change.files)]
            titles = [change_title(change) for change in causes or changes]
            self._run.sync.offer = sync_offer.offer_message(offer, titles, self._run.sync.path)
            self._offered_at = self._checkout.snapshot

    async def _sync(self) -> str:
        """Merge all landed changes into the checkout, and return the command's output."""
        checkout = self._checkout
        collected = await checkout.collect()  # the same command may have edited files just before
        if collected.left_out:  # the merge would replace those edits
            return sync_offer.refusal_to_merge(messages.listed(messages.with_reasons(collected.left_out)))
        former = with_edits(checkout.tree, collected.edits)
        is_checked = may_follow_moves(self._task.terms)
        try:
            changes = await self._tools.workspaces.changes(self._task.workspace, checkout.snapshot)
            if not changes:
                return sync_offer.NOTHING_NEW
            moved = await checkout.move_to(changes[-1].number, all_rules=is_checked, follows_moves=is_checked)
        except Unavailable:
            return sync_offer.POSTPONED
        if moved.snapshot != changes[-1].number:  # another of its commands is writing the same files
            return sync_offer.POSTPONED
        read = {*collected.reads, *checkout.named, *(edit.path for edit in collected.edits)}
        new = self._others.select_unknown(changes)
        request, news, _ = await retry_while_unavailable(
            lambda: self._handover.explain(former, moved.conflicts, changes, new, read),
            READ_SECONDS,
            "reading the workspace's changes",
        )
        self._others.learn(new)
        commits = sync_offer.COMMITS_JOINED if checkout.commits.were_replaced else ""
        return paragraphs(sync_offer.MERGED, commits, request, news)
