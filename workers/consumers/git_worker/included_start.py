"""Lets a job that began with `--include-uncommitted` follow the branch on which those changes were made."""

import asyncio

from msgspec.structs import replace

from codeconvoy.schemas.tasks import ImportWork
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.source import Local, Source, ref_tip
from codeconvoy.workers.result.included_work import branch_below, next_base


def branch_to_follow(source: Source, work: ImportWork) -> str:
    """Return the user's branch if a job's ref is the commit made by `--include-uncommitted`; else empty.

    The job then follows that branch instead of its ref. That may take a new workspace, so the result is also
    empty for a job that names its workspace or its branch, or has a pull request.
    """
    may_move = work.follows_ref and work.chooses_workspace and not (work.branch or work.pull_request)
    is_first = not (work.is_again or work.earlier_workspace)
    if not (may_move and is_first and isinstance(source.location, Local)):
        return ""
    branch = branch_below(source.repo, source.commit) if work.ref == source.commit else ""
    return branch if branch and ref_tip(source, branch) else ""


async def with_included(source: Source, work: ImportWork, asked: Base, included: str) -> Base:
    """Return the base of a new workspace, with the uncommitted changes of the commit `included`, if any."""
    if not included or asked.identity is None:
        return asked
    asked = replace(asked, identity=replace(asked.identity, included=included))
    commit = await asyncio.to_thread(next_base, source.repo, asked, is_whole=work.ref == included)
    return replace(asked, commit=commit)
