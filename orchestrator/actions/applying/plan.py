"""Asks git what the result of a job would change in a branch. `diff` shows that, and `apply` does it."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import pygit2

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.results.job_result import NAMED, JobChanges
from codeconvoy.orchestrator.views.titles import short_goal
from codeconvoy.schemas.parts.applied import NOTHING_APPLIED, AppliedChanges
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.merged import touched_paths
from codeconvoy.workers.git.remote.outgoing import is_uncommitted_work
from codeconvoy.workers.git.trees import changed_entries, changed_paths
from codeconvoy.workers.result.comparison import change_of, compare_result, merge_base_without
from codeconvoy.workers.result.goals import authors_of_changes
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.taken_back import find_taken_back, leaves_nothing
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.undoes import is_undo


@dataclass(frozen=True, slots=True)
class ApplyPlan:
    """The commits of a result that the user's branch lacks, and how `convoy apply` would merge them.

    Lists of commits begin with the oldest.
    """

    commit: str
    """The commit that holds the result."""
    base: str | None
    """The merge base that excludes the unwanted commits; None if a plain merge is right."""
    new: Sequence[pygit2.Commit]
    """The commits that the branch would get, without merges."""
    own: Sequence[pygit2.Commit]
    """The commits in `new` that belong to the job."""
    undoes: Sequence[pygit2.Commit]
    """The job's commits that revert work which the branch still has."""
    left_out: Sequence[pygit2.Commit] = ()
    """The commits on which the result builds, and which the branch lacks and will not get."""
    conflicts: tuple[str, ...] = ()
    is_applied: bool = False
    must_pick: bool = False
    """Whether `own` has to be cherry-picked, because a merge would bring other work with it."""
    other_jobs: tuple[str, ...] = ()
    """The ids of the jobs whose work, or whose undoing, comes along."""
    extras: tuple[str, ...] = ()
    """A phrase for each part of the result that comes along, and that the job's diff does not show."""
    can_update: bool = False
    """The result follows this branch, so `convoy update` can repair a conflict or a failing check."""
    recorded: AppliedChanges = NOTHING_APPLIED
    """The changes that stay out, since they were applied before."""
    dropped: frozenset[pygit2.Oid] = frozenset()
    """The commits in `new` with undone work that the branch never had, and their reverts. Also all
    commits of a goal that its follow-ups have taken back."""
    partly_dropped: frozenset[pygit2.Oid] = frozenset()
    """The commits in `dropped` that were undone in only some of their files."""
    included: frozenset[str] = frozenset()
    """The files of `--include-uncommitted`. The branch gets only the agents' edits of them."""
    settled: Sequence[pygit2.Commit] = ()
    """The commits that `base` stands for: the branch has copies of them, or must not get them."""
    goal_id: str = ""
    """The goal that is applied alone, if any. `own` then holds its commits."""
    skipped: Sequence[pygit2.Commit] = ()
    """The pending commits that precede that goal's, and stay out."""

    @property
    def contributing(self) -> list[pygit2.Commit]:
        """The commits in `new` whose edits reach the user's branch: those not wholly dropped."""
        unwanted = self.dropped - self.partly_dropped
        return [commit for commit in self.new if commit.id not in unwanted]

    @property
    def edited_included(self) -> frozenset[str]:
        """The files of `--include-uncommitted` that the agents' incoming commits edit."""
        if not self.included:
            return frozenset()
        return self.included.intersection(path for one in self.contributing for path in changed_paths(one))

    @property
    def kept(self) -> list[pygit2.Commit]:
        """The commits in `new` that are not in `dropped`. Only these may appear in the user's history."""
        return [commit for commit in self.new if commit.id not in self.dropped]


@dataclass(frozen=True, slots=True)
class _Incoming:
    """A commit of the result that is not a merge."""

    commit: pygit2.Commit
    change: Change | None
    """None if the commit is not from the job's workspace."""


def plan_apply(
    changes: JobChanges,
    repo: pygit2.Repository,
    head: str,
    commit: str,
    recorded: AppliedChanges,
    *,
    with_foreign: bool = False,
) -> ApplyPlan:
    """Plan the merge of a result, whose tip is `commit`, into the user's branch, whose tip is `head`.

    The changes in `recorded` were applied before, and stay out. `with_foreign` adds the commits on which the
    result builds, and which `head` lacks.
    """
    workspace = changes.workspace
    assert workspace is not None, "the job has changes"
    compared = compare_result(repo, workspace.name, workspace.base.commit, commit, head, recorded)
    if compared.is_applied:
        absorbed = _own_among(changes, [_identify(changes, one) for one in compared.absorbed])
        return ApplyPlan(commit, None, (), [item.commit for item in absorbed], (), is_applied=True)
    included = [one for one in compared.foreign if is_uncommitted_work(one)]
    left_out = [one for one in compared.foreign if not is_uncommitted_work(one)]
    base = compared.merge_base
    if with_foreign and left_out:
        left_out = []
        is_related = repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=commit)) is not None
        if is_related and not (compared.copied or included):
            base = None
        else:
            base = merge_base_without(repo, commit, head, included, compared.copied)
    wanted = {one.id for one in (*compared.pending, *compared.foreign)}
    wanted -= {one.id for one in (*left_out, *included)}
    new = [candidate for candidate in walk(repo, commit, [head]) if candidate.id in wanted][::-1]
    lacking = [_identify(changes, candidate) for candidate in new]
    own = _own_among(changes, lacking)
    applied = recorded.with_numbers(change_of(workspace.name, one) for one in compared.applied)
    ledger = ResultLedger(replace(workspace, applied=applied), changes.changes)
    undoes = [item.commit for item in own if _removes_applied_work(repo, head, item, ledger)]
    undone = [item for item in lacking if _is_dropped(item, ledger)]
    taken_back = _find_taken_back(repo, changes, lacking, ledger)
    plan = ApplyPlan(
        commit,
        base,
        new,
        [item.commit for item in own],
        undoes,
        left_out,
        compared.conflicts,
        recorded=recorded,
        settled=(*left_out, *included, *compared.copied),
        included=frozenset(path for one in included for path in changed_paths(one)),
        dropped=frozenset(item.commit.id for item in undone) | taken_back,
        partly_dropped=frozenset(
            item.commit.id for item in undone if item.change and ledger.kept_paths(item.change)
        )
        - taken_back,
    )
    fork = base or str(repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=commit)))
    touched = touched_paths(repo, fork, head, commit)
    coming = [item for item in lacking if item.commit.id not in taken_back]
    by_job = _foreign_paths(coming, changes, ledger, touched)
    other_jobs = tuple(filter(None, by_job))
    if by_job and undoes and len(undoes) == len(own):
        return replace(plan, must_pick=True)
    if other_jobs and not own:  # it was applied alone
        return replace(plan, is_applied=True)
    shown = {file.path for change in changes.own for file in change.files}
    return replace(plan, other_jobs=other_jobs, extras=tuple(_describe(by_job, touched - shown)))


