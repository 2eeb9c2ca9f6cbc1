"""Brings the result of a job into the user's current branch, by a merge or as one commit.

The merge is worked out and checked first, so the branch changes only after that.

If a goal has follow-ups, or a merge would bring a commit that the branch must not get, the commits are
copied, as in a rebase. In the second case, they become one commit if they don't apply one by one.
"""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.actions.applying.deleted_branch import deleted_branch_advice
from codeconvoy.orchestrator.actions.applying.joining import group_by_goal
from codeconvoy.orchestrator.actions.applying.merge_check import (
    ApplyCheck,
    GoalRefused,
    MergeRefused,
    ResultRefused,
    read_settings,
)
from codeconvoy.orchestrator.actions.applying.needed_files import FileSearch, commit_first
from codeconvoy.orchestrator.actions.applying.plan import ApplyPlan, describe_commits, plan_apply
from codeconvoy.orchestrator.actions.applying.settled import check_settled
from codeconvoy.orchestrator.actions.project.merging import MergeTarget, TrialMerge
from codeconvoy.orchestrator.actions.project.worktrees import Worktree, result_worktree_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import find_root
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.lookup import related_jobs
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import NAMED, JobChanges, diff_of, read_job_changes
from codeconvoy.orchestrator.views.results.remote_results import RemoteResults
from codeconvoy.orchestrator.views.results.result_commit import result_commit
from codeconvoy.orchestrator.views.titles import (
    first_line,
    goal_title,
    quoted_titles,
    result_title,
)
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import RefusalCause
from codeconvoy.schemas.parts.applied import NOTHING_APPLIED
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.forge.clones import find_clone
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.git.rebase.commits import has_edits, pick, split_at_gap
from codeconvoy.workers.git.remote.divergence import Divergence
from codeconvoy.workers.git.remote.partial_clones import FETCH_REMEDY, fetch_history
from codeconvoy.workers.git.source import Local, Source, borrow_objects, locate, ref_tip
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.git.writing.publish import branch_tip
from codeconvoy.workers.job_projection.job_search import family_of, jobs_around
from codeconvoy.workers.result.directories import jobs_in
from codeconvoy.workers.result.goals import authors_of_changes, origins_of
from codeconvoy.workers.result.identity import RepositoryIdentity
from codeconvoy.workers.result.included_work import uncommitted_among
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.undoes import is_undo, takes_back

MAX_LISTED = 100
"""The most commits that the message of a squash lists."""


class ApplyOutcome(StrEnum):
    """What `convoy apply` has done to the user's branch."""

    MERGED = "merged"
    SQUASHED = "squashed"
    ALREADY_APPLIED = "already_applied"
    CONFLICTS = "conflicts"
    """The working tree has git's conflict markers, and nothing is committed."""


@dataclass(frozen=True, slots=True)
class Applied:
    """The report of one `convoy apply`: its outcome, the branch's new commit, and sentences for the user."""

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
    has_remote: bool


@dataclass(frozen=True, slots=True)
class ApplyOptions:
    """The choices of one `convoy apply`: the check, conflict markers, and a prompt for a passphrase."""

    check: ApplyCheck | None = field(default_factory=ApplyCheck)
    """None: the user has chosen to skip the check."""
    leaves_conflicts: bool = True
    """A merge with conflicts is left in the working tree, as a script expects. Otherwise it is refused."""
    may_prompt: bool = False
    """A user at the terminal can enter the passphrase of their signing key."""


_DEFAULTS = ApplyOptions()


def read_tips(changes: JobChanges, cache: Path) -> tuple[str, str, str | None, int] | None:
    """Return the git state on which `find_apply_target` depends, so that a caller can notice a change.

    That is the user's branch, its tip, the tip of the result branch, and the number of remotes. Return None
    if the job has no workspace, or a repository can't be opened.
    """
    if changes.workspace is None:
        return None
    try:
        target = _open_target(changes.workspace.base, None, cache)
        tip = branch_tip(open_base(changes.workspace.base, cache), changes.workspace.base.branch)
    except BadInput, Unavailable:
        return None
    return target.branch, target.head, tip, len(target.repo.remotes)


