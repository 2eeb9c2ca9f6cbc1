"""Publishes the changes of a workspace: one commit each, in their order, on the workspace's branch."""

import asyncio
from collections.abc import Iterator, Sequence

import msgspec

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.paths import is_normal
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.git.commits import Landed, Rules, write_commits
from codeconvoy.workers.git.identity import read_identity
from codeconvoy.workers.git.incoming import Lineage, contains, incoming
from codeconvoy.workers.git.pruned import open_base, restore
from codeconvoy.workers.git.publish import check_not_checked_out, move_branch
from codeconvoy.workers.git.source import Source, ref_tip
from codeconvoy.workers.git.trees import entry_at, files_of, hides_files
from codeconvoy.workers.projection.protocol import Change, SeenFile, WorkspaceView
from codeconvoy.workers.tasks.git.result_branch import read_branch, take_in_branch
from codeconvoy.workers.tasks.git.workspace_access import WorkspaceAccess

_TRIES = 5
"""Publications that others may overtake before the task is put off."""
_MAX_NAMED = 50
_BATCH = 200
"""Changes that are written at once: their contents are in memory."""


async def publish_changes(access: WorkspaceAccess, task: Task) -> Proposed:
    """Bring the workspace's branch up to its last change.

    Raises:
        BadInput: the branch can't be moved without losing something; names what to do.
        Unavailable: the repository can't be reached or written, or the branch is checked out or keeps moving.
    """
    await access.workspaces.snapshot(task.workspace, (), task.after)  # waits until it is there
    await access.workspaces.catch_up(task.workspace)
    view = await access.view(task.workspace)
    source = await _open(access, view)
    for _ in range(_TRIES):
        view, tip = await read_branch(access, view.name, source)
        if conflict := await take_in_branch(access, task, view, source, tip):
            reason = f"commit {str(tip)[:12]} on {view.base.branch!a} is not taken in: {conflict}"
            raise BadInput(
                "branch", reason, "Resolve it (convoy conflicts), or move the commit to another branch"
            )
        ref, left_out = await _take_in_ref(access, await access.view(view.name), source)
        view = await access.view(view.name)
        published = await _publish(access, view, source, tip, ref)
        if published is not None:
            return Proposed(snapshot=view.changes, result=published, role=GIT_ROLE, summary=left_out)
    raise Unavailable("git", f"branch {view.base.branch!a} keeps moving", "Publish again")


async def _open(access: WorkspaceAccess, view: WorkspaceView) -> Source:
    """Open the repository, and restore the pruned commits that the unpublished changes build on."""
    published = view.published
    changes = await access.workspaces.changes(view.name, published.change if published else 0)
    try:
        source = await asyncio.to_thread(open_base, view.base, access.cache)
        if published is not None and published.commit not in source.repo:
            changes = await access.workspaces.changes(view.name)
        if changes:
            taken = [change.commit for change in changes if change.commit]
            await asyncio.to_thread(restore, source, [view.base.commit, *taken], access.cache)
    except BadInput as bad:
        if not changes:
            raise
        raise BadInput(bad.field, bad.reason, f"{bad.remedy}. {_how_to_get(view.name, changes)}") from bad
    return source


def _how_to_get(workspace: str, changes: Sequence[Change]) -> str:
    """Name the files of changes that can't be published, and the command that prints them."""
    paths = sorted({path for change in changes if not change.commit for path, _, _ in change.files})
    command = f"convoy state --workspace {workspace} --raw PATH"
    return f"`{command}` prints each unpublished file: {first_names(paths, _MAX_NAMED)}"


async def _take_in_ref(
    access: WorkspaceAccess, view: WorkspaceView, source: Source
) -> tuple[str | None, str]:
    """Take in the workspace's ref. Returns its commit, or else why the branch goes without it."""
    tip = ref_tip(source, view.base.ref)
    if tip is None or not contains(source.repo, tip, view.base.commit):
        return None, ""
    reason = await access.take_in(source, await access.unpublished(view, source), tip, view.base.ref)
    return (None, f"without {view.base.ref} at {tip[:12]}: {reason}") if reason else (tip, "")


