"""Finds out whether all goals have been carried back into a workspace that was reset to a new base.

`workers.result.resets` explains resets.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.errors import Paused
from codeconvoy.schemas.job.branch.carrying import lacking_goals
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.consumers.git_worker.moving.plan import read_jobs
from codeconvoy.workers.consumers.git_worker.read_ledger import read_kept_changes
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.result.carrying import originals_of
from codeconvoy.workers.result.resets import Originals, is_part_of_update, is_rewind, last_reset, reset_id
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView


@dataclass(frozen=True, slots=True)
class OpenReset:
    """A reset of a workspace to a new base that is not published yet, and how far its goals are back."""

    change: Change
    lacks_work: bool
    originals: Originals
    has_new_work: bool = False
    """A change that is no copy has landed since."""

    @property
    def end(self) -> int:
        """The number of the last change that was carried back after the reset, or else of the reset itself.

        The result branch must not be published up to any earlier change, since it would then lose goals.
        """
        return max((self.change.number, *self.originals))


async def unpublished_changes(access: WorkspaceAccess, view: WorkspaceView) -> Sequence[Change]:
    published = view.published.change if view.published else 0
    return await access.workspaces.changes(view.name, published, view.changes)


async def has_open_reset(access: WorkspaceAccess, view: WorkspaceView) -> bool:
    return last_reset(await unpublished_changes(access, view)) is not None


async def read_open_reset(access: WorkspaceAccess, task: Task, source: Source) -> OpenReset | None:
    if not await has_open_reset(access, await access.view(task.workspace)):
        return None
    # The jobs are read first, so the workspace has each copy that they report.
    jobs = await read_jobs(access, task, task.workspace)
    await access.workspaces.catch_up(task.workspace)
    view = await access.view(task.workspace)
    changes = await unpublished_changes(access, view)
    if (reset := last_reset(changes)) is None:
        return None
    originals = originals_of(view.name, changes, jobs)
    if is_rewind(reset):
        return OpenReset(reset, True, originals)
    base = next(change.commit for change in reversed(changes) if change.taken_from == reset.taken_from)
    kept = await read_kept_changes(access, view, replace(source, commit=base), jobs, is_continued=True)
    later = (change for change in changes if change.number > reset.number)
    has_new_work = not all(is_part_of_update(change, originals) for change in later)
    return OpenReset(reset, any(one.workspace == view.name for one in kept.lacking), originals, has_new_work)


async def wait_for_other_carrier(access: WorkspaceAccess, task: Task, view: WorkspaceView) -> None:
    """Postpone a job's import while another job carries the workspace's goals back after a reset.

    Until that is done, the postponed job could not publish its own work.

    Raises:
        Paused: names that job.
    """
    reset = last_reset(await unpublished_changes(access, view))
    if reset is None or access.jobs is None:
        return
    for job in await access.jobs.recent(ended=0):
        if job.job_id != task.job_id and _is_carrying(job, view.name, reset):
            reason = f"job {job.job_id[:8]} is updating {view.base.branch}"
            raise Paused("git", reason, "This job goes on after that", retry_within=3.0)


def _is_carrying(job: JobState, workspace: str, reset: Change) -> bool:
    if job.spec is None or job.ends_as is not None:
        return False
    tasks = [state.task for state in job.tasks.values() if state.status.is_open]
    if any(reset_id(task.task_id, reset.commit, reset.snapshot) == reset.task_id for task in tasks):
        return True
    # Only the job's end shows whether a goal that it could not carry waits for the user.
    return job.spec.workspace == workspace and bool(lacking_goals(job))
