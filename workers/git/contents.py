"""Reads the contents of a workspace's files: from the Kafka log, or from git if the log lacks them."""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pygit2

from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.proposals import IN_GIT
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.pruned import borrow, open_base
from codeconvoy.workers.git.source import fetch_commits
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, WorkspaceFiles


async def read_contents(
    workspaces: WorkspaceFiles, workspace: str, files: Sequence[SeenFile], base: Base, cache: Path
) -> Sequence[SeenFile]:
    """Return the same files with their contents: from the log, or from git if they are only there.

    `cache` is the directory in which mirrors of URLs are kept.

    Raises:
        BadInput: the repository can't be opened.
        Unavailable: a content is neither on the log nor in the repository.
    """
    from_log = await workspaces.contents(workspace, files)
    wanted = {file.entry.blob for file in from_log if is_in_git(file) and file.entry is not None}
    if not wanted:
        return from_log
    repo = await open_with(workspaces, workspace, wanted, base, cache)
    return fill(from_log, await asyncio.to_thread(read_blobs, repo, wanted))


async def open_with(
    workspaces: WorkspaceFiles, workspace: str, blobs: Collection[str], base: Base, cache: Path
) -> pygit2.Repository:
    """Open a workspace's repository, and try to fetch or borrow from the cache those `blobs` that it lacks.

    A blob that can't be found is no error here. Reading it fails later.

    Raises:
        BadInput: the repository can't be opened.
        Unavailable: the repository can't be reached.
    """
    source = await asyncio.to_thread(open_base, base, cache)
    if not all(blob in source.repo for blob in blobs):
        taken = [change.commit for change in await workspaces.changes(workspace) if change.commit]
        await asyncio.to_thread(fetch_commits, source, taken)
        await asyncio.to_thread(borrow, source, taken, cache)
    return source.repo


def changed_since(known: Mapping[str, SeenFile], changes: Sequence[Change]) -> dict[str, SeenFile]:
    """Return the last version of each file that `changes` touch, with the log offset of its content.

    If a change leaves the content as it was, the offset is that of the earlier version, as in `known`.
    """
    files: dict[str, SeenFile] = {}
    for change in changes:
        for path, before, after in change.files:
            offset = change.offset
            if before is not None and after is not None and before.blob == after.blob:
                there = files.get(path) or known.get(path)
                offset = there.offset if there is not None else IN_GIT
            files[path] = SeenFile(path, after, change.number, offset)
    return files


def is_in_git(file: SeenFile) -> bool:
    return file.content is None and file.entry is not None and file.entry.mode is not Mode.SUBMODULE


def fill(files: Iterable[SeenFile], blobs: Mapping[str, bytes]) -> Sequence[SeenFile]:
    """Return `files`, with each missing content taken from `blobs`, which are by blob id."""
    return [
        replace(file, content=blobs.get(file.entry.blob))
        if file.content is None and file.entry is not None
        else file
        for file in files
    ]


def read_blobs(repo: pygit2.Repository, blobs: Iterable[str]) -> dict[str, bytes]:
    """Return the contents of blobs, by id.

    Raises:
        Unavailable: one is not in the repository.
    """
    return {blob: read_blob(repo, blob) for blob in blobs}


def read_blob(repo: pygit2.Repository, blob: str) -> bytes:
    """Read the content of a blob.

    Raises:
        Unavailable: it is not in the repository.
    """
    stored = repo.get(blob)
    if not isinstance(stored, pygit2.Blob):
        remedy = "Fetch it: a partial or shallow clone lacks objects"
        raise GitUnavailable("git repository", f"{repo.path} has no blob {blob}", remedy)
    return stored.data
