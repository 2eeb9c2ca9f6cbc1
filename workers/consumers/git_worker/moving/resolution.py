"""Lets a carried change keep the lines with which a person has resolved its earlier conflict in git."""

import asyncio
from collections.abc import Collection, Mapping

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.carried import CarriedChange, CarriedResolution
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.source import fetch_commits
from codeconvoy.workers.git.trees import entry_at
from codeconvoy.workers.result.resolved_lines import TextEdit, is_plain_merge, share_of
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits


async def as_resolved(
    snapshots: Snapshots, carried: CarriedChange, old: SnapshotTree, edits: list[FileChange]
) -> tuple[SnapshotTree, list[FileChange]]:
    """Return the base files and the edits of a carried change, as a person has resolved its conflict.

    In each resolved file, the edit then leads from the user's branch to the change's share of the person's
    version. Without such a resolution, `old` and `edits` are returned as they are.

    Raises:
        AgentError: the person's commit is gone.
    """
    if (resolution := carried.resolution) is None:
        return old, edits
    source = old.repositories.source
    await asyncio.to_thread(fetch_commits, source, [resolution.commit])
    if resolution.commit not in source.repo:
        raise AgentError(f"commit {resolution.commit[:12]}, which has resolved its conflict, is gone")
    by_path = {edit.path: edit for edit in edits}
    for file in resolution.files:
        if not (resolution.is_whole or (file.is_resolved and file.path in carried.paths)):
            continue
        originals = {
            number: await read_edit(snapshots, carried.workspace, number, file.path)
            for number in (*file.lacking, *file.others)
        }
        numbers = file.lacking if resolution.is_whole else carried.numbers
        sides = await asyncio.to_thread(_sides, source.repo, resolution, file.path, originals, numbers)
        if sides is not None:
            before, after = sides
            old = with_edits(old, [before])
            by_path[file.path] = FileChange(file.path, before.after, after.after, after.content)
    return old, [edit for edit in by_path.values() if edit.before != edit.after]


async def read_edit(snapshots: Snapshots, workspace: str, number: int, path: str) -> TextEdit:
    trees = [await snapshots.read(workspace, one) for one in (number - 1, number)]
    return TextEdit(*(one.contents.read(one.files[path].blob) if path in one.files else b"" for one in trees))


def _sides(
    repo: pygit2.Repository,
    resolution: CarriedResolution,
    path: str,
    originals: Mapping[int, TextEdit],
    numbers: Collection[int],
) -> tuple[FileChange, FileChange] | None:
    """Return a file without and with some changes; None if their original edits still hold."""
    before = read_file(repo, resolution.onto, path)
    after = read_file(repo, resolution.commit, path)
    if not originals:  # no goal has a share in it
        return before, after
    if before.after is None or after.after is None or before.after.mode != after.after.mode:
        return before, after if next(iter(originals)) in numbers else before
    resolved = TextEdit(before.content or b"", after.content or b"")
    if not resolution.is_whole and is_plain_merge(resolved, (originals[one] for one in sorted(originals))):
        return None
    content = share_of(numbers, resolved, originals)
    return before, FileChange(path, None, replace(after.after, blob=blob_id(content)), content)


def read_file(repo: pygit2.Repository, commit: str, path: str) -> FileChange:
    entry = entry_at(repo, commit, path)
    if entry is None or entry.mode is Mode.SUBMODULE:
        return FileChange(path, None, None, None)
    return FileChange(path, None, entry, read_blob(repo, entry.blob))
