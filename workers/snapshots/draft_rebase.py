"""Rebases a draft onto another workspace, for a retry after its branch was merged or deleted."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.proposals import BRANCH_CHANGE, UNKNOWN_START, Carried, Edit, Proposed, StoredResult
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.merge.lines.markers import original_of
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, Move, plan_move, with_edits

MAX_KNOWN_BYTES = 8_000_000
"""The room for the files of a former workspace. Those that the agent has used come first."""


class Rebased(NamedTuple):
    """A draft on the snapshot of another workspace."""

    draft: StoredResult
    conflicts: Mapping[str, str]
    """Files that could not be merged, with the reason."""
    changed: Sequence[str]
    """Files that the agent has read or edited, and that are different there."""


def rebase_draft(
    stored: StoredResult,
    edits: Sequence[FileChange],
    old: SnapshotTree,
    new: SnapshotTree,
    workspace: str,
    follows_moves: bool = False,
) -> Rebased:
    """Merge the edits of a draft, which were made on `old`, into the snapshot `new` of a workspace."""
    draft = stored.proposal.payload
    session = stored.session
    assert isinstance(draft, Proposed), "a draft holds edits"
    move, merged = merge_edits(edits, old, new, follows_moves=follows_moves)
    rebased = [
        Edit(path=change.path, base=change.before, result=change.after, content=change.content)
        for change in merged
    ]
    used = {*draft.reads, *(read.path for read in draft.earlier), *(edit.path for edit in draft.edits)}
    changed = sorted(used & move.files.keys())
    if session is not None and draft.began == UNKNOWN_START:  # its known files include its own edits
        session = replace(session, known=())
    payload = replace(
        draft,
        snapshot=new.number,
        merged_on=0,
        began=draft.start,
        edits=tuple(rebased),
        reads=tuple(sorted(used)),
        earlier=(),
    )
    record = replace(stored.proposal, workspace=workspace, payload=payload)
    return Rebased(replace(stored, proposal=record, session=session), move.conflicts, changed)


def merge_edits(
    edits: Sequence[FileChange],
    old: SnapshotTree,
    new: SnapshotTree,
    all_rules: bool = False,
    follows_moves: bool = False,
) -> tuple[Move, list[FileChange]]:
    """Rebase `edits` from the snapshot `old` onto `new`. Return the plan of that merge, and the new edits."""
    mine = with_edits(old, edits)
    move = plan_move(old, new, {edit.path: edit for edit in edits}, all_rules, follows_moves)
    merged = []
    for path, entry in ({edit.path: edit.after for edit in edits} | move.files).items():
        if entry != new.files.get(path):
            contents = (new if path in move.files else mine).contents
            content = None if entry is None else contents.read(entry.blob)
            merged.append(FileChange(path, new.files.get(path), entry, content))
    return move, merged


def edits_between(before: SnapshotTree, after: SnapshotTree) -> list[FileChange]:
    edits = []
    for path in after.files.since(before.files):
        entry = after.files.get(path)
        content = None if entry is None else after.contents.read(entry.blob)
        edits.append(FileChange(path, before.files.get(path), entry, content))
    return edits


def cherry_pick(tree: SnapshotTree, before: SnapshotTree, after: SnapshotTree) -> SnapshotTree:
    """Return `tree` with the change from `before` to `after` applied, leaving out the files that conflict."""
    move, merged = merge_edits(edits_between(before, after), before, tree, follows_moves=True)
    return with_edits(
        tree, [change for change in merged if not (change.path in move.conflicts or original_of(change.path))]
    )


def with_known_files(stored: StoredResult, held: SnapshotTree, new: SnapshotTree) -> StoredResult:
    """Return a rebased draft that begins at `new`, and stores the older versions of files that its agent saw.

    The agent's conversation may still hold those versions.

    Args:
        stored: the draft on `new`.
        held: the snapshot of the former workspace that the agent began with, and only its own changes on top.
        new: the snapshot of the new workspace.
    """
    draft = stored.proposal.payload
    session = stored.session
    assert isinstance(draft, Proposed), "a draft holds edits"
    record = replace(stored.proposal, payload=replace(draft, began=new.number, notices=(), known_changes=()))
    if session is None:
        return replace(stored, proposal=record)
    # The notices end with their workspace. If these versions stayed, the agent would be asked again.
    settled = {notice.path for notice in draft.notices if notice.change == BRANCH_CHANGE}
    known = {file.path: file.content for file in session.known if file.path not in settled}
    room = MAX_KNOWN_BYTES
    differing = set(new.files.since(held.files)) - known.keys()
    for path in sorted(differing, key=lambda path: (path not in draft.reads, path)):
        entry = held.files.get(path)
        if entry != new.files.get(path) and is_normal(path) and (entry is None or held.length(entry) <= room):
            known[path] = held.contents.read(entry.blob) if entry else b""
            room -= len(known[path])
    files = tuple(Carried(path=path, content=content) for path, content in known.items())
    return replace(stored, proposal=record, session=replace(session, known=files))
