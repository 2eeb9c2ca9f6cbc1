"""Moves new files along with a renamed folder when a person's commit is merged into a workspace.

If the commit renames `lib/` to `src/`, a file that an agent has added to `lib/` moves to `src/`, and the
other way round. The workspace's fold can't notice this, since the two sides have parted at a commit, which
need not be any snapshot.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import NamedTuple

import pygit2

from codeconvoy.schemas.proposals import Edit
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.incoming import Differences, Lineage
from codeconvoy.workers.git.trees import entry_at, has_folder
from codeconvoy.workers.merge.history.folder_renames import SideChanges, compared_files, find_moves
from codeconvoy.workers.runtime.projection.protocol import SeenFile, Workspaces
from codeconvoy.workers.snapshots.folder_sizes import read_folder_sizes, touched_files


class FollowedCommit(NamedTuple):
    """The edits that merge a person's commit into a workspace, with new files moved into renamed folders."""

    differences: Differences
    """The commit's own changes."""
    edits: tuple[Edit, ...]
    """The edits that move the workspace's files."""
    conflicts: Mapping[str, str]


async def follow_folders(
    workspaces: Workspaces, repo: pygit2.Repository, lineage: Lineage, tip: str, differences: Differences
) -> FollowedCommit:
    """Move the new files of the commit `tip`, or of a workspace, into folders that the other side renamed.

    `differences` are the commit's changes, and `lineage` has the workspace's. The fold compares the commit
    with any changes that land later.
    """
    name = lineage.workspace
    committed = (Changed(path, *sides) for path, sides in differences.items())
    theirs = await asyncio.to_thread(SideChanges, committed, partial(has_folder, repo[tip].peel(pygit2.Tree)))
    sizes = await read_folder_sizes(workspaces, name, theirs.added, lineage.last)
    if not theirs.removed_folders and all(sizes.values()):  # most commits need no look at the history
        return FollowedCommit(differences, (), {})
    ours = await _workspace_side(workspaces, repo, lineage, tip, differences)
    compared = await asyncio.to_thread(list, compared_files(ours, theirs))
    wanted = {*theirs.left_behind(ours), *(path for path, _ in compared if path in ours.added)}
    versions = [await _version(workspaces, lineage, path) for path in sorted(wanted)]
    logged = {
        file.entry.blob: file.content for file in await workspaces.contents(name, versions) if file.entry
    }

    def read(blob: str) -> bytes:
        content = logged.get(blob)
        return read_blob(repo, blob) if content is None else content

    moves = await asyncio.to_thread(find_moves, ours, theirs, read)
    present = (await workspaces.entries(name, [*moves.targets.values()])).files
    own = ours.added | {path: file.entry for path, file in present.items() if file.entry}
    moves = moves.without_collisions(own.get, partial(entry_at, repo, tip))
    edits = []
    for file in versions:
        if file.entry and (target := moves.targets.get(file.path)):
            edits.append(Edit(path=file.path, base=file.entry, result=None, found_at=file.offset))
            if target not in differences:
                edits.append(Edit(path=target, base=None, result=file.entry, content=logged[file.entry.blob]))
    return FollowedCommit(
        {moves.targets.get(path, path): sides for path, sides in differences.items()},
        tuple(edits),
        moves.conflicts,
    )


async def _workspace_side(
    workspaces: Workspaces, repo: pygit2.Repository, lineage: Lineage, tip: str, differences: Differences
) -> SideChanges:
    """Return the workspace's changes since its merge base with `tip`."""
    published = await workspaces.changes(lineage.workspace, 0, lineage.since) if lineage.since else ()

    def since_merge_base(file: Changed) -> Changed:
        if file.path in differences:
            return file._replace(before=differences[file.path][0])
        return file._replace(before=entry_at(repo, tip, file.path))

    touched = touched_files((*published, *lineage.changes)).values()
    files = await asyncio.to_thread(
        list, (since_merge_base(file) for file in touched if is_normal(file.path))
    )
    deleted = (file.path for file in files if file.before and not file.after)
    sizes = await read_folder_sizes(workspaces, lineage.workspace, deleted, lineage.last)
    return SideChanges(files, lambda folder: sizes[folder] > 0)


async def _version(workspaces: Workspaces, lineage: Lineage, path: str) -> SeenFile:
    versions = await workspaces.versions(lineage.workspace, path)
    return [version for version in versions if version.change <= lineage.last][-1]
