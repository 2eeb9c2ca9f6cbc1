"""Writes the commits of a workspace's changes, with the contents from the log. No branch is moved."""

import asyncio
from collections.abc import Sequence

import msgspec
import pygit2

from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.paths import is_normal
from codeconvoy.workers.git.commits import Joined, Landed, Rules, write_commits
from codeconvoy.workers.git.identity import Identity, read_identity
from codeconvoy.workers.git.incoming import Lineage, contains, incoming
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import files_of, hides_files
from codeconvoy.workers.result.resets import Originals, split_at_resets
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
    originals: Originals,
    *,
    defuses: bool = False,
) -> str:
    """Write a commit for each change, and one for a reset with its copies, which are the keys of `originals`.

    The last commit contains the branch's present tip.
    """
    repo = source.repo
    paths = {path for change in changes for path, _, _ in change.files}
    with await access.attributes(source, lineage.workspace, paths) as attributes:
        is_filtered = any(map(attributes.filter_of, paths))
        committed = await _committed_blobs(access, source, lineage) if is_filtered else ()
        hidden = {path for path in paths if hides_files(repo, lineage.base, path)}
        rules = Rules(attributes, committed, hidden, defuses)
        rules.check(changes)
        commit = start
        identity = await asyncio.to_thread(read_identity, access.identity, source)

        async def write_each(parent: str, run: Sequence[Change], author: Identity | None) -> str:
            for first in range(0, len(run), _BATCH):
                batch = run[first : first + _BATCH]
                parent = await _write_batch(access, source, lineage, parent, batch, rules, author)
            return parent

        for reset, run in split_at_resets(changes, originals):
            if reset is None:
                commit = await write_each(commit, run, identity)
                continue
            files = await write_each(commit, run, None)  # only for their tree, so they are not signed
            parent, joined = await asyncio.to_thread(_join, repo, commit, files, reset, run, originals)
            commit = await asyncio.to_thread(
                write_commits, repo, lineage.workspace, parent, [joined], rules, identity
            )

        async def merge(parent: str, other: str) -> str:
            """Merge a commit that took no number, since the workspace already had its edits."""
            message = f"Merge commit '{other[:12]}'"
            taken = msgspec.structs.replace(changes[-1], files=(), commit=other, message=message)
            return await write_each(parent, [taken], identity)

        if tip is not None and not contains(repo, commit, tip):
            commit = await merge(commit, tip)
        if ref is not None and changes:
            # After a squash, git needs this parent to merge later edits of the same lines into the ref.
            squashed = await asyncio.to_thread(incoming, repo, ref, [commit])
            if any(map(is_normal, squashed or ())):
                commit = await merge(commit, ref)
    return commit


def _join(
    repo: pygit2.Repository,
    start: str,
    files: str,
    reset: Change,
    run: Sequence[Change],
    originals: Originals,
) -> tuple[str, Landed]:
    """Return the first parent and the rest of the one commit that an update adds to the commit `start`."""
    taken = [change for change in run if change.taken_from]
    for change in taken:  # people's pushes stay on the first-parent line, so the base is the second parent
        if change.taken_from != reset.taken_from and contains(repo, change.commit, start):
            start = change.commit
    parents = [start]
    for change in reversed(taken):
        if not any(contains(repo, parent, change.commit) for parent in parents):
            parents.append(change.commit)
    base = next(change for change in reversed(run) if change.commit and change.taken_from == reset.taken_from)
    last = run[-1]
    merge = msgspec.structs.replace(
        base,
        number=last.number,
        job_id=last.job_id,
        task_id=last.task_id,
        stamp=last.stamp,
        files=(),
        message=base.message if parents[1:] else f"Adapt to {base.taken_from} at {base.commit[:12]}",
        weakened=tuple(finding for change in run for finding in change.weakened),
    )
    includes = tuple((change.number, originals.get(change.number, ())) for change in run)
    tree = str(repo[files].peel(pygit2.Tree).id)
    return start, Landed(merge, {}, joined=Joined(tree, parents[1:], includes))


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
    identity: Identity | None,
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
        return write_commits(source.repo, lineage.workspace, parent, landed, rules, identity)

    return await asyncio.to_thread(write)


def how_to_get(workspace: str, changes: Sequence[Change]) -> str:
    """Name the files of changes that can't be published, and the command that prints them."""
    paths = sorted({path for change in changes if not change.commit for path, _, _ in change.files})
    command = f"convoy state --workspace {workspace} --raw PATH"
    return f"`{command}` prints each unpublished file: {first_names(paths, _MAX_NAMED)}"
