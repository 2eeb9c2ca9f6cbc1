"""Rebases a draft onto another workspace, for a retry after its branch was merged or deleted."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.proposals import Carried, Edit, Proposed, StoredResult
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.checkouts.update import FileChange, plan_move, with_edits


class Rebased(NamedTuple):
    """A draft on the snapshot of another workspace."""

    draft: StoredResult
    conflicts: Mapping[str, str]
    """Files that could not be merged, with the reason."""
    changed: Sequence[str]
    """Files that the agent has read or edited, and that are different there."""


def rebase_draft(
    stored: StoredResult, edits: Sequence[FileChange], old: SnapshotTree, new: SnapshotTree, workspace: str
) -> Rebased:
    """Merge the edits of a draft, which were made on `old`, into the snapshot `new` of a workspace."""
    draft, session = stored.proposal.payload, stored.session
    assert isinstance(draft, Proposed), "a draft holds edits"
    mine = with_edits(old, edits)
    move = plan_move(old, new, {edit.path: edit for edit in edits}, {})
    rebased = []
    for path, entry in ({edit.path: edit.after for edit in edits} | move.files).items():
        if entry != new.files.get(path):
            contents = (new if path in move.files else mine).contents
            content = None if entry is None else contents.read(entry.blob)
            rebased.append(Edit(path=path, base=new.files.get(path), result=entry, content=content))
    used = {*draft.reads, *(read.path for read in draft.earlier), *(edit.path for edit in draft.edits)}
    changed = sorted(used & move.files.keys())
    if session is not None:
        # What the agent writes from memory must not undo the newer versions.
        known = {path: mine.contents.read(mine.files[path].blob) for path in changed if path in mine.files}
        known |= {file.path: file.content for file in session.known}
        kept = (
            Carried(path=path, content=known[path]) for path in sorted(known.keys() - move.conflicts.keys())
        )
        session = replace(session, known=tuple(kept))
    payload = replace(draft, snapshot=new.number, edits=tuple(rebased), reads=tuple(sorted(used)), earlier=())
    record = replace(stored.proposal, workspace=workspace, payload=payload)
    return Rebased(replace(stored, proposal=record, session=session), move.conflicts, changed)
