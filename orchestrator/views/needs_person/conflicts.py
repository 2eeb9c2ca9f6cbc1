"""Finds the conflicts that wait for a person."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.reviews.voting import awaits_vote
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.workers.consumers.projector import WORKSPACES
from codeconvoy.workers.runtime.projection.record_reader import RecordReader
from codeconvoy.workers.runtime.projection.workspace_layout import is_conflict, round_field, round_in


@dataclass(frozen=True, slots=True)
class OpenConflict:
    """A proposal that conflicts with its workspace, and waits for a person to resolve that."""

    workspace: str
    job_id: str
    """Empty for a commit or a rescued draft, which belong to no job."""
    task_id: str
    round: int
    """The round that a person's proposal is for."""
    reason: str
    path: str = ""
    """The file that the task is about; empty for a commit, and if a coding agent has found the files."""
    files: tuple[str, ...] = ()
    """The files that a coding agent has edited."""
    deadline: int = 0
    """When the wait ends, in milliseconds since the epoch; 0: never."""
    proposal: int = -1
    """The proposal's offset on `proposals`; -1 if it is unknown."""
    goal_id: str = ""
    """The id of the task's goal; empty if the conflict belongs to no job."""
    owner: str = ""
    change: int = 0
    """The last change of the workspace that the job knows of. Jobs and workspaces are projected apart."""
    failed_resolution: int | None = None
    """The offset of a person's proposal that has failed the check. `reason` then has the check's output."""

    @property
    def shown_id(self) -> str:
        return (self.goal_id or self.task_id)[:SHORT_ID]


async def open_conflicts(fleet: Fleet) -> Sequence[OpenConflict]:
    """Return all conflicts that wait for a person, those of jobs first."""
    jobs = await fleet.jobs().recent(ended=0)
    waiting = [
        conflict_of(job, state) for job in jobs for state in job.tasks.values() if awaits_resolution(state)
    ]
    log = fleet.records().log
    of_jobs = [conflict if conflict.path else await _with_files(log, conflict) for conflict in waiting]
    return [*of_jobs, *await conflicts_without_job(fleet)]


async def conflicts_without_job(fleet: Fleet) -> Sequence[OpenConflict]:
    """Return the open conflicts that belong to no job.

    They come from a person's commit that could not be merged into the workspace, or from
    `convoy task rescue`.
    """
    conflicts = []
    fields = fleet.projection(WORKSPACES)
    prefix = round_field("", "")[:-1]
    for name, raw in (await fields.scan(fleet.topics.partitions, prefix)).items():
        known = round_in(raw)
        if not known.job_id and known.answer is not None and is_conflict(known.answer):
            workspace, _, task_id = name.removeprefix(prefix).partition(":")
            conflicts.append(OpenConflict(workspace, "", task_id, known.number + 1, known.answer.reason))
    return conflicts


async def _with_files(log: RecordReader, conflict: OpenConflict) -> OpenConflict:
    record = await log.proposal(conflict.workspace, conflict.proposal) if conflict.proposal >= 0 else None
    if record is None or not isinstance(record.payload, Proposed):
        return conflict
    return replace(conflict, files=tuple(edit.path for edit in record.payload.edits))


def awaits_resolution(state: TaskState) -> bool:
    return state.status is TaskStatus.HUMAN and not awaits_vote(state)


def conflict_of(job: JobState, state: TaskState) -> OpenConflict:
    proposal = state.former.proposal if state.former else -1
    return OpenConflict(
        workspace=state.task.workspace,
        job_id=job.job_id,
        task_id=state.task.task_id,
        round=state.task.round,
        reason=state.reason,
        path=state.task.path,
        deadline=max(0, state.deadline),
        proposal=proposal,
        goal_id=state.task.goal_id,
        owner=job.owner,
        change=job.change,
        failed_resolution=state.conflict.failed_resolution,
    )


def find_conflict(conflicts: Sequence[OpenConflict], wanted: str | None) -> OpenConflict:
    """Return the one of `conflicts` that `wanted` names: a path, or the start of a goal's or task's id.

    If `wanted` is None, return the only conflict that belongs to the current user or to nobody.

    Raises:
        BadInput: no conflict matches, or several do.
    """
    if wanted is None:
        conflicts = [conflict for conflict in conflicts if conflict.owner in ("", current_owner())]
        if len(conflicts) != 1:
            reason = f"{len(conflicts)} conflicts are open" if conflicts else "no conflict is open for you"
            raise BadInput("CONFLICT", reason, "`convoy conflicts list` shows files and tasks")
        return conflicts[0]
    chosen = [
        conflict
        for conflict in conflicts
        if wanted in (conflict.path, *conflict.files)
        or conflict.task_id.startswith(wanted)
        or conflict.goal_id.startswith(wanted)
    ]
    if not chosen:
        raise BadInput(
            "CONFLICT",
            f"there is no open conflict for {wanted!a}",
            "`convoy conflicts list` shows the open ones",
        )
    if len(chosen) > 1:
        names = ", ".join(conflict.task_id for conflict in chosen)
        raise BadInput("CONFLICT", f"{wanted!a} has {len(chosen)} conflicts: {names}", "Give a task's id")
    return chosen[0]
