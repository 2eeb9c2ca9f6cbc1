"""Asks git what the result of a job would change in a branch. `diff` shows that, and `apply` does it."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import pygit2

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.job_result import NAMED, JobChanges
from codeconvoy.orchestrator.views.titles import short_goal
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.merged import is_merged, touched_paths
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.undoes import is_undo, takes_back

_SQUASHED = re.compile(r"^(?:commit|Convoy-Squashed:) ([0-9a-f]{40})$", re.MULTILINE)
"""Finds the commits that the message of a squash names: ours, or that of `git merge --squash`."""
_TASK = re.compile(r"^\s*Convoy-Task: (\S+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class ApplyPlan:
    """The work that a branch lacks of a job's result. Lists of commits begin with the oldest."""

    commit: str
    """The commit that holds the result."""
    since: str | None
    """The last commit of the result that the branch has as a squash."""
    new: Sequence[pygit2.Commit]
    """The later commits of the result."""
    own: Sequence[pygit2.Commit]
    """Those of them that are the job's, and that the branch does not have under another id."""
    undoes: Sequence[pygit2.Commit]
    """Those of the job's that take back work which the branch still has."""
    is_applied: bool = False
    must_pick: bool = False
    """A merge would leave undone work that the branch has as a squash, or add other work to a mere undo."""
    other_jobs: tuple[str, ...] = ()
    """The ids of the jobs whose work, or whose undoing, comes along."""
    extras: tuple[str, ...] = ()
    """A phrase for each part of the result that comes along, and that the job's diff does not show."""


@dataclass(frozen=True, slots=True)
class _Incoming:
    """A commit of the result that is no merge."""

    commit: pygit2.Commit
    trailer: trailers.Trailers | None
    change: Change | None
    """None if the commit is not from the job's workspace."""


def plan_apply(
    changes: JobChanges, repo: pygit2.Repository, head: str, commit: str, *, squash: bool = False
) -> ApplyPlan:
    """Return what the result in `commit` would bring to `head`. Both must share a history in `repo`."""
    messages = "\n".join(map(trailers.text_of, walk(repo, head, [commit])))
    since = _last_squashed(repo, head, commit, set(_SQUASHED.findall(messages)))
    new = list(walk(repo, commit, [head, *filter(None, [since])]))[::-1]
    incoming = [_identify(changes, candidate) for candidate in new if len(candidate.parent_ids) == 1]
    lacking = _without_copies(repo, head, incoming, set(_TASK.findall(messages)))
    own_numbers = {change.number for change in changes.own}
    own = [item for item in lacking if item.change and item.change.number in own_numbers]
    undoes = [item.commit for item in own if _removes_applied_work(repo, head, item, lacking, changes)]
    plan = ApplyPlan(commit, since, new, [item.commit for item in own], undoes)
    if undoes and (since or len(lacking) < len(incoming)):
        return replace(plan, must_pick=True)
    if not undoes and _is_applied(repo, head, plan):
        return replace(plan, is_applied=True)
    base = since if squash and since else str(repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=commit)))
    touched = touched_paths(repo, base, head, commit)
    by_job = _foreign_paths(repo, lacking, changes, touched)
    other_jobs = tuple(filter(None, by_job))
    if by_job and undoes and len(undoes) == len(own):
        return replace(plan, must_pick=True)
    if other_jobs and not own:  # it was applied alone
        return replace(plan, is_applied=True)
    shown = {file.path for change in changes.own for file in change.files}
    return replace(plan, other_jobs=other_jobs, extras=tuple(_describe(by_job, touched - shown)))


def pick(repo: pygit2.Repository, commits: Sequence[pygit2.Commit], onto: str) -> str | None:
    """Return a child of `onto` with the changes of these commits; None if they conflict. No ref changes."""
    tree = repo[onto].peel(pygit2.Tree)
    for commit in commits:
        merged = repo.merge_trees(commit.parents[0].tree, tree, commit.tree)
        if merged.conflicts is not None:
            return None
        tree = repo[merged.write_tree(repo)].peel(pygit2.Tree)
    author = pygit2.Signature(*trailers.COMMITTER)
    return str(repo.create_commit(None, author, author, "Pick\n", tree.id, [pygit2.Oid(hex=onto)]))


def _identify(changes: JobChanges, commit: pygit2.Commit) -> _Incoming:
    trailer, workspace = trailers.parse(trailers.text_of(commit)), changes.workspace
    if trailer and workspace and trailer.workspace == workspace.name:
        change = next(iter(changes.changes[trailer.change - 1 : trailer.change]), None)
        return _Incoming(commit, trailer, change)
    return _Incoming(commit, trailer, None)


# What the branch has already ----------------------------------------------------------------------


