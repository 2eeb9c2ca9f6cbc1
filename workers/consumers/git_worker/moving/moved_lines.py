"""Undoes changes in files between which code has moved, which the history of a single file can't show.

Each change is merged in reverse. So if a goal has edited a function that was later moved to another file, the
edit is undone in that file. If the goal has moved the function, it moves back with its later edits.
"""

import asyncio
from collections.abc import Sequence

from codeconvoy.workers.git.rebase.versions import Version
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.snapshots.draft_rebase import edits_between, merge_edits
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.snapshots.update import with_edits


async def revert_moved_lines(
    snapshots: Snapshots, workspace: str, own: Sequence[Change], changes: Sequence[Change]
) -> dict[str, Version | None]:
    """Undo the `own` changes in the files between which code has moved, and return these files by path.

    `changes` are all changes of the workspace. If one of the files conflicts, every value is None. The result
    is empty if no code has moved.
    """
    numbers = {change.number for change in own}
    edited = {file.path for change in own for file in change.files}
    later = (change for change in changes if change.number > own[0].number and change.number not in numbers)
    if not own or edited.isdisjoint(file.path for change in later for file in change.files):
        return {}
    tree = await snapshots.read(workspace, changes[-1].number)
    paths = set[str]()
    conflicts = set[str]()
    for change in reversed(own):
        before = await snapshots.read(workspace, change.number - 1)
        after = await snapshots.read(workspace, change.number)
        edits = await asyncio.to_thread(edits_between, after, before)
        move, merged = await asyncio.to_thread(
            merge_edits, edits, after, tree, all_rules=True, follows_moves=True
        )
        tree = with_edits(tree, merged)
        paths.update(move.moved_code)
        conflicts.update(move.conflicts)
    if paths & conflicts:
        return dict.fromkeys(sorted(paths))
    entries = {path: tree.files.get(path) for path in sorted(paths)}
    return {
        path: Version(entry, tree.contents.read(entry.blob) if entry else None)
        for path, entry in entries.items()
    }
