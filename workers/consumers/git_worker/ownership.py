"""Decides whose pending work a job may build on if it names no workspace.

A workspace belongs to the owner of the job that has opened it. Jobs without an owner share their workspaces,
but may come from unrelated people (*strangers*), so they don't build on work that has failed its check. A
workspace from before jobs had owners is *adopted* by the first user of a client who continues it.
"""

from collections.abc import Sequence
from itertools import islice

from msgspec.structs import replace

from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.named_checks import is_same_check
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.consumers.git_worker.moving.plan import read_jobs
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.project_settings.choice import directory_check
from codeconvoy.workers.result.lifetime import why_unfit
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

_RECENT_JOBS = 10
"""The number of a workspace's latest jobs that are examined. Each has examined those before it."""


def owner_of(view: WorkspaceView, known: Sequence[WorkspaceView]) -> str | None:
    """Return the owner of the workspace `view`, one of the `known` workspaces of a ref.

    A workspace from before jobs had owners belongs to the user who has adopted one of the ref's workspaces.
    Return None if nobody has.
    """
    if view.base.owner is not None:
        return view.base.owner
    return next((other.base.adopted_by for other in known if other.base.adopted_by), None)


def owned_by(owner: str, known: Sequence[WorkspaceView], *, may_adopt: bool) -> list[WorkspaceView]:
    accepted = (owner, None) if may_adopt or not owner else (owner,)
    return [view for view in known if owner_of(view, known) in accepted]


def with_successors(name: str, known: Sequence[WorkspaceView]) -> list[WorkspaceView]:
    """Return a workspace and those that have replaced it one after the other, the oldest first."""
    line: dict[str, WorkspaceView] = {}
    for view in known:
        if view.name == name or view.base.follows in line:
            line[view.name] = view
    return list(line.values())


async def why_red(access: WorkspaceAccess, name: str, asked: Base, named_branch: str = "") -> str:
    """Return why a job without an owner must not build on the workspace `name`; empty if it may.

    The workspace may have work that has failed its check or was never checked, or a check that the job can't
    run.
    """
    view = await access.view(name)
    branch = view.base.branch
    # A new workspace could not have the branch that the job names.
    stays = named_branch == branch and (_has_passed(view) or view.gate.green is not None)
    if view.base.check and not (asked.check or stays) and (unfit := why_unfit(view.base, asked)):
        return unfit  # the job could not run the check, and tasks with a path land past a gate
    if access.jobs is None or not (view.base.check or view.base.prepare) or _has_passed(view):
        return ""
    last_changes: dict[str, int] = {}
    for change in reversed(await access.workspaces.changes(name)):
        if change.job_id and not change.commit:
            last_changes.setdefault(change.job_id, change.number)
    for job_id, number in islice(last_changes.items(), _RECENT_JOBS):
        job = await access.jobs.job(job_id)
        if job is None or job.spec is None:
            continue
        if (check := last_check(job)) is not None:
            if check.passed:
                return ""
            return f"{branch} has work of job {job_id}, which has failed its check"
        if job.spec.check and number > (view.gate.green or 0):
            return f"{branch} has unchecked work of job {job_id}"
    return ""


async def add_shared_check(
    access: WorkspaceAccess, view: WorkspaceView, task: Task, work: ImportWork, result: Imported
) -> Imported:
    """Make a job without an owner or a check run the check of the workspace that it shares with other jobs.

    The check is added to the import's `result`. That is not needed if the workspace has a gate, which checks
    every job. If the job has another `prepare` or directory, the check may fail on good work, so the job does
    not take it on as its own, and only runs it before it publishes.
    """
    base = view.base
    is_shared = work.chooses_workspace and not (task.owner or base.owner or base.adopted_by)
    if not (is_shared and base.check) or work.check or base.gate:
        return result
    shared = _check_of(base, await read_jobs(access, task, view.name))
    is_prepared_alike = (shared.prepare, shared.directory) == (work.prepare, task.directory)
    return replace(result, shared_check=shared, inherited_check=base.check if is_prepared_alike else "")


def _check_of(base: Base, jobs: Sequence[JobState]) -> DirectoryCheck:
    """Return a workspace's check. Without a gate, only the jobs that have run it know all its settings."""
    known = DirectoryCheck(directory=base.directory, check=base.check, prepare=base.prepare or "")
    for job in sorted(jobs, key=lambda job: (_has_passed_check(job), job.submitted_at)):
        spec = job.spec
        if spec is None or job.owner or (spec.repository, spec.ref) != (base.repository, base.ref):
            continue
        is_prepared_alike = base.prepare in (None, spec.prepare) and spec.directory == base.directory
        if is_prepared_alike and is_same_check(spec.check, base.check):
            known = directory_check(base.check, spec)
    return known


def _has_passed_check(job: JobState) -> bool:
    check = last_check(job)
    return check is not None and check.passed


def with_shared_check(base: Base, earlier: Base) -> Base:
    """Give a new workspace without an owner or a check the check of the `earlier` one that it replaces.

    The carried work may be that of other people's jobs, and stays under their check.
    """
    if base.owner == "" and earlier.check and not (base.check or why_unfit(earlier, base)):
        return replace(base, check=earlier.check, gate=base.gate or earlier.gate)
    return base


def _has_passed(view: WorkspaceView) -> bool:
    published = view.published
    return (
        published is not None
        and published.change == view.changes
        and published.checked_commit == published.commit
    )