def _last_squashed(repo: pygit2.Repository, head: str, commit: str, named: set[str]) -> str | None:
    """Return the newest commit of the result that `head` holds as a squash, or the result itself."""
    if any(squashed_id in repo and contains(repo, squashed_id, commit) for squashed_id in named):
        return commit
    return next(
        (str(ancestor.id) for ancestor in walk(repo, commit, [head]) if str(ancestor.id) in named), None
    )


def _without_copies(
    repo: pygit2.Repository, head: str, incoming: Sequence[_Incoming], named_tasks: set[str]
) -> list[_Incoming]:
    """Drop the commits that were squashed or picked into `head`: by their tasks or, if undone, by content."""
    lacking = [item for item in incoming if not (item.trailer and item.trailer.task in named_tasks)]
    undoes = [(item.commit, item.change) for item in lacking if item.change and is_undo(item.change)]
    for commit, undo in undoes:
        if _has_copy(repo, head, commit):
            lacking = [item for item in lacking if not (item.change and takes_back(undo, item.change))]
    return lacking


def _has_copy(repo: pygit2.Repository, head: str, undo: pygit2.Commit) -> bool:
    """Return whether commits that only `head` has hold the work which a commit reverts."""
    tree = repo[head].peel(pygit2.Tree)
    merged = repo.merge_trees(undo.parents[0].tree, tree, undo.tree)
    if merged.conflicts is not None:  # the user has edited a copy, or the same lines without one
        return is_merged(repo, str(undo.parent_ids[0]), head)
    edited = changed_files(repo, str(repo.merge_base(pygit2.Oid(hex=head), undo.id)), head)
    return any(delta.new_file.path in edited for delta in merged.diff_to_tree(tree).deltas)


def _is_applied(repo: pygit2.Repository, head: str, plan: ApplyPlan) -> bool:
    tasks = [trailer.task for trailer in map(trailers.of_commit, plan.new) if trailer is not None]
    return not plan.new or is_merged(repo, plan.commit, head, tasks if len(tasks) == len(plan.new) else ())


def _applied_paths(undo: Change, lacking: Sequence[_Incoming], changes: JobChanges) -> set[str]:
    """Return the files in which an undo takes back changes that the branch has."""
    absent = {item.change.number for item in lacking if item.change}
    applied = (earlier for earlier in changes.changes if earlier.number not in absent)
    paths = {file.path for earlier in applied if takes_back(undo, earlier) for file in earlier.files}
    return paths & {file.path for file in undo.files}


def _removes_applied_work(
    repo: pygit2.Repository, head: str, item: _Incoming, lacking: Sequence[_Incoming], changes: JobChanges
) -> bool:
    if not (item.change and is_undo(item.change) and _applied_paths(item.change, lacking, changes)):
        return False
    # The user may have reverted it with git.
    return bool(touched_paths(repo, str(item.commit.parent_ids[0]), head, str(item.commit.id)))


# What comes along ---------------------------------------------------------------------------------


def _foreign_paths(
    repo: pygit2.Repository, lacking: Sequence[_Incoming], changes: JobChanges, touched: set[str]
) -> dict[str, list[tuple[_Incoming, set[str]]]]:
    """Return the commits that bring other work, with their files, by job. People's have the empty id."""
    own = {change.number for change in changes.own}
    undoes = [item.change for item in lacking if item.change and is_undo(item.change)]
    by_job: dict[str, list[tuple[_Incoming, set[str]]]] = {}
    for item in lacking:
        files = changed_files(repo, str(item.commit.parent_ids[0]), str(item.commit.id))
        change, paths, job_id = item.change, set(files), item.trailer.job if item.trailer else ""
        if change is not None and change.number in own:  # a person may have amended it
            paths -= {path for path, _, after in change.files if path in files and files[path][1] == after}
            job_id = ""
        elif change is not None and is_undo(change):
            paths, job_id = _applied_paths(change, lacking, changes), change.reverts
        elif change is not None:
            paths -= {file.path for undo in undoes if takes_back(undo, change) for file in undo.files}
        if paths & touched:
            by_job.setdefault(job_id, []).append((item, paths & touched))
    return by_job


def _describe(by_job: Mapping[str, Sequence[tuple[_Incoming, set[str]]]], unshown: set[str]) -> Iterator[str]:
    for job_id, commits in by_job.items():
        paths = set().union(*(files for _, files in commits))
        subjects = [f"“{short_goal(trailers.text_of(item.commit))}”" for item, _ in commits]
        if not job_id:
            source = f"{counted(len(commits), 'other commit')} ({first_names(subjects, NAMED)})"
        elif all(item.change and is_undo(item.change) for item, _ in commits):
            source = f"the undoing of job {job_id[:SHORT_ID]}"
        else:
            source = f"job {job_id[:SHORT_ID]} ({first_names(subjects, 1)})"
        yield f"{source}, in {first_names(sorted(paths), NAMED)}"
        unshown = unshown - paths
    if unshown:  # such as the resolution of a merge, or a file that the branch has renamed
        yield f"changes in {first_names(sorted(unshown), NAMED)}"