def find_apply_target(changes: JobChanges, cache: Path) -> ApplyTarget | None:
    """Return the working tree in which a job was started, with the plan for applying the job's result there.

    Return None if the job has no changes, or the working tree is not on this machine or is on no branch.
    """
    if changes.workspace is None or not changes.own:
        return None
    try:
        target = _open_target(changes.workspace.base, None, cache)
        source = open_base(changes.workspace.base, cache)
        borrow_objects(target.repo, Path(source.repo.path))
        plan, _ = _plan(changes, target.repo, target.head, source)
    except BadInput, Unavailable:  # `convoy apply` reports the cause
        return None
    if target.branch:
        return ApplyTarget(
            target.root, target.branch, target.head, plan, has_remote=len(target.repo.remotes) > 0
        )
    return None


def find_working_tree(base: Base, cache: Path) -> Path:
    """Return the user's working tree for a workspace, or raise `BadInput`."""
    return _open_target(base, None, cache).root


def preview_apply(changes: JobChanges, directory: Path | None, cache: Path) -> tuple[str, ApplyPlan]:
    """Return the name of the branch that `convoy apply` would change, and the plan for that branch.

    If this machine has no working tree of the repository, the plan is for the ref from which the job started.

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
        borrow_objects(target.repo, Path(source.repo.path))  # only `apply` fetches
        return target.branch or "HEAD", _plan(changes, target.repo, target.head, source)[0]
    return base.ref, _plan(changes, source.repo, ref_tip(source, base.ref) or base.commit, source)[0]


def _plan(
    changes: JobChanges, repo: pygit2.Repository, head: str, source: Source, *, is_named: bool = False
) -> tuple[ApplyPlan, tuple[str, ...]]:
    """Return the plan, and sentences about what people have done to the result branch.

    If the user has named the job, all its changes were applied, and git has lost them, they come again.
    """
    view = changes.workspace
    assert view is not None, "the job has changes"
    commit, notes = result_commit(changes, source)
    is_own_ref = ref_tip(source, view.base.ref) == head
    recorded = changes.applied or view.applied
    if is_named and not is_own_ref:  # the record is about another branch
        recorded = NOTHING_APPLIED
    elif is_named and all(change.number in recorded for change in changes.own):
        recorded = recorded.without(change.number for change in changes.own)
    try:
        # The job's own branch has no common history either, after its first commit was amended.
        if not is_own_ref and repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=commit)) is None:
            raise BadInput("repository", "HEAD shares no history with the job", "Switch to its branch first")
        for side in (head, commit):
            fetch_history(repo, view.base.commit, side)
        plan = plan_apply(changes, repo, head, commit, recorded)
        is_pending = any(change.number not in view.applied and not is_undo(change) for change in changes.own)
        return replace(plan, can_update=is_own_ref and is_pending), notes
    except pygit2.NotFoundError as error:
        reason = "it lacks a part of its history, as a partial clone does"
        raise BadInput("repository", reason, FETCH_REMEDY) from error


@dataclass(frozen=True, slots=True)
class PendingApply:
    """A planned `convoy apply`: a result, and the working tree that is to get it.

    Nothing has changed yet, so the user can still be asked.

    The methods block. They raise `BadInput` if they would touch uncommitted work, and `MergeRefused` if the
    result does not fit the branch.
    """

    changes: JobChanges
    target: MergeTarget
    plan: ApplyPlan
    is_undone: bool
    notes: tuple[str, ...]
    squash: bool
    title: str = ""
    """The subject of the commit, if it is not the job's title."""
    later_work: tuple[str, ...] = ()
    """Sentences on follow-ups that are left out. A refusal has them too, since the user may mean those."""
    divergence: Divergence = field(default_factory=Divergence)
    """How the user's branch differs from the remote's, which an update follows."""
    can_reorder: bool = False
    """If one goal is applied, whether an update can carry it before the others."""
    is_taken_back: bool = False
    """The changes cancel each other out, although none was dropped."""

    @property
    def branch(self) -> str:
        return self.target.branch or "the detached HEAD"

    @property
    def can_separate(self) -> bool:
        """Whether the job's own commits can be cherry-picked onto the branch without other jobs' commits."""
        return bool(self.plan.own) and pick(self.target.repo, self.plan.own, self.target.head) is not None

    def with_foreign(self) -> PendingApply:
        """Return a copy of this plan that also brings the commits in `plan.left_out`.

        The result builds on those commits, and the user's branch lacks them. Only the user can choose to add
        them.
        """
        target = self.target
        plan = plan_apply(
            self.changes, target.repo, target.head, self.plan.commit, self.plan.recorded, with_foreign=True
        )
        return replace(self, plan=plan)

    def apply(self, options: ApplyOptions = _DEFAULTS) -> Applied:
        """Apply the whole plan to the branch."""
        plan = self.plan
        self.target.check_idle()
        if self.is_undone and not plan.undoes and plan.own:
            raise BadInput("job", f"{self._short} was dropped", "Nothing is left to apply")
        if self.is_taken_back and not plan.contributing:
            summary = f"Nothing to apply: later work has taken back all of “{self._title}”"
            return self._result(ApplyOutcome.ALREADY_APPLIED, summary)
        if plan.is_applied:
            summary = f"“{self._title}” was applied to {self.branch} before"
            return self._result(ApplyOutcome.ALREADY_APPLIED, summary, *self._ways_back)
        what = self._undoing if self._only_undoes else self._name_goals(plan.contributing)
        if plan.must_pick and not plan.undoes and self.has_own_edits:
            return self._result(ApplyOutcome.ALREADY_APPLIED, f"{self.branch} already has {what}")
        if plan.must_pick and not plan.goal_id:
            return self._pick(plan.own, what, options)
        if needed := plan.edited_included.intersection(self._uncommitted):
            raise commit_first(self.target.root, f"the work on {what} edits", needed)
        if plan.goal_id:
            return self._apply_goal(what, options)
        merge = self.target.work_out(plan.commit, plan.base)
        verdict = self._approve(merge, what, options, can_update=plan.can_update)
        outcome, commits, conflicts = self._commit(merge)
        joined = [job.job_id for job in self.changes.joined if replace(self.changes, jobs=[job]).own]
        extras = (f"With it came {extra}" for extra in plan.extras)
        applied = self._finish(outcome, what, commits or 1, conflicts, *extras, *self._left_out, *verdict)
        return replace(applied, other_jobs=(*joined, *plan.other_jobs))

    def apply_alone(self, options: ApplyOptions = _DEFAULTS) -> Applied:
        """Put only the job's own changes on the user's branch, as one commit, without other jobs' work.

        The gate has never checked these changes without the others.
        """
        self.target.check_idle()
        if not self.can_separate:
            raise BadInput("job", f"{self._short} builds on the other work", "Apply all of it")
        applied = self._pick(self.plan.own, f"{self._name_goals(self.plan.own)} alone", options)
        if read_settings(self.changes, self.target).choice.of_jobs:
            return applied
        note = "The job has no check of its own that could test it without the other work"
        return replace(applied, notes=(*applied.notes, note))

    def take_out(self, options: ApplyOptions = _DEFAULTS) -> Applied:
        """Revert on the user's branch the work that was applied and later dropped with `convoy undo`.

        Other pending work of the result is not applied.
        """
        if not self.plan.undoes:
            return self._result(ApplyOutcome.ALREADY_APPLIED, f"{self.branch} has no work that was dropped")
        if len(self.plan.undoes) == len(self.plan.new):
            return self.apply(options)
        self.target.check_idle()
        return self._pick(self.plan.undoes, self._undoing, options)

    @property
    def _short(self) -> str:
        return self.changes.latest.job_id[:SHORT_ID]

    @property
    def _sync_advice(self) -> str:
        advice = self.divergence.advice
        if self.divergence.is_superseded:
            return (
                f"replace the goals' earlier version on {self.branch}: {advice} && convoy apply {self._short}"
            )
        return f"have the agents adapt it: {advice} && convoy update {self._short}"

    @property
    def _unpulled(self) -> Iterator[str]:
        target = self.target
        if behind := [
            one for one in self.divergence.behind if not contains(target.repo, target.head, str(one.id))
        ]:
            yield (
                f"{self.branch} is behind its remote, so the merge was not checked with "
                f"{describe_commits(behind)}. Pull, and run your check before you push"
            )

    @property
    def _ways_back(self) -> Iterator[str]:
        """A note with the goals' ids. Only these bring reverted work again, since git has its commits."""
        authors = authors_of_changes(self.changes.jobs)
        tasks = (authors[change.task_id].task for change in self.changes.own if change.task_id in authors)
        goals = {task.goal_id: f"{task.goal_id[:SHORT_ID]} (“{goal_title(task)}”)" for task in tasks}
        if goals and not self.is_undone:
            named = first_names([*goals.values()], NAMED)
            yield f"If you have removed a goal since, `convoy apply GOAL` brings it again: {named}"

    @property
    def _undoing(self) -> str:
        undoes = [change for change in self.changes.own if is_undo(change)]
        undone = (
            change for change in self.changes.changes if any(takes_back(undo, change) for undo in undoes)
        )
        return f"the drop of {self._name_tasks(change.task_id for change in undone)}"

    def _name_goals(self, commits: Sequence[pygit2.Commit]) -> str:
        named = trailers.named_changes(commits)
        changes = (one for one in self.changes.changes if trailers.is_named(one.task_id, one.number, named))
        return self._name_tasks(change.task_id for change in changes)

    def _name_tasks(self, task_ids: Iterable[str]) -> str:
        authors = authors_of_changes(self.changes.jobs)
        titles = [goal_title(authors[task_id].task) for task_id in task_ids if task_id in authors]
        return quoted_titles(sorted(titles) or [self._title])

    @property
    def _only_undoes(self) -> bool:
        return 0 < len(self.plan.undoes) == len(self.plan.own)

    @property
    def _title(self) -> str:
        joined = {job.job_id for job in self.changes.joined}
        title = self.title or result_title(
            next(job for job in self.changes.jobs if job.job_id not in joined), subject_from
        )
        if self.plan.dropped and self.plan.contributing and not (self.title or self._only_undoes):
            # The job may be named after a goal that must leave no trace.
            first, *others = self.plan.contributing
            more = f", and {len(others)} more" if others else ""
            title = first_line(trailers.text_of(first)) + more
        prefix = ""
        if self._only_undoes:
            prefix = "Undo: " if self.is_undone else "Undo a part of: "
        return trailers.one_line(prefix + title, trailers.MAX_SUBJECT)

    @property
    def _uncommitted(self) -> list[str]:
        """The included files that are still uncommitted."""
        if not self.plan.included:
            return []
        return sorted(uncommitted_among(str(self.target.root), self.plan.included))

    @property
    def _left_out(self) -> Iterator[str]:
        if uncommitted := self._uncommitted:
            yield f"Your own changes stay uncommitted: {first_names(uncommitted, NAMED)}"
        if left_out := self.plan.left_out:
            command = f"git merge {str(left_out[-1].id)[:12]}"
            yield f"Left out {describe_commits(left_out)} on which the job builds. To add that too: {command}"

    def _apply_goal(self, what: str, options: ApplyOptions) -> Applied:
        """Copy the commits of one goal, as a rebase would."""
        plan = self.plan
        target = self.target
        repo = target.repo
        # The goal joins the applied ones in the result's own order, so that the rest still merges.
        start, rest = split_at_gap(repo, plan.commit, target.head, [*plan.settled, *plan.own])
        merge = None
        if commit := pick(repo, rest, start, is_checked=self._is_checked(options)):
            base, _ = split_at_gap(repo, plan.commit, target.head, ())
            merge = target.work_out(commit, plan.base or base)
        merge = self._rebase_if_needed(merge, plan.own, options)
        earlier = self._name_goals(plan.skipped) if plan.skipped else ""
        if merge is None:
            raise GoalRefused(
                plan.goal_id,
                f"{what} builds on lines of other pending work",
                earlier,
                can_adapt=self.can_reorder,
            )
        try:
            verdict = self._judge(merge, f"{what} alone", options)
        except MergeRefused as refused:
            raise GoalRefused(plan.goal_id, refused.reason, earlier, can_adapt=self.can_reorder) from refused
        groups = group_by_goal(self.changes, target, plan.own)
        if not self.squash and target.rebase(merge, groups, self._merge_message):
            return self._finish(ApplyOutcome.MERGED, what, len(groups), (), *verdict)
        conflicts = target.squash(merge, _squash_message(self._title, plan.own), plan.own)
        return self._finish(ApplyOutcome.SQUASHED, what, len(plan.own), conflicts, *verdict)

    def _is_checked(self, options: ApplyOptions) -> bool:
        return options.check is not None and bool(read_settings(self.changes, self.target).choice.of_jobs)

    def _rebase_if_needed(
        self, merge: TrialMerge | None, commits: Sequence[pygit2.Commit], options: ApplyOptions
    ) -> TrialMerge | None:
        """Return git's merge of some commits, unless only the merge rules can put them on the branch."""
        if merge is not None and not merge.conflicts:
            return merge
        target = self.target
        rebased = pick(target.repo, commits, target.head, is_checked=self._is_checked(options))
        return target.work_out(rebased, target.head) if rebased else merge

    @property
    def has_own_edits(self) -> bool:
        """Whether the user's branch already contains every edit that the commits in `plan.own` make."""
        assert self.changes.workspace is not None, "the job has changes"
        return has_edits(
            self.target.repo, self.target.head, self.plan.own, self.changes.workspace.base.commit
        )

    def _pick(self, commits: Sequence[pygit2.Commit], what: str, options: ApplyOptions) -> Applied:
        """Commit the changes of some commits of the result as one."""
        repo = self.target.repo
        base = str(commits[0].parent_ids[0])
        commit = pick(repo, commits, base)
        merge = self._rebase_if_needed(
            self.target.work_out(commit, base) if commit else None, commits, options
        )
        if merge is None:
            remedy = f"Pick them with git: {' '.join(str(picked.id)[:12] for picked in commits)}"
            raise BadInput("job", "its commits conflict without those of other jobs", remedy)
        if merge.tree == repo[self.target.head].peel(pygit2.Tree).id:
            return self._result(ApplyOutcome.ALREADY_APPLIED, f"{self.branch} already has {what}")
        verdict = self._approve(merge, what, options, can_update=False)  # an update covers the whole result
        conflicts = self.target.squash(merge, _squash_message(self._title, commits), commits)
        return self._finish(ApplyOutcome.SQUASHED, what, len(commits), conflicts, *verdict)

    def _approve(
        self, merge: TrialMerge, what: str, options: ApplyOptions, *, can_update: bool
    ) -> Sequence[str]:
        """Raise `BadInput` unless the merge may be made. Return sentences on a check that has run."""
        try:
            return self._judge(merge, what, options)
        except MergeRefused as refused:
            if can_update:
                raise
            view = self.changes.workspace
            advice = deleted_branch_advice(view, refused.job_id) if view and not self.plan.must_pick else ""
            cause = RefusalCause.BROKEN
            if self.divergence.command and not self.plan.must_pick:
                cause = RefusalCause.OUTDATED
                advice = f"To {self._sync_advice}"
            remedy = ". ".join(
                filter(None, ("Nothing was changed", refused.bypass, advice, *self.later_work))
            )
            raise ResultRefused(refused.field, refused.reason, remedy, cause) from refused

    def _judge(self, merge: TrialMerge, what: str, options: ApplyOptions) -> Sequence[str]:
        self.target.may_prompt = options.may_prompt  # each commit follows a verdict
        if merge.tree is None:
            if options.leaves_conflicts:
                return ()
            files = first_names(merge.conflicts, NAMED)
            reason = f"the merge of {what} conflicts with {self.branch} in {files}"
            raise MergeRefused(self.changes.latest.job_id, reason, "To resolve it yourself, add --no-check")
        if options.check is None:
            return ()
        try:
            verdict = options.check.judge(self.changes, self.target, merge.tree, what)
        except (BadInput, Unavailable) as refusal:
            search = FileSearch(options.check, self.changes, self.target, self.plan, merge.tree)
            if needed := search.needed_among(self._uncommitted):
                raise commit_first(
                    self.target.root, f"the check of {what} fails without", needed
                ) from refusal
            raise
        self.target.check_idle()
        return verdict

    @property
    def _merge_message(self) -> str:
        return f"Merge job {self._short}: {self._title}"

    def _commit(self, merge: TrialMerge) -> tuple[ApplyOutcome, int, Sequence[str]]:
        """Merge the result, with a commit for each goal. Return how, the commits' number, and conflicts."""
        plan = self.plan
        target = self.target
        count = len(plan.contributing)
        if not self.squash:
            groups = group_by_goal(self.changes, target, plan.kept)
            if len(groups) < len(plan.kept) and target.rebase(merge, groups, self._merge_message):
                return ApplyOutcome.MERGED, len(groups), ()
            if plan.base is None and not plan.dropped and target.allows_merge(merge):
                return ApplyOutcome.MERGED, count, target.merge(merge, self._merge_message)
            if target.rebase(merge, [[commit] for commit in plan.kept], self._merge_message):
                return ApplyOutcome.MERGED, count, ()
        ancestors = "" if plan.left_out or plan.included else plan.commit
        message = _squash_message(self._title, plan.contributing, ancestors)
        return ApplyOutcome.SQUASHED, count, target.squash(merge, message, plan.new)

    def _finish(
        self, outcome: ApplyOutcome, what: str, commits: int, conflicts: Sequence[str], *notes: str
    ) -> Applied:
        if conflicts:
            abort = "git reset --merge" if outcome is ApplyOutcome.SQUASHED else "git merge --abort"
            advice = f"Resolve the conflicts, then run `git add` and `git commit`. To give up: {abort}"
            if outcome is ApplyOutcome.SQUASHED and not self.target.branch:  # git writes no reflog entry then
                notes = (
                    *notes,
                    "Keep the `Convoy:` line of the prepared message, or the goals stay pending",
                )
            if self.plan.can_update:
                advice += f". Then agents can resolve them, also in moved code: convoy update {self._short}"
            elif self.divergence.command:
                advice += f". After that, you can {self._sync_advice}"
            files = first_names(conflicts, NAMED)
            summary = f"The merge of {what} conflicts with {self.branch} in {files}"
            applied = self._result(ApplyOutcome.CONFLICTS, summary, *notes, advice)
            return replace(applied, conflicts=tuple(conflicts))
        if not self.target.branch:
            notes = (*notes, "No branch holds the result yet: git switch -c NAME")
        summary = f"{outcome.capitalize()} {what} into {self.branch}: {counted(commits, 'commit')}"
        return self._result(outcome, summary, *notes, *self._unpulled)

    def _result(self, outcome: ApplyOutcome, summary: str, *notes: str) -> Applied:
        job_id = self.changes.latest.job_id
        target = self.target
        notes = (*self.notes, *self.later_work, *notes)
        return Applied(job_id, outcome, target.branch, target.head, (), summary, notes)


