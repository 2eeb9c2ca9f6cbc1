"""Brings the result of a job into the user's current branch, by a merge or as one commit."""

import asyncio
import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.actions.project.uncommitted import find_root
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.job_result import NAMED, JobChanges, JobDiff, diff_of, read_job_changes
from codeconvoy.orchestrator.views.result_commit import result_commit
from codeconvoy.orchestrator.views.titles import first_line, job_title
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.commit_text import title_of
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.merged import is_merged
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.git.source import Local, locate

MAX_LISTED = 100
"""The commits that the message of a squash lists."""
_SQUASHED = re.compile(r"^(?:commit|Convoy-Squashed:) ([0-9a-f]{40})$", re.MULTILINE)
"""Finds the commits that the message of a squash names: ours, or that of `git merge --squash`."""
_WEAKENED = re.compile(r"^Convoy-Weakened\S*: .*$", re.MULTILINE)


class ApplyOutcome(StrEnum):
    """The result of `apply`."""

    MERGED = "merged"
    SQUASHED = "squashed"
    ALREADY_APPLIED = "already_applied"
    CONFLICTS = "conflicts"
    """The working tree has git's conflict markers, and nothing is committed."""


@dataclass(frozen=True, slots=True)
class Applied:
    """The result of `apply`."""

    job_id: str
    outcome: ApplyOutcome
    branch: str
    """The current branch; empty if `HEAD` is detached."""
    commit: str
    """The commit that `HEAD` is on now."""
    conflicts: tuple[str, ...]
    summary: str
    """A sentence for the user."""
    notes: tuple[str, ...]
    """Sentences about what is left out, what came along, and what to do next."""


@dataclass(frozen=True, slots=True)
class ApplyTarget:
    """The working tree that `apply` changes by default, and its current branch."""

    root: Path
    branch: str
    is_applied: bool


def find_apply_target(changes: JobChanges, cache: Path) -> ApplyTarget | None:
    """Return the job's own working tree; None if it is not on this machine, or on no branch."""
    if changes.workspace is None:
        return None
    try:
        target = _open_target(changes.workspace.base, None, cache)
        commit, _ = result_commit(changes, open_base(changes.workspace.base, cache))
        if not target.branch or commit not in target.repo:
            return None
        return ApplyTarget(target.root, target.branch, _lacking(target.repo, target.head, commit)[2])
    except (BadInput, Unavailable, pygit2.NotFoundError):  # `convoy apply` reports the cause
        return None


async def apply(
    fleet: Fleet, job: JobState, directory: Path | None = None, *, squash: bool = False
) -> Applied:
    """Merge the result of a job into the current branch of a working tree.

    Args:
        fleet: the connected fleet.
        job: the job. Its retries and follow-ups count as a part of it.
        directory: a folder of the job's repository, or of a clone or a worktree of it. Default: the job's.
        squash: make one commit of the result.

    Raises:
        BadInput: the job has not ended or has no result, or the merge would touch uncommitted work.
        Unavailable: the job's repository can't be reached.
    """
    changes = await read_job_changes(fleet, job)
    if running := next((member for member in changes.jobs if not member.ended), None):
        short = running.job_id[:SHORT_ID]
        raise BadInput("job", f"{short} is still {running.status}", f"Wait for it: convoy watch {short}")
    if changes.workspace is None or not changes.own:
        short = changes.latest.job_id[:SHORT_ID]
        raise BadInput("job", f"{short} has changed nothing", f"See how it has ended: convoy watch {short}")
    diff, base = await diff_of(fleet, changes, with_binary=False), changes.workspace.base
    try:
        return await asyncio.to_thread(_apply, changes, diff, base, directory, fleet.cache, squash)
    except pygit2.NotFoundError as error:
        reason = "it lacks a part of its history, as a partial clone does"
        raise BadInput("repository", reason, f"Use a full clone, or merge {base.branch} with git") from error


def _apply(
    changes: JobChanges, diff: JobDiff, base: Base, directory: Path | None, cache: Path, squash: bool
) -> Applied:
    target, source = _open_target(base, directory, cache), open_base(base, cache)
    target.check_idle()
    commit, notes = result_commit(changes, source)
    repo, head, short = target.repo, target.head, changes.latest.job_id[:SHORT_ID]
    if commit not in repo:
        target.fetch(source.repo.path, commit)
    if repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=commit)) is None:
        raise BadInput("repository", "HEAD shares no history with the job", f"Switch to {base.ref} first")
    since, new, is_applied = _lacking(repo, head, commit)
    onto = target.branch or "the detached HEAD"

    def result(outcome: ApplyOutcome, summary: str, *more: str, conflicts: Sequence[str] = ()) -> Applied:
        now, all_notes = target.current_commit(), (*changes.notes, *more)
        return Applied(
            changes.latest.job_id, outcome, target.branch, now, tuple(conflicts), summary, all_notes
        )

    if diff.is_undone and _holds_all(new, changes):
        raise BadInput("job", f"{short} was undone", "Nothing is left to apply")
    if is_applied:
        return result(ApplyOutcome.ALREADY_APPLIED, f"Job {short} was applied to {onto} before", *notes)
    notes = (*notes, *_other_jobs(new, changes), *_commits_of_people(new))
    title = trailers.one_line(job_title(changes.jobs[0], title_of), trailers.MAX_SUBJECT)
    if squash:
        conflicts = target.squash(commit, _squash_message(title, commit, new), since)
    else:
        conflicts = target.merge(commit, f"Merge job {short}: {title}")
    if conflicts:
        abort = "git reset --merge" if squash else "git merge --abort"
        advice = f"Resolve the conflicts, then run `git add` and `git commit`. To give up: {abort}"
        summary = f"Job {short} conflicts with {onto} in {first_names(conflicts, NAMED)}"
        return result(ApplyOutcome.CONFLICTS, summary, *notes, advice, conflicts=conflicts)
    if not target.branch:
        notes = (*notes, "No branch holds the result yet: git switch -c NAME")
    outcome = ApplyOutcome.SQUASHED if squash else ApplyOutcome.MERGED
    what = f"the undoing of job {short}" if diff.is_undone else f"job {short}"
    return result(
        outcome, f"{outcome.capitalize()} {what} into {onto}: {counted(len(new), 'commit')}", *notes
    )


