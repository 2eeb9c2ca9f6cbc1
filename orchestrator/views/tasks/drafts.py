"""Reads the drafts of tasks: the edits that a coding agent has left in its checkout."""

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace

import msgspec

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, duration
from codeconvoy.orchestrator.views.titles import subject_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.conversations import with_result
from codeconvoy.schemas.parts.reasons import HOOK_REFUSES
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import (
    GIT_HEAD,
    LeftOut,
    Proposed,
    StoredResult,
    describe_unapplied,
    select_patches,
)
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import ReviewWork, Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.protection import protected_paths
from codeconvoy.workers.agents.size_limits import excess_of
from codeconvoy.workers.coding.turns.activities import RedisActivities
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.lines.markers import has_conflict, original_of
from codeconvoy.workers.merge.object_store import object_store
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile
from codeconvoy.workers.runtime.projection.task_records import latest_draft
lazy from codeconvoy.workers.tasks.held_proposals import HeldProposals, change_of_file

STOP_SECONDS = 25.0
"""The seconds that a job's diff or a take-over waits for an agent to stop, even if its worker was killed."""
REFRESH_SECONDS = 12.0
"""The wait for the draft of a running agent. Its worker looks at it at least every ten seconds."""


@dataclass(frozen=True, slots=True)
class DraftDiff:
    """The edits of a task that have not landed."""

    task_id: str
    patch: bytes
    is_current: bool
    """False if its agent may have made further edits."""
    note: str
    """A sentence for the user that names the task and, unless the patch is current, its age."""


@dataclass(frozen=True, slots=True)
class Patch:
    """An agent's edits as a diff, including files that could not be part of a proposal."""

    diff: bytes
    missing: Mapping[str, str]
    """Files that could not be kept, with the reason."""
    is_current: bool = True
    """False if a running agent was asked for its edits in vain, so that these are older."""


async def patch_of(fleet: Fleet, state: TaskState) -> Patch:
    """Return the last draft of a task as a patch; for a review, the edits under review.

    Raises:
        BadInput: the task has no draft.
    """
    task = state.task
    if task.review is not None:
        return await _reviewed_patch(fleet, state, task.review)
    return await _draft_patch(fleet, task, *await read_draft(fleet, state))


async def current_patch_of(fleet: Fleet, state: TaskState) -> Patch:
    """Ask the worker of a running agent for a new draft, and return that as a patch.

    If no agent is running, return what `patch_of` does.

    Raises:
        BadInput: the task has no draft, and no agent is running.
    """
    task = state.task
    activities = fleet.activities()
    if task.review is not None or not state.status.is_open or not await activities.read([task.task_id]):
        return await patch_of(fleet, state)
    is_current = await _refresh_draft(activities, state)
    if await latest_draft(fleet.records(), task) is None:
        return Patch(b"", {}, is_current)
    return replace(await patch_of(fleet, state), is_current=is_current)


async def _refresh_draft(activities: RedisActivities, state: TaskState) -> bool:
    """Have a running agent's draft stored. Return whether the log has all edits of the task."""
    task_id = state.task.task_id
    is_refreshed = state.status.is_open and await activities.request_draft(task_id, REFRESH_SECONDS)
    return is_refreshed or not await activities.read([task_id])  # an agent that ends stores it


async def read_draft_diff(fleet: Fleet, state: TaskState, landed: Sequence[Change]) -> DraftDiff | None:
    """Return the edits in a task's draft that are not among the `landed` changes; None if none.

    The worker of a running agent is asked for a new draft first.
    """
    task = state.task
    activities = fleet.activities()
    if not state.status.is_open:
        await activities.wait_until_ended([task.task_id], STOP_SECONDS)
    is_current = await _refresh_draft(activities, state)
    stored = await latest_draft(fleet.records(), task)
    patch = await _unlanded_patch(fleet, task, stored, landed)
    subject = f"task {task.goal_id[:SHORT_ID]} (“{subject_of(task)}”)"
    if stored is None or not (patch.diff or patch.missing):
        note = f"The agent of {subject} is running, but its edits can't be read now"
        if is_current:
            return None
        return DraftDiff(task.task_id, b"", is_current, note)
    note = f"Edits of {subject} that are not in the result"
    if not is_current:
        note += f", as they were {duration(max(0, fleet.now() - stored.proposal.timestamp) / 1000)} ago"
    if patch.missing:
        note += f", without {first_names(sorted(patch.missing), 5)}"
    return DraftDiff(task.task_id, patch.diff, is_current, note)


async def read_stored_edits(fleet: Fleet, task: Task, landed: Sequence[Change]) -> Patch:
    """Return a task's last stored draft as a patch, without asking its agent for a newer one.

    The patch is empty if there is no draft, or if it has become one of the `landed` changes.
    """
    return await _unlanded_patch(fleet, task, await latest_draft(fleet.records(), task), landed)


async def _unlanded_patch(
    fleet: Fleet, task: Task, stored: StoredResult | None, landed: Sequence[Change]
) -> Patch:
    if stored is not None and isinstance(draft := (record := stored.proposal).payload, Proposed):
        rounds = {(change.task_id, change.round) for change in landed}
        has_landed = (record.task_id, record.round) in rounds or task.rescue_id in dict(rounds)
        if record.workspace == task.workspace and not has_landed:
            return await _draft_patch(fleet, task, draft, stored.left_out)
    return Patch(b"", {})


