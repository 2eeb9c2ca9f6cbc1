"""The result of a job: its own changes among those of its workspace, and their diff.

A job, its retries and its follow-ups count as one piece of work while they share a workspace.
"""

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pygit2 import Oid

from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.history.history import find_reverts, remover_of, writers_of
from codeconvoy.orchestrator.views.lookup import current_job, latest_retry, related_jobs
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_step import read_ended_result
from codeconvoy.orchestrator.views.results.left_work import (
    facts_of_ended,
    finishing_job,
    has_work_left,
    unfinished_units,
)
from codeconvoy.orchestrator.views.results.summary import DiffSize
from codeconvoy.orchestrator.views.tasks.drafts import DraftDiff
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.branch.carrying import describe_lacking
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import decide_step
from codeconvoy.schemas.parts.applied import NOTHING_APPLIED, AppliedChanges
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.titles import title_of
from codeconvoy.workers.git.contents import read_contents
from codeconvoy.workers.git.rebase.versions import Version
from codeconvoy.workers.job_projection.job_search import family_of, jobs_around
from codeconvoy.workers.merge.object_store import CONTEXT_LINES, ObjectStore, object_store
from codeconvoy.workers.result.file_versions import FileSides, sides_of
from codeconvoy.workers.result.goals import agents_of_changes, latest_tasks, left_workspaces
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, WorkspaceView
from codeconvoy.workers.runtime.projection.task_records import task_ids
from codeconvoy.workers.runtime.projection.undoes import is_undo, undone_by_path

NAMED = 5
"""The most files or jobs that a note lists."""


@dataclass(frozen=True, slots=True)
class JobChanges:
    """The changes of a workspace, and which of them are a job's."""

    jobs: Sequence[JobState]
    """The job, with its retries and follow-ups in the same workspace, oldest first."""
    workspace: WorkspaceView | None = None
    """None if the job has not begun."""
    changes: Sequence[Change] = ()
    """All changes of the workspace."""
    goal: Sequence[TaskState] = ()
    """If one goal is meant, its tasks in all of the jobs."""
    joined: Sequence[JobState] = ()
    """If a branch's whole result is meant, those of the jobs that are not related to the latest one."""
    applied: AppliedChanges | None = None
    """If a branch's whole result is meant, the changes that are no longer a part of it."""
    origins: Sequence[JobState] = ()
    """For `apply`, the jobs whose goals are pending in the workspace or were carried into it."""
    attempts: Sequence[JobState] = ()
    """The job with its retries and follow-ups in all workspaces."""
    neighbours: Sequence[JobState] = ()
    """For `apply`, all jobs of the workspace, the latest first."""
    inbox: BranchInbox | None = None
    """The result that the jobs are part of. The notes on unfinished jobs take their advice from it."""

    @property
    def latest(self) -> JobState:
        return self.jobs[-1]

    @property
    def undoes(self) -> Mapping[int, str]:
        """For each change that `convoy undo` has made, by number, the id of the job that it reverts."""
        return {change.number: change.reverts for change in self.changes if is_undo(change)}

    @property
    def own(self) -> list[Change]:
        """The changes that `jobs` have made, with their rescued drafts and the reverts of `convoy undo`.

        If one `goal` is meant, only that goal's changes count. The reverts are then left out, since a revert
        may also cover other goals.
        """
        if self.goal:
            names = {name for state in self.goal for name in (state.task.task_id, state.task.rescue_id)}
            return [change for change in self.changes if change.task_id in names]
        job_ids = {job.job_id for job in self.jobs}
        rescued = {state.task.rescue_id for job in self.jobs for state in job.tasks.values()}
        return [
            change
            for change in self.changes
            if not change.commit  # a person's commit is taken in under the id of the job that finds it
            and ((change.job_id or change.reverts) in job_ids or change.task_id in rescued)
            and change.number not in (self.applied or NOTHING_APPLIED)
        ]

    @property
    def notes(self) -> list[str]:
        """Sentences on why the result branch lacks some of the job's work, such as a stopped goal."""
        job = self.latest
        short = self.latest.job_id[:SHORT_ID]
        if not job.ended:
            return [f"Job {short} is still {job.status}, so more may follow"]
        notes = [self._describe_unfinished(unfinished) for unfinished in self.unfinished_jobs()]
        if self.awaits_choice:
            notes.append(
                f"A goal was dropped or restored, and this does not show that yet: convoy update {short}"
            )
        if lacking := self.not_carried:
            notes.insert(0, f"Work was {lacking}")
        published = self.workspace.published.change if self.workspace and self.workspace.published else 0
        if withheld := sum(1 for change in self.own if change.number > published):
            notes.append(f"The result branch lacks {counted(withheld, 'change')}: convoy publish {short}")
        return notes

    @property
    def awaits_choice(self) -> bool:
        """Whether a drop or a restore of a goal is recorded, but has not changed the files yet."""
        if self.workspace is None or (self.inbox and self.inbox.has_left(self.workspace.name)):
            return False
        return bool(ResultLedger(self.workspace, self.changes).unsettled)

    @property
    def not_carried(self) -> str:
        """A phrase that names the goals which an update has failed to rebase; empty if none."""
        if has_work_left(self.latest):
            return describe_lacking(Step(self.latest), title_of)
        return ""

    def _describe_unfinished(self, job: JobState) -> str:
        facts = self.inbox.facts_left_by(job) if self.inbox else facts_of_ended(job)
        step = decide_step(facts, current_audience())
        note = f"Job {job.job_id[:SHORT_ID]} has not finished its work ({job.status})"
        if job.status is JobStatus.SUCCEEDED:
            note = f"A goal of job {job.job_id[:SHORT_ID]} was stopped, and can be continued"
        if step.goal:
            note += f". For “{step.goal}”"
        if step.before:
            note += f". First {step.before}. Then"
        return f"{note}: {step.command}" if step.command else note

    def unfinished_jobs(self) -> Iterator[JobState]:
        """Yield those of `jobs` with unfinished work that no later job has taken over."""
        retried = {job.spec.retry.job for job in self.jobs if job.spec}
        latest = latest_tasks(self.jobs)
        for job in self.jobs:
            authors = (task_id for unit in unfinished_units(job) for task_id in unit.authors)
            has_rest = job is self.latest or any(latest[task_id][0] is job for task_id in authors)
            unsettled = self.inbox.without_settled(job) if self.inbox else job
            is_left = has_rest and has_work_left(unsettled) and job.job_id not in retried
            if is_left and finishing_job(job, self.attempts) is None:
                yield job


