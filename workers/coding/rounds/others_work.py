"""Keeps a coding agent from undoing the changes that others have landed, unless it was notified of them.

`workers.merge.concurrent` decides. This module reads its input, and remembers the agent's notices.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from posixpath import dirname

import msgspec

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import BRANCH_CHANGE, UNKNOWN_START, Edit, Notice, Proposed, StoredResult
from codeconvoy.schemas.results import Overlap, Worked
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.wording.undo_notice import UndoNotice, write_notice
from codeconvoy.workers.git.commit_text import subject_from
from codeconvoy.workers.merge.concurrent.fate import Fate, trace_changes
from codeconvoy.workers.merge.concurrent.restoration import Undoing, list_undoings, restore
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork, make_notice
from codeconvoy.workers.merge.history.file_history import HistoryStep
from codeconvoy.workers.merge.lines.kinds import strip_lines
from codeconvoy.workers.merge.lines.markers import drop_settled, has_conflict, original_of
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.task_records import task_ids
from codeconvoy.workers.snapshots.update import FileChange, follow_folders
from codeconvoy.workers.tasks.agent_work.concurrent_work import (
    BRANCH_TITLE,
    list_notices,
    notices_of,
    overlaps_of,
    read_concurrent_work,
    steps_of,
    with_overlaps,
)

Edits = Mapping[str, FileChange]


@dataclass(frozen=True, slots=True)
class Reconciled:
    """An agent's edits, with the work of others that they lacked."""

    collected: Collected
    writes: Sequence[FileChange]
    """The files in which `collected` differs from the checkout."""
    restored: Sequence[Undoing]
    """The work that was merged back or, if the edits are as the agent has left them, that it is asked for."""
    overlaps: Sequence[Overlap]
    notice: UndoNotice
    """The message that explains `restored` to the agent."""

    @property
    def questions(self) -> list[Undoing]:
        return [undoing for undoing in self.restored if undoing.needs_agent]