async def _publish(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, tip: str | None, ref: str | None
) -> Published | None:
    """Write the changes that the branch doesn't hold yet, and move it. None if it has moved meanwhile."""
    lineage = await access.unpublished(view, source)
    if tip and view.published and lineage.since and not contains(source.repo, tip, view.published.commit):
        return None  # another worker has published since the tip was read
    start, number = await asyncio.to_thread(_start, lineage, source, tip)
    changes = list(_unwritten(source, start, lineage.after(number)))
    commit = tip if tip is not None and contains(source.repo, tip, start) else start
    is_deleted = tip is None and number > 0
    if changes or is_deleted:
        check_not_checked_out(source, view.base.branch)
        paths = {path for change in changes for path, _, _ in change.files}
        sizes = {"convoy.publish.files": len(paths), "convoy.publish.commits": len(changes)}
        with access.tracing.span("convoy.publish", sizes):
            commit = await _write(access, source, lineage, start, changes, tip, ref)
            if not await asyncio.to_thread(move_branch, source, view.base.branch, tip, commit):
                return None
    return Published(
        branch=view.base.branch,
        commit=commit,
        base_commit=view.base.commit,
        commits=view.changes,
        change=view.changes,
        rewritten=lineage.rewritten,
    )


def _unwritten(source: Source, start: str, changes: Sequence[Change]) -> Iterator[Change]:
    """The changes that need a commit after `start`. A person's rewrite of the branch is there already."""
    written: dict[str, Entry | None] = {}

    def held(path: str) -> Entry | None:
        return written[path] if path in written else entry_at(source.repo, start, path)

    for change in changes:
        is_there = change.taken_from and contains(source.repo, start, change.commit)
        if not is_there or any(held(path) != after for path, _, after in change.files):
            written.update((path, after) for path, _, after in change.files)
            yield change


def _start(lineage: Lineage, source: Source, tip: str | None) -> tuple[str, int]:
    """The commit to go on from, with its change: the newest on the branch, or the last published one."""
    known = lineage.published
    if tip is None:
        return (known.commit, known.change) if known and known.commit in source.repo else (lineage.base, 0)
    return lineage.newest_in(source.repo, tip)


async def _write(
    access: WorkspaceAccess,
    source: Source,
    lineage: Lineage,
    start: str,
    changes: Sequence[Change],
    tip: str | None,
    ref: str | None,
) -> str:
    """Write a commit for each change. The last one contains the branch's present tip."""
    repo, paths = source.repo, {path for change in changes for path, _, _ in change.files}
    with await access.attributes(source, lineage.workspace, paths) as attributes:
        is_filtered = any(map(attributes.filter_of, paths))
        committed = await _committed_blobs(access, source, lineage) if is_filtered else ()
        rules = Rules(
            attributes, committed, {path for path in paths if hides_files(repo, lineage.base, path)}
        )
        rules.check(changes)
        commit = start
        for at in range(0, len(changes), _BATCH):
            batch = changes[at : at + _BATCH]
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
    """The blobs of the base commit, and of all commits that the workspace has taken in."""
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
        landed, heads = [], [parent]
        for change in changes:
            if change.commit and change.commit not in source.repo:
                reason = f"commit {change.commit[:12]}, which change {change.number} has taken in, is gone"
                remedy = f"Push it again, to any branch. {_how_to_get(lineage.workspace, changes)}"
                raise Unavailable("git repository", reason, remedy)
            found = incoming(source.repo, change.commit, heads) if change.commit else None
            if found is None:
                landed.append(Landed(change, contents[change.number]))
                continue
            unlisted = {path: sides for path, sides in found.items() if not is_normal(path)}
            landed.append(Landed(change, contents[change.number], change.commit, unlisted))
            heads.append(change.commit)
        identity = read_identity(access.identity, source)
        return write_commits(source.repo, lineage.workspace, parent, landed, rules, identity)

    return await asyncio.to_thread(write)