@dataclass(frozen=True, slots=True)
class JobDiff:
    """The changes of a job and of the earlier goals that it has rebased, without any other work."""

    job: JobState
    """The last of the jobs that have made the changes."""
    patch: bytes
    """The changes as `git diff` prints them."""
    files: tuple[str, ...]
    is_undone: bool
    """Whether `convoy undo` has taken all of the changes back."""
    notes: tuple[str, ...]
    """Sentences for the user on anything that the patch lacks, or includes in addition."""
    extras: tuple[str, ...] = ()
    """A phrase for each piece of other work that `convoy apply` would bring with the patch."""
    other_jobs: tuple[str, ...] = ()
    """The ids of the jobs that the `extras` are from."""
    drafts: tuple[DraftDiff, ...] = ()
    """The edits that agents have made, and that have not landed."""
    task_id: str = ""
    """A task of the goal, if the diff is that of one goal."""


async def read_job_changes(fleet: Fleet, job: JobState, inbox: BranchInbox | None = None) -> JobChanges:
    """Read the changes of a job, from the workspace that holds its work now.

    If an update has rebased the job's work, these are the changes of the update's job. If the job has no
    changes and was retried in another workspace, they are those of the retry. `inbox` is the result that the
    job is part of, if the caller has read that already.

    Raises:
        Unavailable: the projection is too far behind.
    """
    jobs = await family_of(fleet.jobs(), job)
    changes = await _read_changes(fleet, current_job(job, jobs), jobs)
    retry = latest_retry(changes.latest, jobs)
    if not changes.own and retry is not changes.latest:
        changes = await _read_changes(fleet, retry, jobs)
    if inbox is None and changes.latest.ended and (changes.awaits_choice or any(changes.unfinished_jobs())):
        inbox = await read_ended_result(fleet, changes.latest)
    return replace(changes, inbox=inbox)


