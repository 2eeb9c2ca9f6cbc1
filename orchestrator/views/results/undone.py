"""Finds out whether a user has taken back the changes of a job, or of some of its goals."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.job.state import JobState, Stage
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.undoes import is_undo, reverted_paths, takes_back

UNDONE = "undone"
PARTLY_UNDONE = "partly undone"
DROPPED = "dropped"
DROP_LABELS = {UNDONE: DROPPED, PARTLY_UNDONE: "partly dropped"}
"""The words for people. Programs rely on the statuses."""


@dataclass(frozen=True, slots=True)
class UndoneFiles:
    """The files and tasks of a job that `convoy undo` has reverted, and the files that are left."""

    change: Change
    """The latest change that has taken files back."""
    paths: Sequence[str]
    left: Sequence[str]
    """The files that still hold changes of the job."""
    tasks: Mapping[str, str]
    """The status of each task that has lost changes."""
    leaves_unfinished: bool = False
    """Only single goals were dropped, and another goal of the job is still to be finished or dropped."""

    @property
    def status(self) -> str:
        if self.left or self.leaves_unfinished:
            return PARTLY_UNDONE
        return UNDONE


def undone_files(
    job: JobState, changes: Sequence[Change], restored: Collection[int] = ()
) -> UndoneFiles | None:
    """Return which files and tasks of a job `convoy undo` has reverted; None if none.

    `changes` are those of the job's workspace. A change whose number is in `restored` was brought back since,
    and does not count as reverted.
    """
    if not (undoes := [change for change in changes if is_undo(change)]):
        return None
    rescued = {state.task.rescue_id: task_id for task_id, state in job.tasks.items()}
    own = [
        change
        for change in changes
        if (change.job_id == job.job_id or change.task_id in rescued) and not change.commit
    ]
    unrestored = [change for change in own if change.number not in restored]
    undoes = [undo for undo in undoes if any(takes_back(undo, change) for change in unrestored)]
    if not undoes:
        return None
    by_task: dict[str, list[Change]] = {}
    for change in own:
        by_task.setdefault(rescued.get(change.task_id, change.task_id), []).append(change)
    changed = _changed_paths(own)
    left = set[str]()
    tasks = {}
    reverted = [(undo, reverted_paths(undo, changes)) for undo in undoes]
    for task_id, landed in by_task.items():
        written = _changed_paths(landed) & changed
        last = {file.path: change for change in landed for file in change.files}
        kept = {
            path
            for path in written
            if last[path].number in restored
            or not any(path in paths and takes_back(undo, last[path]) for undo, paths in reverted)
        }
        left |= kept
        if kept != written:
            tasks[task_id] = PARTLY_UNDONE if kept else UNDONE
    paths = sorted({file.path for undo in undoes for file in undo.files})
    is_of_whole_job = any(not undo.reverted_tasks for undo in undoes)
    leaves_unfinished = not is_of_whole_job and _has_unfinished_goal(job, tasks)
    return UndoneFiles(undoes[-1], paths, sorted(left), tasks, leaves_unfinished)


def _has_unfinished_goal(job: JobState, undone_tasks: Collection[str]) -> bool:
    states = job.tasks.items()
    dropped = {state.unit for task_id, state in states if state.is_dropped or task_id in undone_tasks}
    return any(unit.stage is not Stage.DONE and name not in dropped for name, unit in job.units.items())


def _changed_paths(changes: Sequence[Change]) -> set[str]:
    """Return the files that differ after a series of changes."""
    before: dict[str, Entry | None] = {}
    after: dict[str, Entry | None] = {}
    for file in (file for change in changes for file in change.files):
        before.setdefault(file.path, file.before)
        after[file.path] = file.after
    return {path for path in before if before[path] != after[path]}
