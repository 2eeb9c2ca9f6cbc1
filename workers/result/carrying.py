"""Decides which pending changes of a result its newest workspace lacks.

A job that is cancelled, or a worker that dies, forgets no goal: the next import decides the same again.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby

from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.parts.carried import NO_CHANGE, CarriedChange, CarriedResolution, ResolvedFile
from codeconvoy.workers.result.goals import GoalTask, goal_records
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.resets import Originals, taken_out, underlying_changes
from codeconvoy.workers.runtime.projection.protocol import Change

type FileOfChange = tuple[str, int, str]
"""A workspace, the number of one of its changes, and a path."""


@dataclass(frozen=True, slots=True)
class KeptChange:
    """A pending change of a result, with those of its files in which the user has not undone it."""

    ledger: ResultLedger
    change: Change
    paths: frozenset[str]
    earlier: tuple[Change, ...] = ()
    """The goal's earlier changes that this one has revised, and that are carried with it."""
    revisions: tuple[Change, ...] = ()
    """The changes by which later jobs have revised this one."""

    @property
    def workspace(self) -> str:
        return self.ledger.view.name

    @property
    def first(self) -> Change:
        return self.earlier[0] if self.earlier else self.change


@dataclass(frozen=True, slots=True)
class KeptChanges:
    """The pending changes of a result, in their order."""

    present: Sequence[KeptChange] = ()
    """The changes that the result's newest workspace has."""
    lacking: Sequence[KeptChange] = ()
    """The changes that are still to be carried into that workspace."""

    @property
    def pending(self) -> list[KeptChange]:
        return [*self.present, *self.lacking]


def kept_changes(ledgers: Iterable[ResultLedger], jobs: Sequence[JobState]) -> KeptChanges:
    """Return a result's pending changes: those that its newest workspace has, and those still to be carried.

    `ledgers` are those of the workspaces that have replaced each other, the oldest first.
    """
    kept = KeptChanges()
    for ledger in ledgers:
        kept = KeptChanges() if ledger.is_discarded else _kept_in(ledger, kept.pending, jobs)
    return kept


def _kept_in(ledger: ResultLedger, inherited: Sequence[KeptChange], jobs: Sequence[JobState]) -> KeptChanges:
    present = []
    wanted = list(inherited)
    paths_of = _pending_paths(ledger)
    last_out = taken_out(ledger.changes)
    for change in _in_original_order(ledger, jobs):
        paths = paths_of[change.number]
        displaced = frozenset(path for path in paths if ledger.merges.displaced.get(path, 0) > change.number)
        if change.number <= last_out:
            displaced = paths
        if displaced:
            wanted.append(KeptChange(ledger, change, displaced))
        if paths - displaced:
            present.append(KeptChange(ledger, change, paths - displaced))
    tasks = [state for state in carrying_tasks(jobs) if state.task.workspace == ledger.view.name]
    given_up = {task_id for state in tasks if state.is_dropped for task_id in state.task.continues}
    wanted = [kept for kept in wanted if kept.change.task_id not in given_up]
    dropped = _files_of(state.task.carried for state in tasks if state.is_dropped)  # also people's commits
    return KeptChanges(present, without(wanted, carried_files(tasks) | dropped))


def _in_original_order(ledger: ResultLedger, jobs: Sequence[JobState]) -> list[Change]:
    """Return the pending changes that no published reset has replaced.

    A copy that was taken out again takes the place of its original, on which later changes may build.
    All changes build on the underlying commits.
    """
    unsettled = ledger.changes[ledger.published : taken_out(ledger.changes)]
    places = dict.fromkeys(underlying_changes(ledger.view.base, ledger.changes), 0)
    for copy, (original, *_) in originals_of(ledger.view.name, unsettled, jobs).items():
        places[copy] = places.get(original, original)
    pending = (change for change in ledger.pending if change.number > ledger.replaced)
    return sorted(pending, key=lambda change: places.get(change.number, change.number))


