"""Brings the result of a job into the user's current branch, by a merge or as one commit."""

import asyncio
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING

import pygit2

from codeconvoy.orchestrator.actions.apply_plan import ApplyPlan, pick, plan_apply
from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.actions.project.uncommitted import find_root
from codeconvoy.orchestrator.actions.project.worktrees import Worktree
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.job_result import NAMED, JobChanges, diff_of, read_job_changes
from codeconvoy.orchestrator.views.result_commit import result_commit
from codeconvoy.orchestrator.views.titles import first_line, job_title
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS, first_names, last_lines
from codeconvoy.schemas.gate_records import CheckOutcome
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.commit_text import title_of
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.git.source import Local, Source, locate, ref_tip
from codeconvoy.workers.runtime.projection.undoes import is_undo

if TYPE_CHECKING:
    from codeconvoy.workers.tasks.checks.commands.outcome import CommandOutcome

MAX_LISTED = 100
"""The commits that the message of a squash lists."""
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
    other_jobs: tuple[str, ...] = ()
    """The ids of the jobs whose work came along."""


@dataclass(frozen=True, slots=True)
class ApplyTarget:
    """The working tree that `apply` changes by default, and its current branch."""

    root: Path
    branch: str
    head: str
    plan: ApplyPlan


CheckCommit = Callable[[JobSpec, Path, str], "CommandOutcome"]
"""Runs the check of a job on a commit of a repository."""


def find_apply_target(changes: JobChanges, cache: Path) -> ApplyTarget | None:
    """Return the job's own working tree; None if it is not on this machine, or on no branch."""
    if changes.workspace is None:
        return None
    try:
        target = _open_target(changes.workspace.base, None, cache)
        plan, _ = _plan(changes, target.repo, target.head, open_base(changes.workspace.base, cache))
    except (BadInput, Unavailable):  # `convoy apply` reports the cause
        return None
    return ApplyTarget(target.root, target.branch, target.head, plan) if target.branch else None


def preview_apply(changes: JobChanges, directory: Path | None, cache: Path) -> tuple[str, ApplyPlan]:
    """Return the branch that `apply` would change, and its plan. Without a clone, it is the job's ref.

    Raises:
        BadInput, Unavailable: `apply` would fail, too.
    """
    assert changes.workspace is not None, "the job has changes"
    base = changes.workspace.base
    source = open_base(base, cache)
    for candidate in dict.fromkeys((directory, None)):
        try:
            target = _open_target(base, candidate, cache)
        except BadInput:
            continue
        target.repo.odb.add_disk_alternate(str(Path(source.repo.path, "objects")))  # only `apply` fetches
        return target.branch or "HEAD", _plan(changes, target.repo, target.head, source)[0]
    return base.ref, _plan(changes, source.repo, ref_tip(source, base.ref) or base.commit, source)[0]


def _plan(
    changes: JobChanges, repo: pygit2.Repository, head: str, source: Source, *, squash: bool = False
) -> tuple[ApplyPlan, tuple[str, ...]]:
    """Return the plan, and sentences about what people have done to the result branch."""
    commit, notes = result_commit(changes, source)
    try:
        if repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=commit)) is None:
            raise BadInput("repository", "HEAD shares no history with the job", "Switch to its branch first")
        return plan_apply(changes, repo, head, commit, squash=squash), notes
    except pygit2.NotFoundError as error:
        reason = "it lacks a part of its history, as a partial clone does"
        raise BadInput(
            "repository", reason, "Use a full clone, or merge the result branch with git"
        ) from error


