"""Keeps a coding agent from undoing the changes that others have landed, unless it was notified of them.

`workers.merge.concurrent` decides. This module reads its input, and remembers the agent's notices.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

import msgspec

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import BRANCH_CHANGE, UNKNOWN_START, Edit, Notice, Proposed, StoredResult
from codeconvoy.schemas.results import Overlap
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.wording.undo_notice import UndoNotice, write_notice
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.merge.concurrent.fate import Fate, trace_changes
from codeconvoy.workers.merge.concurrent.undoings import Undoing, list_undoings
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork, make_notice
from codeconvoy.workers.merge.history.file_history import HistoryStep
from codeconvoy.workers.merge.lines.kinds import strip_lines
from codeconvoy.workers.merge.lines.markers import drop_settled, has_conflict, original_of
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves
from codeconvoy.workers.merge.three_way import TEXT_MODES
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.task_records import task_ids
from codeconvoy.workers.snapshots.update import FileChange
from codeconvoy.workers.tasks.agent_work.concurrent_work import (
    BRANCH_TITLE,
    list_notices,
    notices_of,
    overlaps_of,
    read_concurrent_work,
    steps_of,
    with_overlaps,
)

type Edits = Mapping[str, FileChange]


@dataclass(frozen=True, slots=True)
class Reconciled:
    """An agent's edits, with the changes of others that they would undo, and the notice about those."""

    collected: Collected
    writes: Sequence[FileChange]
    """The files in which `collected` differs from the checkout, because of a hook or a settled conflict."""
    questions: Sequence[Undoing]
    """The work that the edits lack, and that the agent has yet to be asked about."""
    overlaps: Sequence[Overlap]
    notice: UndoNotice
    """The message that puts `questions` to the agent."""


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
        """The agent remembers no files from before this change, so it is not asked about earlier ones."""

    def start_over(self, began: int) -> None:
        """Record that the agent's edits since snapshot `began` were discarded, and that it starts again.

        The changes that have landed up to the checkout's snapshot count as known to the agent.
        """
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
        if stored.session is None:
            self._listed = self._checkout.snapshot
        elif draft.began != UNKNOWN_START:  # older ones include its own edits
            self.known = {file.path: file.content for file in stored.session.known}

    def learn(self, changes: Iterable[Change]) -> None:
        """Record that the agent knows these changes, so its edits of their lines land without a question."""
        self._known_changes.update(change.number for change in changes)

    def select_unknown(self, changes: Iterable[Change]) -> list[Change]:
        """Return the changes of others that the agent has neither asked for nor been shown."""
        own = task_ids(self._task)
        return [change for change in changes if change.task_id not in own and not self._knows(change)]

    def _knows(self, change: Change) -> bool:
        notices = {Notice(path=file.path, change=change.number) for file in change.files}
        return change.number in self._known_changes or notices <= self._notices

    def notice_files(self, work: ConcurrentWork, paths: Iterable[str]) -> None:
        """Record that the agent is shown the files at `paths`, and so knows all others' changes to them."""
        histories = (work.histories.get(path, ()) for path in paths)
        self._notices.update(make_notice(version) for history in histories for version in history[1:])

    async def reconcile(self, collected: Collected) -> Reconciled:
        """Compare an agent's edits with the changes of others, and find the changes that they would undo.

        The checkout is not modified.
        """
        by_path = {edit.path: edit for edit in collected.edits}
        edits = self._without_settled(by_path)
        changes, work = await self.read(edits)
        traces = await asyncio.to_thread(trace_changes, work)
        questions = list_undoings(trace for trace in traces if trace.is_overwritten)
        rewritten = list_undoings(trace for trace in traces if trace.fate is not Fate.KEPT)
        self._notices |= notices_of(rewritten) & work.notices  # the audit needs those that were only listed
        # A draft with an open question lacks that work too, and the user can rescue it as it is.
        gone = list_undoings(trace for trace in traces if trace.fate is Fate.GONE)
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
            questions=questions,
            overlaps=overlaps_of(gone, changes),
            notice=write_notice(questions, self.titles(changes), work.contents, _contents(edits)),
        )

    async def reconcile_again(
        self, earlier: Reconciled, collected: Collected, changed: Sequence[FileChange]
    ) -> Reconciled:
        """Reconcile edits once more, after a hook has `changed` some files: it may undo work as well."""
        later = await self.reconcile(collected)
        writes = {write.path: write for write in (*earlier.writes, *changed, *later.writes)}
        return replace(later, writes=[*writes.values()], notice=later.notice.about_hook())

    async def hand_back(self, reconciled: Reconciled) -> None:
        """Prepare a turn in which the agent is shown the changes of others that its edits would undo.

        This writes the edits of hooks and of settled conflicts to the checkout, and records the notice as
        given.
        """
        await asyncio.to_thread(self._checkout.write_edits, reconciled.writes)
        self._notices |= notices_of(reconciled.questions)
        self._note_own_sides(reconciled.collected.edits, notices_of(reconciled.questions))

    def _note_own_sides(self, edits: Iterable[Edit | FileChange], asked: Iterable[Notice]) -> None:
        """Remember the lines that the agent has written before it was asked for the work of others."""
        paths = {notice.path for notice in asked}
        for edit in edits:
            if edit.path in paths:
                self.own_sides.update(strip_lines(edit.content or b""))

    def record(self, proposed: Proposed, reconciled: Reconciled) -> Proposed:
        """Return a proposal or draft with the fields that relate it to the changes of others.

        These are the snapshot at which its work began, the changes that its agent knows or was notified of,
        and those that its edits overlap. A notice that the agent has yet to get counts too, since it is
        stored with the draft.
        """
        asked = notices_of(reconciled.questions)
        known = tuple(sorted(self._known_changes))
        edits = tuple(map(self._mark_if_shortened, proposed.edits))
        proposed = msgspec.structs.replace(proposed, known_changes=known, edits=edits)
        return with_overlaps(proposed, self._task, self.began, self._notices | asked, reconciled.overlaps)

    def _mark_if_shortened(self, edit: Edit) -> Edit:
        is_file = edit.base is not None and edit.base.mode in TEXT_MODES
        if not (is_file and edit.content is not None and may_follow_moves(self._task.terms)):
            return edit
        before = self._checkout.content_of(edit.path) or b""
        return msgspec.structs.replace(edit, is_shortened=edit.content.count(b"\n") < before.count(b"\n"))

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
        return changes, replace(work, own_sides=frozenset(self.own_sides))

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

    def _without_settled(self, edits: Edits) -> Edits:
        """Remove what is left of conflicts that the agent has decided by doing its edit again."""
        files: dict[str, tuple[Entry | None, bytes | None]] = {}
        for path, edit in edits.items():
            if edit.before is None and original_of(path) in edits:
                files[path] = None, None
            elif edit.after is not None and has_conflict(edit.content or b""):
                files[path] = _text(edit.after, drop_settled(edit.content or b""))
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
