"""Merges a ref into a workspace that can't be replaced: one that has a pull request, or that jobs name.

Conflicting files get the ref's version. The edits that this displaces are then carried like any others, so
the branch only gains commits, and needs no force push.
"""

import asyncio

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.paths import is_normal
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.text_merge import merge_text
from codeconvoy.workers.runtime.projection.protocol import SeenFile, WorkspaceView
from codeconvoy.workers.tasks.git.kept_changes import displacement_id
from codeconvoy.workers.tasks.git.workspace_access import WorkspaceAccess


async def merge_displacing(access: WorkspaceAccess, view: WorkspaceView, source: Source, ref: str) -> str:
    """Take in the commit of `source`, which conflicts with the workspace. Return the reason if that fails."""
    lineage = await access.lineage(view, source)
    differences, held = await access.incoming(source, lineage, source.commit)
    if differences is None:
        return ""
    files = (await access.workspaces.snapshot(view.name, [*filter(is_normal, differences)])).files
    conflicting = await asyncio.to_thread(
        lambda: [file for file in files.values() if not _merges(source, file, *differences[file.path])]
    )
    displacing = {file.path: (file.entry, differences[file.path][1]) for file in conflicting}
    task_id = displacement_id(view.name, source.commit)
    # They come last: only the last record of a large commit has this task id.
    ordered = {path: sides for path, sides in differences.items() if path not in displacing} | displacing
    reason = await access.propose_commit(source, lineage, task_id, ordered, source.commit, ref, held=held)
    if not reason:
        await access.withdraw_conflicts(source, lineage, source.commit)
    return reason


def _merges(source: Source, file: SeenFile, base: Entry | None, theirs: Entry | None) -> bool:
    if file.entry in (base, theirs):
        return True
    if file.entry is None or base is None or theirs is None:
        return False
    if any(entry.mode in (Mode.SYMLINK, Mode.SUBMODULE) for entry in (file.entry, base, theirs)):
        return False
    ours = read_blob(source.repo, file.entry.blob) if file.content is None else file.content
    sides = Sides(read_blob(source.repo, base.blob), ours, read_blob(source.repo, theirs.blob))
    return merge_text(sides) is not None