def originals_of(workspace: str, changes: Iterable[Change], jobs: Iterable[JobState]) -> Originals:
    """Map each change that was carried within a workspace, after a reset, to the changes that it repeats.

    Keys and values are change numbers.
    """
    by_task = {
        state.task.task_id: carried.numbers
        for state in carrying_tasks(jobs)
        if (carried := state.task.carried) and carried.workspace == workspace and carried.change != NO_CHANGE
    }
    return {change.number: by_task[change.task_id] for change in changes if change.task_id in by_task}


def _pending_paths(ledger: ResultLedger) -> dict[int, frozenset[str]]:
    """Return the files of each pending change. Those of a resolution go from the person to the goals."""
    resolution = ledger.resolution
    paths = {change.number: ledger.kept_paths(change) for change in ledger.pending}
    held = _resolved_changes(ledger)
    moved = [change for change in held if any(file.path in resolution.vanished for file in change.files)]
    if heirs := [change.number for change in moved or held if change.number in paths]:
        paths[heirs[0]] |= resolution.further
    of_goals = frozenset[str]().union(*(paths.get(change.number, ()) for change in held))
    for change in ledger.pending:
        if change.commit and change.number in resolution.changes:
            paths[change.number] -= of_goals & (resolution.paths | resolution.further)
    return paths


def _resolved_changes(ledger: ResultLedger) -> list[Change]:
    """Return the goals' changes that the person has seen. Those that were undone by then own no lines."""
    numbers = ledger.resolution.changes

    def was_dropped(change: Change) -> bool:
        reverts = [change] if change.reverts else ledger.reverts_of(change)
        if change in ledger.unsettled:
            return False
        return not ledger.kept_paths(change) and all(revert.number in numbers for revert in reverts)

    return [one for one in ledger.changes if one.number in numbers and not (one.commit or was_dropped(one))]


def resolution_of(kept: KeptChange, lacking: Sequence[KeptChange]) -> CarriedResolution | None:
    """Return a person's resolution of a git conflict that must be carried with the change `kept`, if any.

    `lacking` are all changes that are still to be carried, some of which may share the resolved files.
    """
    resolution = kept.ledger.resolution
    resolved = resolution.paths | resolution.further
    if kept.change.number not in resolution.changes:
        return None
    if kept.change.commit:
        return _personal_part(kept)
    if not resolved:
        return None
    held = {one.number: {file.path for file in one.files} for one in _resolved_changes(kept.ledger)}
    together = [one for one in lacking if one.workspace == kept.workspace and one.change.number in held]
    # Any goal may need the further files. Otherwise, those without a resolved file stay on their own.
    together = [one for one in together if resolution.further or one.paths & resolved]
    if all(one.paths.isdisjoint(kept.paths) for one in together):
        return None
    files = []
    for path in sorted({path for one in together for path in one.paths}):
        numbers = tuple(one.change.number for one in together if path in one.paths)
        others = tuple(number for number, paths in held.items() if path in paths and number not in numbers)
        files.append(ResolvedFile(path=path, is_resolved=path in resolved, lacking=numbers, others=others))
    return CarriedResolution(
        commit=resolution.commit, onto=resolution.onto, files=tuple(files), may_join=len(together) > 1
    )


def _personal_part(kept: KeptChange) -> CarriedResolution | None:
    """Return a person's own edits without those of the branch, which the log has in the same change."""
    resolution = kept.ledger.resolution
    files = tuple(
        ResolvedFile(path=path, is_resolved=True, lacking=(), others=())
        for path in sorted(kept.paths & resolution.personal)
    )
    if not files:
        return None
    return CarriedResolution(commit=resolution.commit, onto=resolution.onto, files=files, may_join=False)


def carrying_tasks(jobs: Iterable[JobState]) -> Iterator[TaskState]:
    for job in jobs:
        if job.following.wave:
            yield from (state for state in job.tasks.values() if state.task.carried)