async def read_goal_changes(fleet: Fleet, job: JobState, state: TaskState) -> JobChanges:
    """Return the changes of a task's goal, in the last workspace that has any.

    Raises:
        BadInput: the task works for the whole job.
        Unavailable: the projection is too far behind.
    """
    if not state.unit:
        remedy = f"Give the id on a goal's line, or that of the job: {job.job_id[:SHORT_ID]}"
        raise BadInput("TASK", f"task {state.task.task_id[:SHORT_ID]} belongs to no goal", remedy)
    jobs = await family_of(fleet.jobs(), job)
    names = {
        name for other in job.tasks.values() if other.unit == state.unit for name in task_ids(other.task)
    }

    def goal_in(member: JobState) -> list[TaskState]:
        units = {other.unit for other in member.tasks.values() if not names.isdisjoint(task_ids(other.task))}
        return [other for other in member.tasks.values() if other.unit in units]

    async def read(member: JobState) -> JobChanges:
        changes = await _read_changes(fleet, member, jobs)
        return replace(changes, goal=[other for relative in changes.jobs for other in goal_in(relative)])

    holder = current_job(job, jobs, state.task.goal_id)
    left = left_workspaces(other.task for other in goal_in(holder))
    newer = (other for other in jobs if other.submitted_at > holder.submitted_at and goal_in(other))
    later = (other for other in newer if other.spec and other.spec.workspace not in left)
    for member in (*sorted(later, key=lambda other: other.submitted_at, reverse=True), holder):
        if (changes := await read(member)).own:
            return changes
    last, _ = latest_tasks([*jobs, job])[state.task.task_id]
    return await read(last)


async def _read_changes(fleet: Fleet, job: JobState, jobs: Sequence[JobState]) -> JobChanges:
    workspaces = fleet.workspaces()
    name = job.spec.workspace if job.spec else ""
    if not name or await workspaces.view(name) is None:
        return JobChanges([job])
    related = related_jobs(job, jobs)
    if job.purpose.is_update:  # it stands for the whole result
        around = await jobs_around(fleet.jobs(), job)
        earlier = (other for other in reversed(around) if other.submitted_at < job.submitted_at)
        related = [*earlier, *(member for member in related if member.submitted_at >= job.submitted_at)]
    family = [member for member in related if member.spec and member.spec.workspace == name]
    await workspaces.snapshot(name, (), after=max(member.change for member in family))
    return JobChanges(
        family, await read_followed(workspaces, name), await workspaces.changes(name), attempts=jobs
    )


async def read_job_diff(fleet: Fleet, job: JobState, *, with_binary: bool = True) -> JobDiff:
    """Return the diff of a job, which may still run. It is made from the log, so it needs no branch.

    Raises:
        BadInput, Unavailable: the repository is needed for the old content of a file, and can't be read.
    """
    return await diff_of(fleet, await read_job_changes(fleet, job), with_binary=with_binary)


async def diff_of(
    fleet: Fleet,
    job_changes: JobChanges,
    *,
    with_binary: bool = True,
    with_undo_note: bool = True,
    context: int = CONTEXT_LINES,
) -> JobDiff:
    """Return the diff of a job or a goal whose changes are loaded already, with notes for the user."""
    own = job_changes.own
    numbers = {change.number for change in own}
    undone = undone_by_path(job_changes.changes) if job_changes.goal else {}  # a job's undoes are its own
    changed = await _read_changed(fleet, job_changes, undone)
    if job_changes.goal:
        was_undone = any(
            change.number in undone.get(file.path, ()) for change in own for file in change.files
        )
        undone_part = "A part of the goal" if changed else "The goal"
        notes = [f"{undone_part} was dropped"] if was_undone else []
    else:
        was_undone = not numbers.isdisjoint(job_changes.undoes)
        notes = list(job_changes.notes)
        if was_undone and with_undo_note:
            notes.append("A part of the job was dropped" if changed else "The job was dropped")
    if mixed := [path for path, file in changed.items() if file.is_mixed]:
        notes.append(f"The work of others in the same lines is included: {first_names(mixed, NAMED)}")
    patch = await asyncio.to_thread(_patch, changed, with_binary, context)
    return JobDiff(job_changes.latest, patch, tuple(changed), was_undone and not changed, tuple(notes))


async def measure_diff(fleet: Fleet, parts: Sequence[JobChanges]) -> DiffSize:
    """Return the size of the diff that `diff_of` gives for the changes of some workspaces."""
    changed: dict[str, FileSides] = {}
    for part in parts:
        changed |= await _read_changed(fleet, part, {})
    return await asyncio.to_thread(_measure, changed)