async def prepare_apply(
    fleet: Fleet, job: JobState, directory: Path | None = None, *, squash: bool = False
) -> PendingApply:
    """Find out what the result of a job would bring to the current branch of a working tree.

    Args:
        fleet: the connected fleet.
        job: the job. Its retries and follow-ups count as a part of it.
        directory: a folder of the job's repository, or of a clone or a worktree of it. Default: the job's.
            For a target of a group, any other folder also means the job's.
        squash: make one commit of the result.

    Raises:
        BadInput: the job has not ended or has no result, or the directory is not related to it.
        Unavailable: the job's repository can't be reached.
    """
    changes = await read_job_changes(fleet, job)
    check_ended(changes)
    return await prepare_changes(fleet, changes, directory, squash=squash, is_named=True)


def check_ended(changes: JobChanges) -> None:
    if running := next((member for member in changes.jobs if not member.ended), None):
        short = running.job_id[:SHORT_ID]
        raise BadInput("job", f"{short} is still {running.status}", f"Wait for it: convoy watch {short}")


async def prepare_changes(
    fleet: Fleet,
    changes: JobChanges,
    directory: Path | None = None,
    *,
    squash: bool = False,
    is_named: bool = False,
) -> PendingApply:
    """Do what `prepare_apply` does, for changes that are loaded already, such as a branch's whole result."""
    short = changes.latest.job_id[:SHORT_ID]
    view = changes.workspace
    if not changes.own and changes.not_carried:
        raise BadInput("result", f"its work was {changes.not_carried}", "Apply it after that")
    if view is None or not changes.own:
        raise BadInput("job", f"{short} has changed nothing", f"See how it has ended: convoy watch {short}")
    ledger = ResultLedger(view, changes.changes)
    check_settled(ledger, short, changes.jobs)
    if any(is_undo(change) for change in ledger.changes[ledger.published :]) and ledger.view.published:
        reason = f"the branch of {short} still has work that was dropped"
        raise BadInput("job", reason, f"Publish the drop first: convoy publish {short}")
    diff = await diff_of(fleet, changes, with_binary=False)
    related = [*changes.jobs, *related_jobs(changes.latest, await family_of(fleet.jobs(), changes.latest))]
    ids = {name for member in related for name in (member.job_id, *member.tasks)}
    ids.update(change.job_id for change in changes.changes)
    around = await jobs_around(fleet.jobs(), changes.latest)
    neighbours = jobs_in(view.name, around)
    changes = replace(changes, origins=origins_of(view, changes.changes, around), neighbours=neighbours)

    def open_target() -> tuple[MergeTarget, tuple[str, ...]]:
        try:
            return _open_target(view.base, directory, fleet.cache), ()
        except BadInput:
            if not (is_named and any(job.spec and job.spec.group for job in changes.jobs)):
                raise
        # A group's local fleet is found only in the directory where it began, and not in its targets.
        own = _open_target(view.base, None, fleet.cache)
        return own, (f"The target's repository is {own.root}",)

    def prepare() -> PendingApply:
        target, place = open_target()
        source = open_base(view.base, fleet.cache)
        if (commit := result_commit(changes, source).commit) not in target.repo:
            target.fetch(source.repo.path, commit)
        plan, notes = _plan(changes, target.repo, target.head, source, is_named=is_named)
        lacking = () if diff.is_undone else changes.notes
        names = {result_worktree_name(view.base), *(name[:SHORT_ID] for name in ids)}
        opened = _describe_opened_work(target, commit, names)
        results = RemoteResults.of(view.base.repository, fleet.cache)
        divergence = Divergence()
        if results and results.clone.branch_for(view.base.ref) == target.branch:
            divergence = results.divergence(view.base.ref)
        notes = (*place, *lacking, *notes, *opened)
        pending = PendingApply(changes, target, plan, diff.is_undone, notes, squash, divergence=divergence)
        return replace(pending, is_taken_back=not (diff.files or diff.is_undone))

    pending = await asyncio.to_thread(prepare)
    # Only the whole result shows whether an update has superseded the unpushed commits.
    if pending.divergence.workspaces and (inbox := await read_inbox_of(fleet, changes.latest, directory)):
        return replace(pending, divergence=inbox.divergence)
    return pending


