"""Brings the changes of others into the checkout of a running agent, and tells the agent about them."""

import asyncio
import logging
from collections.abc import Iterable, Mapping, Sequence, Set
from contextlib import suppress
from posixpath import dirname

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Consistency
from codeconvoy.schemas.job_spec import OnMove
from codeconvoy.schemas.named_checks import shell_line
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.rounds.others_work import change_title
from codeconvoy.workers.coding.rounds.output_file import attach_diffs
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.file_diff import diff_file
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.other_changes import OtherChange, OtherChanges, whole_diffs
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves
from codeconvoy.workers.runtime.projection.protocol import Change

MAX_DIFFS = 20
"""The most diffs that are read for one message. Further files are only named."""

logger = logging.getLogger(__name__)


class CheckoutUpdates:
    """Keeps one agent's checkout at the head of its workspace."""

    def __init__(self, tools: Tools, run: AgentRun) -> None:
        self._tools = tools
        self._task = run.task
        self._checkout = run.checkout
        self._sandbox = run.sandbox
        self._unreachable = 0
        """The last snapshot to which the checkout could not be moved."""
        self._arrived: list[Change] = []
        """The changes that were brought into the checkout."""
        self._searched: dict[str, int] = {}
        """The files that were updated without a message, with the snapshot in which a search read them."""
        self._knows_red_head = False

    async def follow_workspace(self, collected: Collected) -> str:
        """Update the running agent's checkout. Return a message if files that it knows have changed."""
        if self._task.on_move is OnMove.IGNORE:
            return ""
        try:
            return (
                await self._move(collected)
                or await self._edits_outdated(collected)
                or await self.red_head_message()
            )
        except Unavailable:  # the next call finds the same changes
            return ""

    async def red_head_message(self, told: str = "") -> str:
        """Return a message, once, if the gate has found the workspace red."""
        if self._knows_red_head or not self._task.terms.is_gated:
            return ""
        view = await self._tools.workspaces.view(self._task.workspace)
        if view is None or view.gate.red is None:
            return ""
        self._knows_red_head = True
        return messages.red_head_message(
            shell_line(view.base.check), view.gate.red_output, view.gate.red_cause, told
        )

    async def _move(self, collected: Collected) -> str:
        workspace = self._task.workspace
        snapshot = self._checkout.snapshot
        changes = await self._tools.workspaces.changes(workspace, snapshot)
        if not changes or changes[-1].number == self._unreachable:
            return ""
        try:
            moved = await self._checkout.move_to(
                changes[-1].number, follows_moves=may_follow_moves(self._task.terms)
            )
        except Unavailable:
            raise
        except Exception:
            # An update only saves a merge. It must not cost the work of an agent that has no part in it.
            logger.exception("the checkout of task %s stays at snapshot %d", self._task.task_id, snapshot)
            self._unreachable = changes[-1].number
            return ""
        known = dict.fromkeys((*collected.reads, *(edit.path for edit in collected.edits)), snapshot)
        arrived = [change for change in changes if change.number <= moved.snapshot]
        for path in collected.searched.intersection(moved.updated):
            self._searched.setdefault(path, snapshot)
        self._arrived += arrived
        return paragraphs(
            await self._describe(changed_since(known, arrived), collected),
            messages.moved_code_message(moved.moved_code),
            messages.followed_message(moved.followed) if moved.followed else "",
        )

    async def _edits_outdated(self, collected: Collected) -> str:
        """Return a message if the agent edits a file whose older version a search may have shown it."""
        known = {
            edit.path: self._searched.pop(edit.path)
            for edit in collected.edits
            if edit.path in self._searched
        }
        changed = changed_since(known, self._arrived) if known else {}
        return await self._describe(changed, collected)

    async def _describe(self, changed: OtherChanges, collected: Collected) -> str:
        if not changed:
            return ""
        edited = {edit.path for edit in collected.edits}
        is_merged = any(edited.intersection(change.paths) for change in changed.values())
        changed = await add_diffs(self._tools.checkouts.files, self._task, changed, edited)
        attached = await attach_diffs(self._sandbox, whole_diffs(changed))
        return paragraphs(messages.moved_message(changed, is_merged=is_merged), attached)


async def add_diffs(files: FileReader, task: Task, changes: OtherChanges, edited: Set[str]) -> OtherChanges:
    """Add the changed lines, so that the agent need not read the files again. The `edited` come first."""
    if task.terms.consistency is Consistency.STRONG:  # only a new read makes its proposal current
        return changes
    named = [(number, path) for number, change in changes.items() for path in change.paths]
    named.sort(key=lambda file: file[1] not in edited)
    described = dict(changes)
    with suppress(BadInput, Unavailable):  # the checkout has moved, so the agent must at least get the names
        for number, path in named[:MAX_DIFFS]:
            versions = [await files.version(task.workspace, path, at) for at in (number - 1, number)]
            old, new = await files.fill(task.workspace, versions)
            if old.content is None or new.content is None:
                continue
            diff = await asyncio.to_thread(diff_file, path, old.content, new.content)
            change = described[number]
            paths = [other for other in change.paths if other != path]
            described[number] = change._replace(paths=paths, diffs=[*change.diffs, diff])
    return described


def changed_since(known: Mapping[str, int], changes: Sequence[Change]) -> OtherChanges:
    """Return the changes of files since the snapshot in which each is known, with those files."""
    changed = {}
    for change in changes:
        paths = [path for path, _, _ in change.files if path in known and change.number > known[path]]
        if paths:
            changed[change.number] = describe_change(change, paths, known)
    return changed


def describe_change(change: Change, paths: Sequence[str], own: Iterable[str]) -> OtherChange:
    """Describe a change with its new files. A long list is cut, so those beside `own` files come first."""
    folders = set(map(dirname, own))
    added = [path for path, before, _ in change.files if before is None]
    added.sort(key=lambda path: dirname(path) not in folders)
    gone = {path for path, _, after in change.files if after is None}
    present = [path for path in paths if path not in gone]
    deleted = [path for path in paths if path in gone]
    return OtherChange(change_title(change), present, added=added, files=len(change.files), deleted=deleted)
