"""Writes the commits of a workspace's changes, with the contents from the log. No branch is moved."""

import asyncio
from collections.abc import Sequence

import msgspec

from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.paths import is_normal
from codeconvoy.workers.git.commits import Landed, Rules, write_commits
from codeconvoy.workers.git.identity import read_identity
from codeconvoy.workers.git.incoming import Lineage, contains, incoming
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import files_of, hides_files
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile
from codeconvoy.workers.tasks.git_work.workspace_access import WorkspaceAccess

_MAX_NAMED = 50
_BATCH = 200
"""The number of changes that are written at once. Their contents are all in memory."""


async def write_changes(
    access: WorkspaceAccess,
    source: Source,
    lineage: Lineage,
    start: str,
    changes: Sequence[Change],
    tip: str | None,
    ref: str | None,
    *,
    defuses: bool = False,
) -> str:
    """Write a commit for each change. The last one contains the branch's present tip."""
    repo = source.repo
    paths = {path for change in changes for path, _, _ in change.files}
    with await access.attributes(source, lineage.workspace, paths) as attributes:
        is_filtered = any(map(attributes.filter_of, paths))
        committed = await _committed_blobs(access, source, lineage) if is_filtered else ()
        hidden = {path for path in paths if hides_files(repo, lineage.base, path)}
        rules = Rules(attributes, committed, hidden, defuses)
        rules.check(changes)
        commit = start
        for first in range(0, len(changes), _BATCH):
            batch = changes[first : first + _BATCH]
            commit = await _write_batch(access, source, lineage, commit, batch, rules)

        async def merge(parent: str, other: str) -> str:
            """Merge a commit that took no number, since the workspace already had its edits."""
            message = f"Merge commit '{other[:12]}'"
            taken = msgspec.structs.replace(changes[-1], files=(), commit=other, message=message)
            return await _write_batch(access, source, lineage, parent, [taken], rules)

        if tip is not None and not contains(repo, commit, tip):
            commit = await merge(commit, tip)
        if ref is not None and changes:
            # After a squash, git needs this parent to merge later edits of the same lines into the ref.
            squashed = await asyncio.to_thread(incoming, repo, ref, [commit])
            if any(map(is_normal, squashed or ())):
                commit = await merge(commit, ref)
    return commit


async def _committed_blobs(access: WorkspaceAccess, source: Source, lineage: Lineage) -> set[str]:
    """Return the blobs of the base commit, and of all commits that the workspace has taken in."""
    base = await asyncio.to_thread(files_of, source.repo, lineage.base)
    changes = await access.workspaces.changes(lineage.workspace)
    taken = (after for change in changes if change.commit for _, _, after in change.files)
    return {entry.blob for entry in (*base.values(), *taken) if entry}


async def _write_batch(
    access: WorkspaceAccess,
    source: Source,
    lineage: Lineage,
    parent: str,
    changes: Sequence[Change],
    rules: Rules,
) -> str:
    wanted = [
        SeenFile(path, after, change.number, change.offset)
        for change in changes
        for path, _, after in change.files
        if after is not None
    ]
    read = await access.workspaces.contents(lineage.workspace, wanted)
    contents: dict[int, dict[str, bytes]] = {change.number: {} for change in changes}
    for file in read:
        if file.content is not None:
            contents[file.change][file.path] = file.content

    def write() -> str:
        landed = []
        heads = [parent]
        for change in changes:
            if change.commit and change.commit not in source.repo:
                reason = f"commit {change.commit[:12]}, which change {change.number} has taken in, is gone"
                remedy = f"Push it again, to any branch. {how_to_get(lineage.workspace, changes)}"
                raise GitUnavailable("git repository", reason, remedy)
            differences = incoming(source.repo, change.commit, heads) if change.commit else None
            if differences is None:
                landed.append(Landed(change, contents[change.number]))
                continue
            unlisted = {path: sides for path, sides in differences.items() if not is_normal(path)}
            landed.append(Landed(change, contents[change.number], change.commit, unlisted))
            heads.append(change.commit)
        identity = read_identity(access.identity, source)
        return write_commits(source.repo, lineage.workspace, parent, landed, rules, identity)

    return await asyncio.to_thread(write)


def how_to_get(workspace: str, changes: Sequence[Change]) -> str:
    """Name the files of changes that can't be published, and the command that prints them."""
    paths = sorted({path for change in changes if not change.commit for path, _, _ in change.files})
    command = f"convoy state --workspace {workspace} --raw PATH"
    return f"`{command}` prints each unpublished file: {first_names(paths, _MAX_NAMED)}"