def _open_target(base: Base, directory: Path | None, cache: Path) -> MergeTarget:
    """Open the working tree around a directory, if its repository is related to the job's."""
    remedy = f"Run `convoy apply` in {base.repository}, or in an up-to-date clone of it"
    if directory is None:
        if not isinstance(location := locate(base.repository), Local):
            raise BadInput("repository", "it is not on this machine", remedy)
        directory = location.path
    if not ((root := find_root(directory.absolute())) / ".git").exists():
        raise BadInput("repository", f"{directory} is not in a git working tree", remedy)
    target = MergeTarget(root, cache)
    if base.commit not in target.repo:
        raise BadInput("repository", f"{root} lacks {base.commit[:12]}, on which the job builds", remedy)
    return target


def _lacking(repo: pygit2.Repository, head: str, commit: str) -> tuple[str | None, list[pygit2.Commit], bool]:
    """Return the result's last squashed commit, its later ones, and whether `head` has their work already."""
    since = _last_squashed(repo, head, commit)
    new = list(walk(repo, commit, [head, *filter(None, [since])]))
    tasks = [trailer.task for trailer in map(trailers.of_commit, new) if trailer is not None]
    return since, new, not new or is_merged(repo, commit, head, tasks if len(tasks) == len(new) else ())


def _last_squashed(repo: pygit2.Repository, head: str, commit: str) -> str | None:
    """Return the newest commit of the result that `head` holds as a squash, or the result itself."""
    named = {
        squashed_id
        for own in walk(repo, head, [commit])
        for squashed_id in _SQUASHED.findall(trailers.text_of(own))
    }
    if any(squashed_id in repo and contains(repo, squashed_id, commit) for squashed_id in named):
        return commit
    return next(
        (str(ancestor.id) for ancestor in walk(repo, commit, [head]) if str(ancestor.id) in named), None
    )


def _holds_all(commits: Sequence[pygit2.Commit], changes: JobChanges) -> bool:
    first = changes.own[0]
    named = (trailers.parse(trailers.text_of(commit)) for commit in commits)
    return any(
        trailer and (trailer.task, trailer.change) == (first.task_id, first.number) for trailer in named
    )


def _other_jobs(commits: Sequence[pygit2.Commit], changes: JobChanges) -> tuple[str, ...]:
    own = {job.job_id for job in changes.jobs}
    named = (
        trailers.parse(trailers.text_of(commit))
        for commit in reversed(commits)
        if len(commit.parent_ids) == 1
    )
    others = list(
        dict.fromkeys(
            trailer.job[:SHORT_ID] for trailer in named if trailer and trailer.job and trailer.job not in own
        )
    )
    if not others:
        return ()
    jobs = f"{'jobs' if len(others) > 1 else 'job'} {first_names(others, NAMED)}"
    return (f"The result builds on changes of {jobs}, which come with it",)


def _commits_of_people(commits: Sequence[pygit2.Commit]) -> tuple[str, ...]:
    """Name the commits that no agent has made, such as those of the branch on which the job began."""
    texts = (trailers.text_of(commit) for commit in reversed(commits) if len(commit.parent_ids) == 1)
    subjects = [f"“{first_line(text)}”" for text in texts if trailers.parse(text) is None]
    if not subjects:
        return ()
    named = first_names(subjects, NAMED)
    return (f"The result also holds {counted(len(subjects), 'other commit')}: {named}",)


def _squash_message(title: str, commit: str, commits: Sequence[pygit2.Commit]) -> str:
    """Return a message that lists the commits, and keeps the trailers by which later jobs know a squash."""
    texts = [trailers.text_of(included) for included in reversed(commits)]
    listed = [f"* {first_line(text)}" for text in texts[:MAX_LISTED]]
    if len(texts) > MAX_LISTED:
        listed.append(f"* and {len(texts) - MAX_LISTED} more")
    lines = [
        f"Convoy-Task: {trailer.task}" for trailer in map(trailers.parse, texts) if trailer and trailer.task
    ]
    lines += [line for text in texts for line in _WEAKENED.findall(text)]
    return "\n".join((title, "", *listed, "", *dict.fromkeys(lines), f"Convoy-Squashed: {commit}", ""))