async def _draft_patch(fleet: Fleet, task: Task, draft: Proposed, left_out: Sequence[LeftOut]) -> Patch:
    diff = await diff_of(FileReader(fleet.workspaces(), fleet.cache), task.workspace, draft)
    missing = {file.path: file.reason for file in left_out if not file.patch}
    return Patch(diff + b"".join(file.patch for file in left_out), missing)


async def _reviewed_patch(fleet: Fleet, state: TaskState, work: ReviewWork) -> Patch:
    files = fleet.files()
    task = state.task
    if work.held is None:
        change = await change_of_file(files, task, work.since, state.change or task.after)
        return Patch(change.diff.encode(), {})
    proposed = await HeldProposals(files, fleet.records()).read(task.workspace, work.held)
    return Patch(await diff_of(files, task.workspace, proposed), {})


async def command_for_draft(fleet: Fleet, state: TaskState) -> str:
    """Return the command with which the user gets a task's draft; empty if it has no edits.

    That is `convoy task rescue {task}`, or `convoy task show {task} --diff` if a rescue would be refused or
    lose files. The caller replaces `{task}` with the id.

    Raises:
        BadInput: the task has no draft.
    """
    draft, left_out = await read_draft(fleet, state)
    is_faulty = excess_of(draft) or protected_edits(state.task, draft) or conflicted_paths(draft)
    is_refused = is_faulty or HOOK_REFUSES in state.reason or any(file.path == GIT_HEAD for file in left_out)
    # An ignored file is no reason to advise against a rescue, which names the files that it lacks.
    ignored = draft.result.ignored_files if draft.edits and isinstance(draft.result, Worked) else ()
    if is_refused or any(file.patch and file.path not in ignored for file in left_out):
        return "convoy task show {task} --diff"
    if draft.edits:
        return "convoy task rescue {task}"
    return ""


async def read_draft(fleet: Fleet, state: TaskState) -> tuple[Proposed, Sequence[LeftOut]]:
    """Return the last draft of a task, and the files that were left out of it.

    Raises:
        BadInput: the task has no draft.
    """
    task = state.task
    if state.status in (TaskStatus.FAILED, TaskStatus.CANCELLED):
        # Such a task ends before its agent has stopped, and has stored its draft.
        activities = fleet.activities()
        await activities.wait_until_ended([task.task_id])
    stored = await latest_draft(fleet.records(), task)
    draft = stored.proposal.payload if stored is not None else None
    if stored is None or not isinstance(draft, Proposed):
        remedy = (
            "Only coding agents leave drafts, every few minutes and when they end. They are kept for a month"
        )
        raise BadInput("TASK", f"task {task.task_id} has no draft", remedy)
    if stored.proposal.workspace != task.workspace:
        remedy = f"Use the task that it continues: {stored.proposal.task_id}"
        raise BadInput("TASK", f"task {task.task_id} has no draft of its own", remedy)
    return draft, stored.left_out


async def with_rescued_reports(fleet: Fleet, job: JobState, landed: Container[str]) -> JobState:
    """Return a copy of a job in which each rescued task has the agent's report from its draft.

    `convoy task rescue` lands a draft outside of any job, so the job's state lacks that report. `landed` has
    the ids of the tasks and rescues that have changes in the workspace.
    """
    for task_id, state in job.tasks.items():
        if state.status is TaskStatus.DONE or state.task.rescue_id not in landed:
            continue
        stored = await latest_draft(fleet.records(), state.task)
        if stored and isinstance(draft := stored.proposal.payload, Proposed):
            lacking = AgentReport(caveats=describe_unapplied(select_patches(stored.left_out)))
            drafted = draft.result.report if isinstance(draft.result, Worked) else None
            reported = with_result(state, Worked(report=lacking.followed_by(drafted or AgentReport())))
            job = msgspec.structs.replace(job, tasks=job.tasks.updated({task_id: reported}))
    return job


async def diff_of(files: FileReader, workspace: str, draft: Proposed) -> bytes:
    """Return a draft as `git diff` prints it, against the snapshot that it was made on."""
    before = [SeenFile(edit.path, edit.base, offset=edit.found_at) for edit in draft.edits if edit.base]
    base_files = await files.fill(workspace, await files.workspaces.contents(workspace, before))
    with object_store() as store:
        for content in (*(file.content for file in base_files), *(edit.content for edit in draft.edits)):
            if content is not None:
                store.add(content)
        base = store.tree({edit.path: edit.base for edit in draft.edits if edit.base})
        drafted = store.tree({edit.path: edit.result for edit in draft.edits if edit.result})
        return store.patch(base, drafted)


def protected_edits(task: Task, draft: Proposed) -> Sequence[str]:
    return protected_paths(task.terms.protect, ((edit.path, edit.result) for edit in draft.edits))


def conflicted_paths(draft: Proposed) -> list[str]:
    """Return the files of a draft that have unresolved conflicts, or undo the work of others.

    `convoy task rescue` would land those without reporting them.
    """
    overlaps = draft.result.overlaps if isinstance(draft.result, Worked) else ()
    undone = {overlap.path for overlap in overlaps if overlap.is_undone}
    marked = {
        edit.path
        for edit in draft.edits
        if has_conflict(edit.content or b"") or (edit.base is None and original_of(edit.path))
    }
    return sorted(marked | undone)
