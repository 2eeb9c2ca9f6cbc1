"""Gives a new job the checks that convoy.toml has now for the result that it will continue."""

import asyncio
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.continuing.successor import with_checks_of
from codeconvoy.orchestrator.actions.project.current_settings import with_pulled_settings
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job_spec import JobSpec, Retry, workspace_for, workspace_of_owner
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.publish import branch_tip
from codeconvoy.workers.git.source import Source, open_source, ref_name
from codeconvoy.workers.result.identity import (
    RepositoryIdentity,
    read_followed,
    repository_name,
    series_of_ref,
)
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.runtime.projection.workspace_index import by_owner


async def with_present_checks(fleet: Fleet, spec: JobSpec) -> JobSpec:
    """Give a new job the checks of the result's other directories, of its lender and of its remote base.

    Raises:
        BadInput: the convoy.toml of such a directory is invalid.
    """
    if spec.changes_nothing or spec.retry != Retry():
        return spec
    spec = await asyncio.to_thread(with_pulled_settings, spec, fleet.cache)
    with suppress(Unavailable, RedisError):  # the job is submitted all the same, and runs the recorded checks
        if spec.workspace:
            view = await read_followed(fleet.workspaces(), spec.workspace)
        else:
            view = await _find_pending(fleet, spec)
        if view is not None and await asyncio.to_thread(_may_have_others, view, spec):
            return await with_checks_of(fleet, view, spec, follows_user=True)
    return spec


async def _find_pending(fleet: Fleet, spec: JobSpec) -> WorkspaceView | None:
    """Return the last workspace that a job's owner has for its ref, unless it was merged or deleted."""
    workspaces = fleet.workspaces()
    source = await asyncio.to_thread(open_source, spec.repository, spec.ref, fleet.cache)
    ref = await asyncio.to_thread(ref_name, source, spec.ref)
    owner = spec.owner
    spelled = workspace_for(spec.repository, spec.ref)
    shared = await series_of_ref(workspaces, RepositoryIdentity(spec.repository), ref, spelled)
    names = []
    for first in (*shared, *(workspace_of_owner(first, owner) for first in shared)):
        names.append(first)
        for opener in (None, owner):
            numbers = await workspaces.numbers(by_owner(first, opener, spec.branch), 1)
            names += (f"{first}-{number}" for number in numbers)
    if spec.branch:  # the index lacks a branch that is named after its workspace
        names.append(spec.branch.removeprefix("convoy/"))
    views = filter(None, [await read_followed(workspaces, name) for name in reversed(names)])
    own = (
        view
        for view in views
        if view.base.ref == ref and view.base.owner in (None, owner) and spec.branch in ("", view.base.branch)
    )
    last = max(own, key=lambda view: view.base.identity.since if view.base.identity else 0, default=None)
    return None if last is None or await asyncio.to_thread(_is_over, last, source) else last


def _is_over(view: WorkspaceView, source: Source) -> bool:
    published = view.published
    if published is None or published.red_branch or published.change < view.changes or view.has_pull_request:
        return False
    tip = branch_tip(source, view.base.branch)
    return tip is None or contains(source.repo, source.commit, tip)


def _may_have_others(view: WorkspaceView, spec: JobSpec) -> bool:
    """Return whether a job may be held to more than its own check. Reading jobs would delay every start."""
    base = view.base
    if base.branch == base.ref:  # agents write to this branch
        return False
    if repository_name(spec.repository) != repository_name(base.repository, base.identity):
        return False
    may_have_several = (
        base.gate.other_checks if base.gate else base.carried_by or spec.workspace or spec.branch
    )
    borrows = base.check and not spec.check
    return bool(may_have_several or borrows) or (base.gate or base).directory != spec.directory