async def find_applied_work(fleet: Fleet, job: JobState, directory: Path | None) -> PendingApply | None:
    """Plan the `convoy apply` that reverts a job's dropped work on the user's branch.

    The working tree around `directory` is used, or else the job's own. Return None if neither can be opened,
    or if the branch has no work that was dropped.
    """
    for candidate in dict.fromkeys((directory, None)):
        with suppress(BadInput, Unavailable):
            pending = await prepare_apply(fleet, job, candidate)
            if pending.plan.undoes:
                return pending
            return None
    return None


def _open_target(base: Base, directory: Path | None, cache: Path) -> MergeTarget:
    """Open the working tree around a directory, if its repository is related to the job's.

    A worktree of `convoy open` has the result already, so it stands for the job's own working tree.
    """
    remedy = f"Run `convoy apply` in {base.repository}, or in an up-to-date clone of it"
    clone = find_clone(base.repository)
    if directory is None or Worktree(find_root(directory.absolute())).is_detached():
        repository = str(clone.root) if clone else base.repository
        if not isinstance(location := locate(repository), Local):
            raise BadInput("repository", "it is not on this machine", remedy)
        directory = RepositoryIdentity(repository).worktree_on(base.ref) or location.path
    if not ((root := find_root(directory.absolute())) / ".git").exists():
        raise BadInput("repository", f"{directory} is not in a git working tree", remedy)
    target = MergeTarget(root, cache)
    if clone is None and base.commit not in target.repo:  # a clone that is behind gets it with the result
        raise BadInput("repository", f"{root} lacks {base.commit[:12]}, on which the job builds", remedy)
    return target


