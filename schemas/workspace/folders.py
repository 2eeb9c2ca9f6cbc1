"""Notices that a proposal and a concurrent change may disagree on the name of a folder.

One of them has emptied a folder to which the other adds a file. They share no path, so the proposal would
land as it is. The fold only counts files: a merge finds out whether the folder was renamed, or deleted.
"""

from collections import Counter
from collections.abc import Iterable

from msgspec.structs import replace

from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.workspace.path_names import Names, Spelling, folded, parents_of
from codeconvoy.schemas.workspace.state import Workspace

MAX_SIZES = 16
"""The number of earlier sizes that a folder keeps. A proposal from before these is merged, to be safe."""


def folder_named(workspace: Workspace, path: str) -> Spelling:
    spellings = workspace.names.get(folded(path), ())
    return next((name for name in spellings if name.path == path), Spelling(path, 0, is_file=False))


def size_at(folder: Spelling, snapshot: int) -> int | None:
    """Return the number of files below a folder in a snapshot; None if that is too long ago."""
    later = [size for change, size in folder.sizes if change > snapshot]
    if len(later) == MAX_SIZES:
        return None
    return later[0] if later else folder.files_below


def record_sizes(names: Names, before: Workspace, paths: Iterable[str]) -> None:
    """Keep the present sizes of the folders in which the next change adds or deletes these files."""
    if before.base is None or not before.base.follows_folders:
        return
    for path in sorted({folder for file in paths for folder in parents_of(file)}):
        folder = folder_named(before, path)
        sizes = (*folder.sizes, (before.changes + 1, folder.files_below))[-MAX_SIZES:]
        spellings = names.get(folded(path)) or ()
        updated = (replace(name, sizes=sizes) if name.path == path else name for name in spellings)
        names.put(folded(path), tuple(updated))


def in_disputed_folders(workspace: Workspace, proposed: Proposed) -> tuple[str, ...]:
    """Return a proposal's paths in the folders that one side has emptied, and the other has added to."""
    added = [edit.path for edit in proposed.edits if edit.result and not edit.base]
    if not added or workspace.base is None or not workspace.base.follows_folders:
        return ()
    deleted = [edit.path for edit in proposed.edits if edit.base and not edit.result]
    kept = {folder for edit in proposed.edits if edit.result for folder in parents_of(edit.path)}
    disputed = set()
    for path in kept:
        folder = folder_named(workspace, path)
        if not folder.files_below and size_at(folder, proposed.last_seen) != 0:
            disputed.add(path)
    for path, deletions in Counter(folder for file in deleted for folder in parents_of(file)).items():
        folder = folder_named(workspace, path)
        is_emptied = path not in kept and size_at(folder, proposed.last_seen) in (None, deletions)
        if is_emptied and any(change > proposed.last_seen for change, _ in folder.sizes):
            disputed.add(path)
    return tuple(path for path in (*added, *deleted) if not disputed.isdisjoint(parents_of(path)))
