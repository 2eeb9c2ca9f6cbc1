"""Reads the files that a pull request's base would have after its merge."""

import asyncio
from dataclasses import replace

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.git.remote.pull_heads import merge_in_order
from codeconvoy.workers.git.source import fetch_commits, open_commits
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.runtime.projection.protocol import Workspaces
from codeconvoy.workers.snapshots.repositories import WorkspaceRepositories
from codeconvoy.workers.snapshots.snapshots import SnapshotTree, read_base


class MergedHeads(msgspec.Struct, frozen=True, tag=True):
    """The base of a pull request, after the merge of some heads."""

    head: str
    """The pull request's own head."""
    base: str
    heads: tuple[str, ...]


async def read_trial_merge(
    workspaces: Workspaces, files: FileReader, workspace: str, merge: MergedHeads
) -> SnapshotTree | None:
    """Return the merged files; None if there is a conflict.

    Raises:
        AgentError: the workspace or the base is gone.
    """
    if (view := await read_followed(workspaces, workspace)) is None:
        raise AgentError(f"workspace {workspace!a} is gone")
    return await asyncio.to_thread(_merge, files, view.base, merge)


def _merge(files: FileReader, origin: Base, merge: MergedHeads) -> SnapshotTree | None:
    source = open_commits(origin.repository, [merge.head, merge.base, *merge.heads], files.cache)
    fetch_commits(source, [merge.base, *merge.heads])
    if merge.base not in source.repo:
        raise AgentError(f"the runner can't fetch that commit from {origin.repository}")
    if (commit := merge_in_order(source.repo, merge.base, merge.heads)) is None:
        return None
    merged = replace(source, commit=commit)
    return read_base(WorkspaceRepositories(merged, origin.ref, files.cache, files.submodule_hosts))