def _describe_opened_work(target: MergeTarget, result: str, names: Collection[str]) -> Iterator[str]:
    """Yield a sentence for the user's own work in each of these worktrees of `convoy open`."""
    for worktree in Worktree.all_of(target.repo):
        if worktree.path.name not in names or worktree.path == target.root.resolve():
            continue
        try:
            commits = worktree.own_commits(target.head, result)
            edited = worktree.uncommitted_files()
        except BadInput as error:
            yield f"Any work of yours in {worktree.path} is not included: {error.reason}"
            continue
        if commits:
            described = describe_commits([target.repo[commit].peel(pygit2.Commit) for commit in commits])
            command = f"git cherry-pick {' '.join(commit[:12] for commit in commits)}"
            if worktree.is_of_one_job:  # that of a goal, whose edits must pass the check
                command = f"convoy retry {worktree.path.name}"
            yield f"Not included: your {described} in {worktree.path}. To add that too: {command}"
        if edited:
            yield f"Not included: your uncommitted edits in {worktree.path}: {first_names(edited, NAMED)}"


def _squash_message(title: str, commits: Sequence[pygit2.Commit], squashed: str = "") -> str:
    """Return a message that lists the commits, and keeps the trailers by which later jobs know a squash."""
    texts = [trailers.text_of(included) for included in commits]
    listed = [f"* {first_line(text)}" for text in texts[:MAX_LISTED]]
    if len(texts) > MAX_LISTED:
        listed.append(f"* and {len(texts) - MAX_LISTED} more")
    return "\n".join((title, "", *listed, "", *trailers.summarize_trailers(texts, squashed), ""))