@dataclass(frozen=True, slots=True)
class PendingApply:
    """A result and the working tree that gets it. Nothing has changed yet, so the user can still be asked.

    The methods block. They raise `BadInput` if they would touch uncommitted work.
    """

    changes: JobChanges
    target: MergeTarget
    plan: ApplyPlan
    is_undone: bool
    notes: tuple[str, ...]
    squash: bool

    @property
    def branch(self) -> str:
        return self.target.branch or "the detached HEAD"

    @property
    def can_separate(self) -> bool:
        """Whether the job's own changes apply without those of other jobs."""
        return bool(self.plan.own) and pick(self.target.repo, self.plan.own, self.target.head) is not None

    def apply(self) -> Applied:
        """Bring all of the plan."""
        plan, short = self.plan, self._short
        self.target.check_idle()
        if self.is_undone and not plan.undoes and plan.own:
            raise BadInput("job", f"{short} was undone", "Nothing is left to apply")
        if plan.is_applied:
            summary = f"Job {short} was applied to {self.branch} before"
            return self._result(ApplyOutcome.ALREADY_APPLIED, summary)
        what = self._undoing if self._only_undoes else f"job {short}"
        if plan.must_pick:
            return self._pick(plan.own, what)
        if self.squash:
            message = f"{_squash_message(self._title, plan.new)}Convoy-Squashed: {plan.commit}\n"
            outcome, conflicts = ApplyOutcome.SQUASHED, self.target.squash(plan.commit, message, plan.since)
        else:
            message = f"Merge job {short}: {self._title}"
            outcome, conflicts = ApplyOutcome.MERGED, self.target.merge(plan.commit, message)
        extras = (f"With it came {extra}" for extra in plan.extras)
        applied = self._finish(outcome, what, len(plan.new), conflicts, *extras)
        return replace(applied, other_jobs=plan.other_jobs)

    def apply_alone(self, check: CheckCommit) -> Applied:
        """Commit the job's own changes, if they pass its check. No gate has seen them without the others."""
        target, spec, short = self.target, self.changes.latest.spec, self._short
        target.check_idle()
        if (commit := pick(target.repo, self.plan.own, target.head)) is None:
            raise BadInput("job", f"{short} builds on the other work", "Apply all of it")
        if spec is not None and spec.check:
            if (outcome := check(spec, target.root, commit)).status is not CheckOutcome.PASSED:
                cause = outcome.cause or last_lines(outcome.output, MAX_QUOTE_CHARS)
                remedy = outcome.remedy or "Nothing was changed. Apply all of it, or start the job again"
                raise BadInput("job", f"{short} alone does not pass the check: {cause}", remedy)
            note = "The check has passed on exactly these files"
        else:
            note = "The job has no check, so nothing has tested it without the other work"
        target.check_idle()
        conflicts = target.squash(commit, _squash_message(self._title, self.plan.own), target.head)
        return self._finish(ApplyOutcome.SQUASHED, f"job {short} alone", len(self.plan.own), conflicts, note)

    def take_out(self) -> Applied:
        """Remove the undone work from the branch, and bring nothing else."""
        if not self.plan.undoes:
            return self._result(ApplyOutcome.ALREADY_APPLIED, f"{self.branch} has no work that was undone")
        if len(self.plan.undoes) == len(self.plan.new):
            return self.apply()
        self.target.check_idle()
        return self._pick(self.plan.undoes, self._undoing)

    @property
    def _short(self) -> str:
        return self.changes.latest.job_id[:SHORT_ID]

    @property
    def _undoing(self) -> str:
        return f"the undoing of {'' if self.is_undone else 'a part of '}job {self._short}"

    @property
    def _only_undoes(self) -> bool:
        return 0 < len(self.plan.undoes) == len(self.plan.own)

    @property
    def _title(self) -> str:
        title = job_title(self.changes.jobs[0], title_of)
        prefix = ("Undo: " if self.is_undone else "Undo a part of: ") if self._only_undoes else ""
        return trailers.one_line(prefix + title, trailers.MAX_SUBJECT)

    def _pick(self, commits: Sequence[pygit2.Commit], what: str) -> Applied:
        base = str(commits[0].parent_ids[0])
        if (commit := pick(self.target.repo, commits, base)) is None:
            remedy = f"Pick them with git: {' '.join(str(picked.id)[:12] for picked in commits)}"
            raise BadInput("job", "its commits conflict without those of other jobs", remedy)
        conflicts = self.target.squash(commit, _squash_message(self._title, commits), base)
        return self._finish(ApplyOutcome.SQUASHED, what, len(commits), conflicts)

    def _finish(
        self, outcome: ApplyOutcome, what: str, commits: int, conflicts: Sequence[str], *notes: str
    ) -> Applied:
        if conflicts:
            abort = "git reset --merge" if outcome is ApplyOutcome.SQUASHED else "git merge --abort"
            advice = f"Resolve the conflicts, then run `git add` and `git commit`. To give up: {abort}"
            summary = f"{what.capitalize()} conflicts with {self.branch} in {first_names(conflicts, NAMED)}"
            applied = self._result(ApplyOutcome.CONFLICTS, summary, *notes, advice)
            return replace(applied, conflicts=tuple(conflicts))
        if not self.target.branch:
            notes = (*notes, "No branch holds the result yet: git switch -c NAME")
        summary = f"{outcome.capitalize()} {what} into {self.branch}: {counted(commits, 'commit')}"
        return self._result(outcome, summary, *notes)

    def _result(self, outcome: ApplyOutcome, summary: str, *notes: str) -> Applied:
        job_id, target = self.changes.latest.job_id, self.target
        return Applied(
            job_id, outcome, target.branch, target.current_commit(), (), summary, self.notes + notes
        )