class OthersWork:
    """Tracks the changes that have landed since an agent began, and the notices that it has had of them."""

    def __init__(self, checkouts: Checkouts, task: Task, checkout: Checkout) -> None:
        self._checkouts = checkouts
        self._task = task
        self._checkout = checkout
        self.began = checkout.snapshot
        """The oldest snapshot whose files the agent may still hold."""
        self.known: Mapping[str, bytes] = {}
        """Even older files that it may hold, from another workspace. Empty for a file that did not exist."""
        self.own_sides = set[bytes]()
        """See `ConcurrentWork.own_sides`."""
        self.merged_after: int | None = None
        """Set while no agent has touched the merge of a draft with the changes after this snapshot."""
        self._notices: set[Notice] = set()
        self._known_changes: set[int] = set()
        self._listed = BRANCH_CHANGE - 1
        """All changes up to this one were listed for an agent that starts over."""
        self._restored: list[Overlap] = []

    def start_over(self, began: int) -> None:
        """Begin again without the edits that were made since a snapshot, knowing what has landed since."""
        self.began = began
        self._listed = self._checkout.snapshot

    def resume(self, stored: StoredResult, draft: Proposed, *, has_landed: bool) -> None:
        if has_landed and stored.session is None:  # the agent holds nothing of that time
            return
        self.began = draft.start
        # A draft that is judged before its agent runs has not delivered the question that it stores.
        if not (stored.is_unjudged and stored.objection):
            self._notices = set(draft.notices)
        self._known_changes = set(draft.known_changes)
        if stored.objection:
            self._note_own_sides(draft.edits, draft.notices)
        if stored.session is not None and draft.began != UNKNOWN_START:  # older ones include its own edits
            self.known = {file.path: file.content for file in stored.session.known}
        if isinstance(draft.result, Worked) and not has_landed:
            self._restored = [overlap for overlap in draft.result.overlaps if not overlap.is_undone]

    def learn(self, changes: Iterable[Change]) -> None:
        """Count changes as known, as after `git merge`: the agent's edits of their lines land as written."""
        self._known_changes.update(change.number for change in changes)

    def select_unknown(self, changes: Iterable[Change]) -> list[Change]:
        """Return the changes of others that the agent has neither asked for nor been shown."""
        own = task_ids(self._task)
        return [change for change in changes if change.task_id not in own and not self._knows(change)]

    def _knows(self, change: Change) -> bool:
        notices = {Notice(path=file.path, change=change.number) for file in change.files}
        return change.number in self._known_changes or notices <= self._notices

    def notice_files(self, work: ConcurrentWork, paths: Iterable[str]) -> None:
        """Count all changes of some files as known, since the agent is shown those files."""
        histories = (work.histories.get(path, ()) for path in paths)
        self._notices.update(make_notice(version) for history in histories for version in history[1:])

    async def reconcile(self, collected: Collected) -> Reconciled:
        """Put back what the agent's edits lack of the work of others. The checkout stays as it is."""
        by_path = {edit.path: edit for edit in collected.edits}
        edits = await self._in_renamed_folders(self._without_settled(by_path))
        changes, work = await self.read(edits)
        traces = await asyncio.to_thread(trace_changes, work)
        restoration = await asyncio.to_thread(restore, work, traces)
        contents = {**work.contents, **restoration.contents}
        notice = write_notice(restoration.undoings, self.titles(changes), contents, _contents(edits))
        restored = {
            path: (entry, contents[entry.blob] if entry else None)
            for path, entry in restoration.files.items()
        }
        edits = self._with_files(edits, restored)
        rewritten = list_undoings(trace for trace in traces if trace.fate is not Fate.KEPT)
        self._notices |= notices_of(rewritten) & work.notices  # the audit needs those that were only listed
        merged = [undoing for undoing in restoration.undoings if not undoing.needs_agent]
        # A draft with an open question lacks that work, and the user can rescue it as it is.
        gone = (trace for trace in traces if trace.fate is Fate.GONE)
        is_asked = any(undoing.needs_agent for undoing in restoration.undoings)
        undone = list_undoings(trace for trace in gone if trace.is_known or is_asked)
        return Reconciled(
            collected=replace(
                collected,
                edits=tuple(edits.values()),
                reads={path: number for path, number in collected.reads.items() if path not in edits},
            ),
            writes=[
                edits.get(path) or self._unedited(path)
                for path in by_path.keys() | edits.keys()
                if by_path.get(path) != edits.get(path)
            ],
            restored=restoration.undoings,
            overlaps=[
                *overlaps_of(undone, changes, is_undone=True),
                *overlaps_of(merged, changes, is_undone=False),
            ],
            notice=notice,
        )

    async def reconcile_again(
        self, earlier: Reconciled, collected: Collected, changed: Sequence[FileChange]
    ) -> Reconciled:
        """Reconcile edits once more, after a hook has `changed` some files: it may undo work as well."""
        later = await self.reconcile(collected)
        writes = {write.path: write for write in (*earlier.writes, *changed, *later.writes)}
        return Reconciled(
            collected=later.collected,
            writes=[*writes.values()],
            restored=[*earlier.restored, *later.restored],
            overlaps=[*later.overlaps, *(overlap for overlap in earlier.overlaps if not overlap.is_undone)],
            notice=earlier.notice.followed_by(later.notice),
        )

    async def hand_back(self, reconciled: Reconciled) -> None:
        """Write the restored files to the checkout, for a turn that begins with the notice."""
        await asyncio.to_thread(self._checkout.write_edits, reconciled.writes)
        self._notices |= notices_of(reconciled.restored)
        self._note_own_sides(reconciled.collected.edits, notices_of(reconciled.questions))

    def _note_own_sides(self, edits: Iterable[Edit | FileChange], asked: Iterable[Notice]) -> None:
        """Remember the lines that the agent has written before it was asked for the work of others."""
        paths = {notice.path for notice in asked}
        for edit in edits:
            if edit.path in paths:
                self.own_sides.update(strip_lines(edit.content or b""))

    def record(self, proposed: Proposed, reconciled: Reconciled) -> Proposed:
        """Add to a proposal or draft where its work began, and how it has met the work of others.

        A draft with open questions is stored together with its notice.
        """
        asked = notices_of(reconciled.restored) if reconciled.questions else set()
        overlaps = (*reconciled.overlaps, *self._restored)
        proposed = msgspec.structs.replace(proposed, known_changes=tuple(sorted(self._known_changes)))
        return with_overlaps(proposed, self._task, self.began, self._notices | asked, overlaps)

    def titles(self, changes: Sequence[Change]) -> Mapping[int, str]:
        carried = self._task.carried
        branch = carried.commits if carried and carried.commits else BRANCH_TITLE
        return {BRANCH_CHANGE: branch} | {change.number: change_title(change) for change in changes}

    async def read(self, edits: Edits) -> tuple[Sequence[Change], ConcurrentWork]:
        files = self._checkouts.files
        workspace = self._task.workspace
        changes = await files.workspaces.changes(workspace, self.began, self._checkout.snapshot)
        contents = {blob_id(content): content for content in self.known.values()}
        contents |= {edit.after.blob: edit.content or b"" for edit in edits.values() if edit.after}
        steps = [*await self._branch_steps(), *steps_of(changes)]
        if steps:
            contents |= await asyncio.to_thread(self._read_unedited, edits)
        work = await read_concurrent_work(files, workspace, steps, _changed(edits), contents)
        exempt = {change.number for change in changes if change.task_id in task_ids(self._task)}
        if self.merged_after is not None:
            exempt |= {change.number for change in changes if change.number > self.merged_after}
        notices = self._notices | list_notices(work, self._listed)
        work = replace(work, exempt=exempt, notices=notices, known=frozenset(self._known_changes))
        requests = "\n".join(message.text for message in self._task.messages if message.is_follow_up)
        return changes, replace(work, own_sides=frozenset(self.own_sides), requests=requests)

    def _read_unedited(self, edits: Edits) -> Mapping[str, bytes]:
        return {
            edit.before.blob: self._checkout.content_of(path) or b""
            for path, edit in edits.items()
            if edit.before and edit.before.mode is not Mode.SUBMODULE
        }

    async def _branch_steps(self) -> list[HistoryStep]:
        """Return the difference from the agent's former workspace as one more change."""
        if not self.known:
            return []
        start = (await self._checkouts.snapshots.read(self._task.workspace, self.began)).files
        changed = []
        for path, content in self.known.items():
            after = start.get(path)
            if content:
                before = Entry(blob=blob_id(content), mode=after.mode if after else Mode.FILE)
            else:
                before = None
            if before != after:
                changed.append(Changed(path, before, after))
        return [HistoryStep(BRANCH_CHANGE, changed)]

    async def _in_renamed_folders(self, edits: Edits) -> Edits:
        """Move new files out of the folders that others have renamed, unless the agent knows of that."""
        tree = self._checkout.tree
        folders = {path: dirname(path) for path, edit in edits.items() if edit.before is None}
        new = {path: edits[path] for path, folder in folders.items() if not tree.files.has_folder(folder)}
        if not new or self.began >= tree.number:
            return edits
        workspaces = self._checkouts.files.workspaces
        changes = await workspaces.changes(self._task.workspace, self.began, tree.number)
        if not (unknown := self.select_unknown(changes)):
            return edits
        old = await self._checkouts.snapshots.read(self._task.workspace, unknown[0].number - 1)
        # Older files that it has put back are for the guard.
        new = {path: edit for path, edit in new.items() if path not in old.files}
        moves = await asyncio.to_thread(follow_folders, old, tree, new)
        files: dict[str, tuple[Entry | None, bytes | None]] = {}
        for path, target in moves.targets.items():
            if path in new and target not in edits:
                files |= {path: (None, None), target: (new[path].after, new[path].content)}
        return self._with_files(edits, files)

    def _without_settled(self, edits: Edits) -> Edits:
        """Remove what is left of conflicts that the agent has decided by doing its edit again."""
        files: dict[str, tuple[Entry | None, bytes | None]] = {}
        for path, edit in edits.items():
            if edit.before is None and original_of(path) in edits:
                files[path] = None, None
            elif edit.after is not None and has_conflict(edit.content or b""):
                files[path] = _text(edit.after, drop_settled(edit.content or b""))
        return self._with_files(edits, files)

    def _with_files(self, edits: Edits, files: Mapping[str, tuple[Entry | None, bytes | None]]) -> Edits:
        tree = self._checkout.tree.files
        changed = {path: FileChange(path, tree.get(path), *file) for path, file in files.items()}
        return {path: edit for path, edit in {**edits, **changed}.items() if edit.before != edit.after}

    def _unedited(self, path: str) -> FileChange:
        entry = self._checkout.tree.files.get(path)
        return FileChange(path, entry, entry, self._checkout.content_of(path))


def _text(entry: Entry, content: bytes) -> tuple[Entry, bytes]:
    return Entry(blob=blob_id(content), mode=entry.mode), content


def _changed(edits: Edits) -> list[Changed]:
    return [Changed(edit.path, edit.before, edit.after) for edit in edits.values()]


def _contents(edits: Edits) -> Mapping[str, bytes]:
    return {path: edit.content or b"" for path, edit in edits.items()}


def change_title(change: Change) -> str:
    title = subject_from(change.summary or change.message) or change.role
    if change.commit:  # the change holds all commits up to this one
        return f"The user's commits up to {change.commit[:12]}: {title}"
    return title
