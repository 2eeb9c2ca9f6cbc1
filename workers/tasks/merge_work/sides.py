"""Reads the three trees of a merge: the snapshot, the newest one, and the proposal."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.object_store import Tree
from codeconvoy.workers.merge.three_way import needed_contents
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, Snapshot

MAX_RENAMES = 200
"""The most added or deleted files among which renames are detected by similarity."""


@dataclass(frozen=True, slots=True)
class MergeSides:
    """The three trees of a merge, with the paths that matter."""

    base: Tree
    ours: Tree
    theirs: Tree
    now: Snapshot
    contents: Mapping[str, bytes]
    """The contents that the merge needs, by blob id."""


async def read_sides(files: FileReader, workspace: str, proposed: Proposed, after: int = 0) -> MergeSides:
    """Read the trees of a proposal's merge, from a snapshot that includes the change `after`."""
    paths = [edit.path for edit in proposed.edits]
    base = {edit.path: edit.base for edit in proposed.edits if edit.base is not None}
    theirs = {edit.path: edit.result for edit in proposed.edits if edit.result is not None}
    now = await files.workspaces.snapshot(workspace, paths, after)
    deleted = dict[str, Entry]()
    if any(file.entry is None and file.change > proposed.snapshot for file in now.files.values()):
        changes = await files.workspaces.changes(workspace, proposed.snapshot, now.number)
        added, deleted = possible_renames(paths, base, changes)
        now = await files.workspaces.snapshot(workspace, (*paths, *added), now.number)
    base = base | deleted
    theirs = theirs | deleted
    ours = {path: file.entry for path, file in now.files.items() if file.entry is not None}
    blobs = needed_contents(base, ours, theirs)
    versions = [
        await _version(files, workspace, path, entry)
        for path, entry in deleted.items()
        if entry.blob in blobs
    ]
    contents = await _contents(files, workspace, proposed, (*versions, *now.files.values()), blobs)
    return MergeSides(base, ours, theirs, now, contents)


async def _contents(
    files: FileReader, workspace: str, proposed: Proposed, others: Sequence[SeenFile], blobs: Collection[str]
) -> Mapping[str, bytes]:
    held = {
        edit.result.blob: edit.content
        for edit in proposed.edits
        if edit.result is not None and edit.content is not None
    }
    before = [SeenFile(edit.path, edit.base, offset=edit.found_at) for edit in proposed.edits]
    edited = [SeenFile(edit.path, edit.result) for edit in proposed.edits]
    wanted = {
        file.entry.blob: file
        for file in (*edited, *before, *others)
        if file.entry is not None and file.entry.blob in blobs and file.entry.blob not in held
    }
    filled = await files.fill(workspace, list(wanted.values()))
    held |= {file.entry.blob: file.content for file in filled if file.entry and file.content is not None}
    return {blob: content for blob, content in held.items() if blob in blobs}


async def _version(files: FileReader, workspace: str, path: str, entry: Entry) -> SeenFile:
    """Return an earlier version of a file, with the place of its content."""
    versions = await files.workspaces.versions(workspace, path)
    return next((version for version in reversed(versions) if version.entry == entry), SeenFile(path, entry))


def possible_renames(
    paths: Collection[str], base: Tree, changes: Sequence[Change]
) -> tuple[dict[str, Entry], dict[str, Entry]]:
    """Return the files outside `paths` that the changes have added, and those they have deleted.

    git has to see both: else it takes a file for the new name of one that is merely similar. Only files that
    were moved as they are can be left out, as git would pair them first.
    """
    before = dict[str, Entry | None]()
    after = dict[str, Entry | None]()
    for change in changes:
        for path, old, new in change.files:
            if path not in paths:
                before.setdefault(path, old)
                after[path] = new
    added = {path: new for path, new in after.items() if new is not None and before[path] is None}
    deleted = {path: old for path, old in before.items() if old is not None and after[path] is None}
    own = {entry.blob for entry in base.values()}
    moved = {entry.blob for entry in added.values()} & {entry.blob for entry in deleted.values()} - own
    added = {path: entry for path, entry in added.items() if entry.blob not in moved}
    deleted = {path: entry for path, entry in deleted.items() if entry.blob not in moved}
    if max(len(added), len(deleted)) > MAX_RENAMES:
        return {path: entry for path, entry in added.items() if entry.blob in own}, {}
    return added, deleted