async def _read_changed(
    fleet: Fleet, job_changes: JobChanges, undone: Mapping[str, set[int]]
) -> dict[str, FileSides]:
    if job_changes.workspace is None:
        return {}
    own = job_changes.own
    numbers = {change.number for change in own}
    paths = sorted({file.path for change in own for file in change.files})
    versions = await _read_versions(fleet, job_changes.workspace, paths, numbers)
    sides = await asyncio.to_thread(
        lambda: {path: sides_of(versions[path], numbers, undone.get(path, set())) for path in paths}
    )
    return {path: file for path, file in sides.items() if file.before.entry != file.after.entry}


async def writer_of(
    fleet: Fleet, job_changes: JobChanges, paths: Sequence[str], old: int | None, new: int | None
) -> tuple[JobState, TaskState] | None:
    """Return the job and the task whose agent added or removed a line of a job's diff.

    If no agent did, return the one that changed the file last, or None without any. `paths` has the file's
    path, or its old and new path if it was moved. `old` and `new` are the line's numbers before and after the
    diff.
    """
    own = job_changes.own
    touched = {file.path for change in own for file in change.files}
    if not (job_changes.workspace and touched.issuperset(paths)):
        return None
    jobs = {job.job_id: job for job in (*job_changes.attempts, *job_changes.jobs)}
    agents = agents_of_changes(jobs.values())
    ledger = ResultLedger(job_changes.workspace, job_changes.changes)
    authors = {
        change.number: agents[change.task_id]
        for change in own
        if change.task_id in agents and not ledger.kept_paths(change).isdisjoint(paths)
    }
    if not authors:
        return None
    numbers = {change.number for change in own}
    histories = list((await _read_versions(fleet, job_changes.workspace, paths, numbers)).values())
    versions = [*histories[0][:-1], *histories[1][1:]] if histories[1:] else histories[0]
    contents = [file.content or b"" for file in versions]
    reverts = find_reverts(versions, job_changes.changes)
    if new:
        writers = await asyncio.to_thread(writers_of, contents, reverts)
        change = versions[writers[new - 1]].change if new <= len(writers) else 0
    else:
        before = (await asyncio.to_thread(sides_of, histories[0], numbers, set())).before.content
        remover = await asyncio.to_thread(remover_of, contents, before or b"", old or 0, reverts)
        change = versions[remover].change
    return authors.get(change) or authors[max(authors)]


async def _read_versions(
    fleet: Fleet, view: WorkspaceView, paths: Sequence[str], own: Collection[int]
) -> dict[str, list[SeenFile]]:
    """Return the versions of each file, from the one before the first own change to the last own one."""
    workspaces = fleet.workspaces()
    wanted: list[SeenFile] = []
    # Concurrent reads share one request to Redis.
    histories = await asyncio.gather(*(workspaces.versions(view.name, path) for path in paths))
    for path, history in zip(paths, histories, strict=True):
        versions = list(history)
        if versions[0].change in own:
            versions.insert(0, SeenFile(path))
        positions = [index for index, version in enumerate(versions) if version.change in own]
        wanted += versions[positions[0] - 1 : positions[-1] + 1]
    by_path: dict[str, list[SeenFile]] = {path: [] for path in paths}
    for file in await read_contents(workspaces, view.name, wanted, view.base, fleet.cache):
        by_path[file.path].append(file)
    return by_path


def _patch(files: Mapping[str, FileSides], with_binary: bool, context: int) -> bytes:
    with object_store() as store:
        return store.patch(*_add_trees(store, files), with_binary=with_binary, context=context)


def _measure(files: Mapping[str, FileSides]) -> DiffSize:
    with object_store() as store:
        diff = store.diff(*_add_trees(store, files), with_binary=False)
        paths = ((delta.old_file.path, delta.new_file.path) for delta in diff.deltas)
        moves = [(old, new) for old, new in paths if old != new]
        return DiffSize(len(diff), diff.stats.insertions, diff.stats.deletions, moves)


def _add_trees(store: ObjectStore, files: Mapping[str, FileSides]) -> tuple[Oid, Oid]:
    def add(side: Mapping[str, Version]) -> Oid:
        for version in side.values():
            store.add(version.content or b"")
        return store.tree({path: file.entry for path, file in side.items() if file.entry})

    before = add({path: file.before for path, file in files.items()})
    return before, add({path: file.after for path, file in files.items()})
