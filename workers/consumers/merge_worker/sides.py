"""Reads the three trees of a merge: the snapshot, the newest one, and the proposal."""

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.history.folder_renames import (
    FolderMoves,
    SideChanges,
    compared_files,
    find_moves,
)
from codeconvoy.workers.merge.moved_code.trees import MAX_FILES, Trees
from codeconvoy.workers.merge.object_store import Tree
from codeconvoy.workers.merge.three_way import MergedTree, merge_trees, needed_contents
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, Snapshot
from codeconvoy.workers.snapshots.folder_sizes import read_folder_sizes, touched_files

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
    misplaced: Mapping[str, str] = field(default_factory=dict)
    """The new files that can't follow their renamed folder, with the reason. The others have followed it."""

    @property
    def trees(self) -> Trees:
        return self.base, self.ours, self.theirs

    def merge(self) -> MergedTree:
        return merge_trees(self.base, self.ours, self.theirs, self.contents).with_conflicts(self.misplaced)


async def read_sides(files: FileReader, workspace: str, proposed: Proposed, after: int = 0) -> MergeSides:
    """Read the three trees for merging a proposal: its base, the newest snapshot, and its own files.

    The newest snapshot includes at least the change `after`.
    """
    paths = [edit.path for edit in proposed.edits]
    base = {edit.path: edit.base for edit in proposed.edits if edit.base is not None}
    theirs = {edit.path: edit.result for edit in proposed.edits if edit.result is not None}
    now = await files.workspaces.snapshot(workspace, paths, after)
    deleted = dict[str, Entry]()
    if any(file.entry is None and file.change > proposed.snapshot for file in now.files.values()):
        changes = await files.workspaces.changes(workspace, proposed.snapshot, now.number)
        added, deleted = possible_renames(paths, base, changes)
        now = await files.workspaces.snapshot(workspace, (*paths, *added), now.number)
    moves = await _find_moves(files, workspace, proposed, now.number)
    if further := {*moves.targets, *moves.targets.values(), *moves.conflicts} - now.files.keys():
        # The moves hold for this snapshot only. The fold notices a later change of their folders.
        seen = {path: await files.version(workspace, path, now.number) for path in sorted(further)}
        now = Snapshot(now.number, {**now.files, **seen})
    base = base | deleted
    theirs = theirs | deleted
    ours = {path: file.entry for path, file in now.files.items() if file.entry is not None}
    moves = moves.without_collisions(ours.get, theirs.get)
    moved = {ours[path].blob for path in moves.targets if path in ours}
    ours = moves.applied_to(ours)
    theirs = moves.applied_to(theirs)
    blobs = needed_contents(base, ours, theirs) | moved
    versions = [
        await _version(files, workspace, path, entry)
        for path, entry in deleted.items()
        if entry.blob in blobs
    ]
    contents = await _contents(files, workspace, proposed, (*versions, *now.files.values()), blobs)
    return MergeSides(base, ours, theirs, now, contents, moves.conflicts)


async def read_all_sides(
    files: FileReader, workspace: str, proposed: Proposed, sides: MergeSides
) -> MergeSides | None:
    """Extend a merge's `sides` by the other files that have changed meanwhile, and by all their contents.

    Code may have moved to any of these files. Return None if there are more than `MAX_FILES`.
    """
    head = sides.now.number
    landed = touched_files(await files.workspaces.changes(workspace, proposed.last_seen, head))
    if len(landed.keys() | sides.now.files.keys()) > MAX_FILES:
        return None
    further = [file for path, file in landed.items() if path not in sides.now.files and is_normal(path)]
    seen = {file.path: await files.version(workspace, file.path, head) for file in further}
    now = Snapshot(head, {**sides.now.files, **seen})
    before = {path: old for path, old, _ in further if old}
    after = {path: new for path, _, new in further if new}
    trees = ({**before, **sides.base}, {**after, **sides.ours}, {**before, **sides.theirs})
    blobs = {entry.blob for tree in trees for entry in tree.values() if entry.mode is not Mode.SUBMODULE}
    versions = [await _version(files, workspace, path, entry) for path, entry in before.items()]
    contents = await _contents(files, workspace, proposed, (*versions, *now.files.values()), blobs)
    return MergeSides(*trees, now, contents, sides.misplaced)


async def read_last_seen(
    files: FileReader, workspace: str, proposed: Proposed, paths: Collection[str]
) -> int:
    """Return the number of the last change to `paths` that the author of a proposal has seen.

    For an agent, that follows from its snapshot. A person's commit is proposed on the newest snapshot, so the
    versions of the files on which it builds decide.
    """
    bases = ((edit.path, edit.base) for edit in proposed.edits if proposed.commit and edit.path in paths)
    versions = [await _version(files, workspace, path, base) for path, base in bases if base]
    return min((version.change for version in versions), default=proposed.last_seen)


async def _find_moves(files: FileReader, workspace: str, proposed: Proposed, head: int) -> FolderMoves:
    """Return where the new files of a proposal and of the changes up to `head` belong."""
    edited = [Changed(edit.path, edit.base, edit.result) for edit in proposed.edits]
    if all(file.before for file in edited):  # neither a new file nor a rename
        return FolderMoves()
    landed = touched_files(await files.workspaces.changes(workspace, proposed.last_seen, head)).values()
    deleted = (file.path for file in (*edited, *landed) if file.after is None)
    sizes = await read_folder_sizes(files.workspaces, workspace, deleted, head)
    proposed_sizes = Counter(sizes)
    proposed_sizes.subtract(_growth(landed))
    proposed_sizes.update(_growth(edited))
    ours = SideChanges(landed, lambda folder: sizes[folder] > 0)
    theirs = SideChanges(edited, lambda folder: proposed_sizes[folder] > 0)
    compared = [await _version(files, workspace, path, entry) for path, entry in compared_files(ours, theirs)]
    blobs = {file.entry.blob for file in compared if file.entry}
    contents = await _contents(files, workspace, proposed, compared, blobs)
    return await asyncio.to_thread(find_moves, ours, theirs, contents.__getitem__)


def _growth(files: Collection[Changed]) -> Counter[str]:
    """Return the number of files that each folder gains."""
    growth = Counter(folder for file in files if file.after for folder in parents_of(file.path))
    growth.subtract(folder for file in files if file.before for folder in parents_of(file.path))
    return growth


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
    """Return the files outside `paths` that `changes` have added and deleted, for git's rename detection.

    git has to see both kinds, or it takes a file for the new name of one that is merely similar. Only files
    that were moved without an edit are left out, as git would pair them first.
    """
    others = [file for file in touched_files(changes).values() if file.path not in paths]
    added = {path: new for path, old, new in others if new is not None and old is None}
    deleted = {path: old for path, old, new in others if old is not None and new is None}
    own = {entry.blob for entry in base.values()}
    moved = {entry.blob for entry in added.values()} & {entry.blob for entry in deleted.values()} - own
    added = {path: entry for path, entry in added.items() if entry.blob not in moved}
    deleted = {path: entry for path, entry in deleted.items() if entry.blob not in moved}
    if max(len(added), len(deleted)) > MAX_RENAMES:
        return {path: entry for path, entry in added.items() if entry.blob in own}, {}
    return added, deleted