async def prepare_apply(
    fleet: Fleet, job: JobState, directory: Path | None = None, *, squash: bool = False
) -> PendingApply:
    """Find out what the result of a job would bring to the current branch of a working tree.

    Args:
        fleet: the connected fleet.
        job: the job. Its retries and follow-ups count as a part of it.
        directory: a folder of the job's repository, or of a clone or a worktree of it. Default: the job's.
        squash: make one commit of the result.

    Raises:
        BadInput: the job has not ended or has no result, or the directory is not related to it.
        Unavailable: the job's repository can't be reached.
    """
    changes = await read_job_changes(fleet, job)
    if running := next((member for member in changes.jobs if not member.ended), None):
        short = running.job_id[:SHORT_ID]
        raise BadInput("job", f"{short} is still {running.status}", f"Wait for it: convoy watch {short}")
    short, view = changes.latest.job_id[:SHORT_ID], changes.workspace
    if view is None or not changes.own:
        raise BadInput("job", f"{short} has changed nothing", f"See how it has ended: convoy watch {short}")
    if view.published and any(is_undo(own) and own.number > view.published.change for own in changes.own):
        reason = f"the branch of {short} still has work that was undone"
        raise BadInput("job", reason, f"Publish the undo first: convoy publish {short}")
    diff = await diff_of(fleet, changes, with_binary=False)

    def prepare() -> PendingApply:
        target, source = _open_target(view.base, directory, fleet.cache), open_base(view.base, fleet.cache)
        if (commit := result_commit(changes, source).commit) not in target.repo:
            target.fetch(source.repo.path, commit)
        plan, notes = _plan(changes, target.repo, target.head, source, squash=squash)
        lacking = () if diff.is_undone else changes.notes
        return PendingApply(changes, target, plan, diff.is_undone, (*lacking, *notes), squash)

    return await asyncio.to_thread(prepare)


async def find_applied_work(fleet: Fleet, job: JobState, directory: Path | None) -> PendingApply | None:
    """Return the removal of undone work from the user's branch; None if no branch at hand has such work."""
    for candidate in dict.fromkeys((directory, None)):
        with suppress(BadInput, Unavailable):
            pending = await prepare_apply(fleet, job, candidate)
            return pending if pending.plan.undoes else None
    return None


def _open_target(base: Base, directory: Path | None, cache: Path) -> MergeTarget:
    """Open the working tree around a directory, if its repository is related to the job's.

    A worktree of `convoy open` has the result already, so it stands for the job's own working tree.
    """
    remedy = f"Run `convoy apply` in {base.repository}, or in an up-to-date clone of it"
    if directory is None or Worktree(find_root(directory.absolute())).is_detached():
        if not isinstance(location := locate(base.repository), Local):
            raise BadInput("repository", "it is not on this machine", remedy)
        directory = location.path
    if not ((root := find_root(directory.absolute())) / ".git").exists():
        raise BadInput("repository", f"{directory} is not in a git working tree", remedy)
    target = MergeTarget(root, cache)
    if base.commit not in target.repo:
        raise BadInput("repository", f"{root} lacks {base.commit[:12]}, on which the job builds", remedy)
    return target


def _squash_message(title: str, commits: Sequence[pygit2.Commit]) -> str:
    """Return a message that lists the commits, and keeps the trailers by which later jobs know a squash."""
    texts = [trailers.text_of(included) for included in commits]
    listed = [f"* {first_line(text)}" for text in texts[:MAX_LISTED]]
    if len(texts) > MAX_LISTED:
        listed.append(f"* and {len(texts) - MAX_LISTED} more")
    lines = [
        f"Convoy-Task: {trailer.task}" for trailer in map(trailers.parse, texts) if trailer and trailer.task
    ]
    lines += [line for text in texts for line in _WEAKENED.findall(text)]
    return "\n".join((title, "", *listed, "", *dict.fromkeys(lines), ""))
