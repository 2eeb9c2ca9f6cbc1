"""Reads what `convoy diff` shows: the changes and drafts of a job or goal, and what else `apply` brings."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from functools import reduce
from pathlib import Path

from codeconvoy.orchestrator.actions.applying.apply import preview_apply
from codeconvoy.orchestrator.actions.applying.plan import describe_commits
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.lookup import find_job_or_task
from codeconvoy.orchestrator.views.results.job_result import (
    NAMED,
    JobChanges,
    JobDiff,
    diff_of,
    read_goal_changes,
    read_job_changes,
)
from codeconvoy.orchestrator.views.results.whole_result import read_whole_result
from codeconvoy.orchestrator.views.tasks.drafts import read_draft_diff
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.result.goals import latest_tasks


async def read_diff(
    fleet: Fleet, wanted: str | None, directory: Path, *, with_binary: bool = True
) -> JobDiff:
    """Return the diff of a job, or of the goal of a task. `directory` is where the user would apply it.

    Without an id, it is the diff of the whole result of the branch that is checked out there.

    Raises:
        BadInput: there is no such job or goal.
        Unavailable: the content of a file can't be read.
    """
    if wanted is None:
        whole = await read_whole_result(fleet, directory)
        diffs = [await _read_with_drafts(fleet, part.changes, directory, with_binary) for part in whole.parts]
        diff = reduce(_joined, diffs)
        return replace(diff, notes=diff.notes + whole.notes)
    job, state = await find_job_or_task(fleet.jobs(), wanted)
    if state is None:
        return await _read_with_drafts(fleet, await read_job_changes(fleet, job), directory, with_binary)
    changes = await read_goal_changes(fleet, job, state)
    diff = await diff_of(fleet, changes, with_binary=with_binary)
    short = changes.latest.job_id[:SHORT_ID]
    note = f"This is one goal. To see all that `convoy apply` brings: convoy diff {short}"
    diff = replace(diff, task_id=state.task.task_id, notes=(*diff.notes, note))
    latest = latest_tasks(changes.jobs)
    unfinished = [
        member
        for member in changes.goal
        if member.status is not TaskStatus.DONE
        and _may_have_edits(member)
        and latest[member.task.task_id].state is member
    ]
    return await _add_drafts(fleet, diff, changes, unfinished)


async def _read_with_drafts(fleet: Fleet, changes: JobChanges, directory: Path, with_binary: bool) -> JobDiff:
    diff = await read_result_diff(fleet, changes, directory, with_binary=with_binary)
    return await _add_drafts(fleet, diff, changes, await _open_authors(fleet, changes.jobs))


async def _add_drafts(
    fleet: Fleet, diff: JobDiff, changes: JobChanges, authors: Sequence[TaskState]
) -> JobDiff:
    drafts = await asyncio.gather(*(read_draft_diff(fleet, author, changes.changes) for author in authors))
    return replace(diff, drafts=tuple(filter(None, drafts)))


def _joined(first: JobDiff, second: JobDiff) -> JobDiff:
    return JobDiff(
        job=second.job,
        patch=first.patch + second.patch,
        files=tuple(sorted({*first.files, *second.files})),
        is_undone=first.is_undone and second.is_undone,
        notes=first.notes + second.notes,
        extras=first.extras + second.extras,
        other_jobs=first.other_jobs + second.other_jobs,
        drafts=first.drafts + second.drafts,
    )


async def read_result_diff(
    fleet: Fleet,
    changes: JobChanges,
    directory: Path | None = None,
    *,
    with_binary: bool = True,
    with_undo_note: bool = True,
) -> JobDiff:
    """Return the diff of a job's changes, with notes on what else `convoy apply` would do.

    The notes name, for example, conflicts with the user's branch, and other jobs' commits that would come
    along.
    """
    diff = await diff_of(fleet, changes, with_binary=with_binary, with_undo_note=with_undo_note)
    published = changes.workspace.published if changes.workspace else None
    if not changes.own or published is None or published.change < changes.own[0].number:
        return diff
    try:
        branch, plan = await asyncio.to_thread(preview_apply, changes, directory, fleet.cache)
    except ConvoyError as error:  # the diff itself needs only the log
        return replace(diff, notes=(*diff.notes, f"What else `convoy apply` would bring is unknown: {error}"))
    if diff.is_undone and not plan.undoes:  # `apply` refuses it
        return diff
    notes = []
    if plan.left_out and not plan.is_applied:
        left_out = describe_commits(plan.left_out)
        lack = f"In this clone, {branch} lacks {left_out} on which the job builds"
        notes.append(f"{lack}. `convoy apply` asks about that")
    if plan.edited_included:
        files = first_names(sorted(plan.edited_included), NAMED)
        notes.append(f"The result edits files that were uncommitted. Commit any that still are: {files}")
    if not plan.included.issuperset(plan.conflicts) and not (plan.is_applied or plan.undoes):
        advice = f": convoy update {changes.latest.job_id[:SHORT_ID]}" if plan.can_update else ""
        notes.append(f"The result conflicts with {branch} in {first_names(plan.conflicts, NAMED)}{advice}")
    if plan.undoes:
        notes.append(f"{branch} still has work that was dropped, and `convoy apply` takes it out")
    return replace(diff, notes=(*diff.notes, *notes), extras=plan.extras, other_jobs=plan.other_jobs)


async def _open_authors(fleet: Fleet, jobs: Sequence[JobState]) -> list[TaskState]:
    """Return the open tasks that may have a draft. Thousands of others may wait for a model."""
    authors = [
        state
        for job in jobs
        for state in job.tasks.values()
        if state.status.is_open and _may_have_edits(state)
    ]
    if not authors:
        return []
    running = await fleet.activities().read([state.task.task_id for state in authors])
    return [state for state in authors if state.task.task_id in running or not state.task.path]


def _may_have_edits(state: TaskState) -> bool:
    """Return whether a task is an author that may have begun."""
    return kind_of(state.task.work).takes_messages and not state.is_blocked