def waiting_goals(jobs: Sequence[JobState], job_id: str) -> dict[str, GoalTask]:
    """Return the last task of each goal that can't be moved to a newer base until the user answers.

    The goal's agent has asked a question while it redid its change on that base, in a job that has ended.
    The keys are goal ids. Goals that the job `job_id` continues are left out: the user has answered, or wants
    another try.
    """
    retried = (task for job in jobs if job.job_id == job_id and job.spec for task in job.spec.retry.tasks)
    continued = {task.continues[-1] for task in retried if task.continues}
    latest = {goal.goal_id: goal.tasks[-1] for goal in goal_records(jobs).values()}
    return {
        goal_id: last
        for goal_id, last in latest.items()
        if last.state.task.carried
        and last.state.open_question
        and last.job.ended
        and goal_id not in continued
    }


def carried_files(tasks: Iterable[TaskState]) -> set[FileOfChange]:
    """Return (workspace, change number, path) for each file edit that these tasks have finished carrying.

    An edit also counts if the task's agent has found that it is no longer needed.
    """
    return _files_of(
        state.task.carried for state in tasks if state.status is TaskStatus.DONE or state.changed
    )


def files_in_flight(jobs: Iterable[JobState], workspace: str) -> set[FileOfChange]:
    """Return (workspace, change number, path) for each file edit that running jobs carry into a workspace.

    That includes the edits which these jobs have yet to carry, or have tried to.
    """
    running = [job for job in jobs if not job.ended and job.spec and job.spec.workspace == workspace]
    tried = (state.task.carried for state in carrying_tasks(running) if state.task.workspace == workspace)
    return _files_of(tried) | _files_of(change for job in running for change in job.following.pending)


def without(changes: Iterable[KeptChange], files: Collection[FileOfChange]) -> list[KeptChange]:
    left = []
    for kept in changes:
        paths = frozenset(
            path for path in kept.paths if (kept.workspace, kept.change.number, path) not in files
        )
        if paths:
            left.append(replace(kept, paths=paths))
    return left


def _files_of(changes: Iterable[CarriedChange | None]) -> set[FileOfChange]:
    return {
        (change.workspace, number, path)
        for change in filter(None, changes)
        for number in change.numbers
        for path in change.paths
    }


def net_changes(changes: Iterable[KeptChange], authors: Mapping[str, TaskState]) -> list[KeptChange]:
    """Combine the changes of one goal that edit the same files, so that they are carried together.

    They stay apart if another change has edited one of these files in between.
    """
    net: list[KeptChange] = []
    places: dict[tuple[str, str], int] = {}
    for kept in changes:
        author = authors.get(kept.change.task_id)
        goal = (kept.workspace, author.task.goal_id if author else kept.change.task_id)
        if goal in places and _can_join(before := net[places[goal]], kept):
            earlier = (*before.earlier, before.change)
            net[places[goal]] = replace(kept, paths=before.paths | kept.paths, earlier=earlier)
        else:
            places[goal] = len(net)
            net.append(kept)
    return net


def split_by_job(net: KeptChange, authors: Mapping[str, TaskState]) -> Iterator[KeptChange]:
    """Split a goal's combined changes (see `net_changes`) into one part for each job that has made some.

    Each job's part is then carried as a change of its own, so the job can still be undone afterwards.
    """

    def job_of(change: Change) -> str:
        author = authors.get(change.task_id)
        return author.task.origin_job_id if author else change.job_id

    changes = (*net.earlier, net.change)
    for _, of_job in groupby(changes, job_of):
        *earlier, last = of_job
        revisions = tuple(change for change in changes if change.number > last.number)
        yield replace(net, change=last, earlier=tuple(earlier), revisions=revisions)


def _can_join(before: KeptChange, later: KeptChange) -> bool:
    """Return whether two changes share a file, and no other change has edited their files in between."""
    if before.paths.isdisjoint(later.paths) or before.change.number >= later.change.number:
        return False
    resolved = later.ledger.resolution.changes
    if before.change.number in resolved and later.change.number not in resolved:
        return False
    paths = before.paths | later.paths
    own = {change.number: before.paths for change in (*before.earlier, before.change)}
    own[later.change.number] = later.paths
    for change in later.ledger.changes[before.first.number - 1 : later.change.number]:
        if not paths.intersection(file.path for file in change.files) <= own.get(change.number, frozenset()):
            return False
    return True