def describe_commits(commits: Sequence[pygit2.Commit], kind: str = "commit") -> str:
    subjects = [_subject_of(commit) for commit in commits]
    return f"{counted(len(commits), kind)} ({first_names(subjects, NAMED)})"


def _subject_of(commit: pygit2.Commit) -> str:
    return f"“{short_goal(trailers.text_of(commit))}”"


def _own_among(changes: JobChanges, incoming: Sequence[_Incoming]) -> list[_Incoming]:
    numbers = {change.number for change in changes.own}
    return [item for item in incoming if item.change and item.change.number in numbers]


def _identify(changes: JobChanges, commit: pygit2.Commit) -> _Incoming:
    number = change_of(changes.workspace.name, commit) if changes.workspace else 0
    return _Incoming(commit, changes.changes[number - 1] if 0 < number <= len(changes.changes) else None)


# Undone work --------------------------------------------------------------------------------------


def _is_dropped(item: _Incoming, ledger: ResultLedger) -> bool:
    if item.change is None:
        return False
    return item.change.number in ledger.undone or (
        is_undo(item.change) and not ledger.kept_paths(item.change)
    )


def _find_taken_back(
    repo: pygit2.Repository, changes: JobChanges, lacking: Sequence[_Incoming], ledger: ResultLedger
) -> frozenset[pygit2.Oid]:
    """Return the commits of the goals whose follow-ups have taken back all of their edits."""
    authors = authors_of_changes((*changes.attempts, *changes.neighbours, *changes.jobs))
    by_goal: dict[str, dict[pygit2.Oid, Change]] = {}
    for item in lacking:
        if item.change and (author := authors.get(item.change.task_id)):
            by_goal.setdefault(author.task.goal_id, {})[item.commit.id] = item.change
    commits: set[pygit2.Oid] = set()
    for by_commit in by_goal.values():
        own = list(by_commit.values())
        if leaves_nothing(ledger, own, find_taken_back(ledger, own, repo)):
            commits.update(by_commit)
    return frozenset(commits)


def _removes_applied_work(repo: pygit2.Repository, head: str, item: _Incoming, ledger: ResultLedger) -> bool:
    if not (item.change and is_undo(item.change) and ledger.kept_paths(item.change)):
        return False
    # The user may have reverted it with git.
    return bool(touched_paths(repo, str(item.commit.parent_ids[0]), head, str(item.commit.id)))


# What comes along ---------------------------------------------------------------------------------


def _foreign_paths(
    lacking: Sequence[_Incoming],
    changes: JobChanges,
    ledger: ResultLedger,
    touched: set[str],
) -> dict[str, list[tuple[_Incoming, set[str]]]]:
    """Return the commits that bring other work, with their files, by job id.

    The id is empty for a person's commits.
    """
    own = {change.number for change in changes.own}
    by_job: dict[str, list[tuple[_Incoming, set[str]]]] = {}
    for item in lacking:
        change = item.change
        entries = changed_entries(item.commit)
        paths = set(entries)
        job_id = change.job_id if change else ""
        if change is not None and change.number in own:  # a person may have amended it
            paths -= {path for path, _, after in change.files if entries.get(path) == after}
            job_id = ""
        elif change is not None and is_undo(change):
            paths = set(ledger.kept_paths(change))
            job_id = change.reverts
        elif change is not None:
            paths -= {file.path for undo in ledger.reverts_of(change) for file in undo.files}
        if paths & touched:
            by_job.setdefault(job_id, []).append((item, paths & touched))
    return by_job


def _describe(by_job: Mapping[str, Sequence[tuple[_Incoming, set[str]]]], unshown: set[str]) -> Iterator[str]:
    for job_id, commits in by_job.items():
        paths = set().union(*(files for _, files in commits))
        if not job_id:
            source = describe_commits([item.commit for item, _ in commits], "other commit")
        elif all(item.change and is_undo(item.change) for item, _ in commits):
            source = f"the drop of job {job_id[:SHORT_ID]}"
        else:
            subjects = [_subject_of(item.commit) for item, _ in commits]
            source = first_names(subjects, NAMED)
        yield f"{source}, in {first_names(sorted(paths), NAMED)}"
        unshown = unshown - paths
    if unshown:  # such as the resolution of a merge, or a file that the branch has renamed
        yield f"changes in {first_names(sorted(unshown), NAMED)}"
