"""Writes the commits of a workspace's changes, with the contents from the log. No branch is moved."""

import asyncio
from collections.abc import Sequence
from itertools import takewhile

import msgspec
import pygit2

from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess, differences_to
from codeconvoy.workers.git.incoming import Lineage, contains, incoming
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import files_of, hides_files
from codeconvoy.workers.git.writing.commits import Joined, Landed, Rules, write_commits
from codeconvoy.workers.git.writing.identity import Identity, read_identity
from codeconvoy.workers.result.resets import Originals, is_reset, split_at_updates
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile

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
    base: Base,
    has_pull_request: bool,
) -> str:
    """Write a git commit for each change on top of `start`, and return the last commit. No branch is moved.

    A reset and the changes that were carried back after it, which are the keys of `originals`, share one
    commit. The last commit descends from `tip`, the result branch's present tip. If the first changes only
    merge new commits of the user's branch, they get no merge commits: the result branch begins on those.
    """
    repo = source.repo
    followed = base.ref
    paths = {path for change in changes for path, _, _ in change.files}
    with await access.attributes(source, lineage.workspace, paths) as attributes:
        is_filtered = any(map(attributes.filter_of, paths))
        committed = await _committed_blobs(access, source, lineage) if is_filtered else ()
        hidden = {path for path in paths if hides_files(repo, lineage.base, path)}
        rules = Rules(attributes, committed, hidden, has_pull_request, base.has_short_trailers)
        rules.check(changes)
        skipped = await asyncio.to_thread(_fast_forwarded, repo, lineage, changes, followed)
        commit = skipped[-1].commit if skipped else start
        new_base = commit if skipped else ""
        identity = await asyncio.to_thread(read_identity, access.identity, source)

        async def write_each(parent: str, run: Sequence[Change], author: Identity | None) -> str:
            for first in range(0, len(run), _BATCH):
                batch = run[first : first + _BATCH]
                parent = await _write_batch(access, source, lineage, parent, batch, rules, author, new_base)
            return parent

        base_ref = followed if has_pull_request else None
        for update, run in split_at_updates(changes[len(skipped) :], originals, base_ref):
            if update is None:
                commit = await write_each(commit, run, identity)
                continue
            files = await write_each(commit, run, None)  # only for their tree, so they are not signed
            parent, joined = await asyncio.to_thread(_join, repo, commit, files, update, run, originals)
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


def _fast_forwarded(
    repo: pygit2.Repository, lineage: Lineage, changes: Sequence[Change], ref: str
) -> Sequence[Change]:
    """Return a workspace's first changes if they only lead to a later commit of `ref`, and work follows."""
    taken = list(takewhile(lambda change: change.commit, changes))
    if not 0 < len(taken) < len(changes) or taken[0].number > 1:
        return ()
    if any(is_reset(change) or change.taken_from not in ("", ref) for change in taken):
        return ()
    last = taken[-1]
    earlier = (lineage.base, *(change.commit for change in taken))
    if last.commit not in repo or not all(contains(repo, last.commit, commit) for commit in earlier):
        return ()
    if any(map(is_normal, differences_to(repo, lineage, last.number, last.commit))):
        return ()
    return taken


def _join(
    repo: pygit2.Repository,
    start: str,
    files: str,
    update: Change,
    run: Sequence[Change],
    originals: Originals,
) -> tuple[str, Landed]:
    """Return the first parent and the rest of the one commit that an update adds to the commit `start`."""
    taken = [change for change in run if change.taken_from]
    for change in taken:  # people's pushes stay on the first-parent line, so the base is the second parent
        if change.taken_from != update.taken_from and contains(repo, change.commit, start):
            start = change.commit
    parents = [start]
    for change in reversed(taken):
        if not any(contains(repo, parent, change.commit) for parent in parents):
            parents.append(change.commit)
    base = next(
        change for change in reversed(run) if change.commit and change.taken_from == update.taken_from
    )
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
    replacing = run if is_reset(update) else ()  # a plain merge leaves the earlier commits' edits in place
    includes = tuple((change.number, originals.get(change.number, ())) for change in replacing)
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
    new_base: str,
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
        landed: list[Landed] = []
        heads = [parent]
        for change in changes:
            if change.commit and change.commit not in source.repo:
                reason = f"commit {change.commit[:12]}, which change {change.number} has taken in, is gone"
                remedy = f"Push it again, to any branch. {how_to_get(lineage.workspace, changes)}"
                raise GitUnavailable("git repository", reason, remedy)
            differences = incoming(source.repo, change.commit, heads) if change.commit else None
            if differences is None:
                base = new_base if parent == new_base and not landed else ""
                landed.append(Landed(change, contents[change.number], base=base))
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
