"""Answers questions about the result of one branch: which goals are ready, applied or dropped. Pure.

The answers come from the branch's jobs, their workspaces, and what git has shown of the user's branch.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Literal, Self

from msgspec import structs

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.jobs.attempts import uncarried_goals
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView, progress
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.pull_status import PullStatus
from codeconvoy.orchestrator.views.results.left_work import has_work_left, unfinished_units
from codeconvoy.orchestrator.views.results.undone import DROPPED
from codeconvoy.orchestrator.views.titles import first_line, quoted_titles, reason_of
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.steering.follow_up import is_replaceable, with_free_choice
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import ApplyRefused, JobStatus, RefusalCause
from codeconvoy.schemas.job_spec import workspace_for
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.workers.git.remote.divergence import Divergence
from codeconvoy.workers.result.carrying import carried_files, originals_of
from codeconvoy.workers.result.edited_copies import describe_presumed
from codeconvoy.workers.result.goals import authors_of_changes, find_goal_task_ids, latest_tasks
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.resets import last_reset
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView

type GoalAction = Literal["stop", "retry", "drop", "restore"]
_DAY_MS = 24 * 3_600_000


@dataclass(frozen=True, slots=True)
class Drop:
    """The changes that were taken out of a result when the user dropped a goal."""

    changes: Sequence[Change]
    is_reverted: bool
    """False while the workspace's files still have them."""
    obstacle: str
    """Why the goal can't be restored, as a phrase that follows its name; empty if it can."""


def has_own_pull(job: JobState, workspace: WorkspaceView | None) -> bool:
    """Return whether a job's work goes to a pull request.

    That is so once its workspace has one. A job of a group or a ticket that asks for one counts before it is
    opened.
    """
    link = workspace.published.pull_request if workspace and workspace.published else None
    return bool(link and link.url) or bool(job.spec and job.spec.group and job.spec.pull_request)


def names_workspace(job: JobState) -> bool:
    """Return whether the user has chosen the name of a job's workspace.

    The names that codeconvoy generates for a group's job or a setup job don't count.
    """
    spec = job.spec
    if spec is None or spec.group or spec.setup or job.membership.chooses_workspace:
        return False
    if spec.workspace == workspace_for(spec.repository, spec.ref):  # as before the fleet chose workspaces
        return False
    return bool(with_free_choice(job, spec).workspace)


@dataclass(frozen=True)
class BranchResult:
    """The jobs, goals and workspaces for one branch of the user, at one moment.

    Its texts are not escaped.
    """

    repository: str
    branch: str
    is_current: bool
    """The result is the user's, for the branch that is checked out, so commands without an id mean it."""
    is_local: bool
    views: Sequence[JobView]
    """All jobs for the branch, oldest first."""
    history: Sequence[GoalView]
    """All goals of these jobs."""
    workspaces: Mapping[str, ResultLedger]
    has_workers: bool = True
    """False if the caller knows that no fleet works on open jobs."""
    needs_switch: bool = False
    """Another branch is checked out in the repository, so `convoy apply` would change that one."""
    owner: str = ""
    is_own: bool = True
    """The result is the user's, or has no owner while the user has none for the branch."""
    other_worktree: Path | None = None
    """The worktree that has the branch checked out, if the user is in another one of the repository."""
    is_branch_gone: bool = False
    head: str | None = None
    """The commit that the branch is on, if its repository is on this machine."""
    divergence: Divergence = field(default_factory=Divergence)
    """If the fleet follows the branch on a remote, how the user's differs from that."""
    find_meetings: Callable[[], Sequence[Meeting]] = field(default=tuple, compare=False)
    """Returns the functions that pending goals share with newer commits of the branch. It parses files."""
    plans: Sequence[JobView] = ()
    """The jobs of `convoy plan` for the branch, which count only for its cost and time."""

    @property
    def is_idle(self) -> bool:
        return bool(self.open_views) and not self.has_workers

    @property
    def job(self) -> JobState:
        """The latest job for the branch."""
        return self.views[-1].job

    @cached_property
    def present_workspace(self) -> str:
        """The name of the workspace that holds the branch's result now.

        That is the latest job's workspace, or the newer one into which another job has since rebased the
        pending work.
        """
        name = self.job.spec.workspace if self.job.spec else ""
        return self.newest_workspace(name) if self.job.imported else name

    @cached_property
    def goals(self) -> Sequence[GoalView]:
        """The goals that front ends list and count: `applied_earlier`, then `present_goals`."""
        return [*self.applied_earlier, *self.present_goals]

    @cached_property
    def present_goals(self) -> Sequence[GoalView]:
        """The goals of the current result, without those that were settled in earlier results.

        These are all goals that are still pending, all goals of the latest job or of `present_workspace`, and
        the dropped goals that share a job with those or can be restored.
        """

        def is_shown(goal: GoalView) -> bool:
            is_recent = goal.workspace == self.present_workspace or goal.jobs[-1] is self.job
            return is_recent or goal.status.is_pending or goal.awaits_apply

        # An update leaves a dropped goal behind, but its job's cost still counts, and it may be restored.
        job_ids = {job.job_id for goal in filter(is_shown, self.history) for job in goal.jobs}
        goals = [
            goal
            for goal in self.history
            if is_shown(goal)
            or (goal.status is GoalStatus.DROPPED and (goal.job.job_id in job_ids or self.can_restore(goal)))
        ]
        # Until a follow-up or a retry has its task, it would count as a second goal.
        kept = {goal.goal_id for goal in goals if goal.goal_id and goal.status is not GoalStatus.DROPPED}
        return [goal for goal in goals if goal.will_continue not in kept]

    @property
    def kept_goals(self) -> list[GoalView]:
        """The goals that the user has not dropped."""
        return [goal for goal in self.goals if goal.status is not GoalStatus.DROPPED]

    @cached_property
    def applied_earlier(self) -> list[GoalView]:
        """The goals of earlier results that were applied, and are still listed.

        They are listed only while nothing is pending and a present goal is applied, and only if their job was
        active in the 24 hours before the latest job.

        Suppose that a user applies two goals, and then runs a third. Until that is applied, the count is
        about what `apply` will bring: "1 of 1 ready". Afterwards it is "3 of 3 applied".
        """
        present = self.present_goals
        is_pending = self.open_views or any(goal.status.is_pending or goal.awaits_apply for goal in present)
        if is_pending or all(goal.status is not GoalStatus.APPLIED for goal in present):
            return []
        shown = {goal.goal_id for goal in present}
        since = self.job.submitted_at - _DAY_MS
        applied = (goal for goal in self.history if goal.status is GoalStatus.APPLIED)
        recent = (goal for goal in applied if goal.goal_id not in shown and goal.job.updated_at > since)
        return [goal for goal in recent if not self.separate_workspace(goal.jobs[-1])]

    @property
    def presumptions(self) -> list[str]:
        """A sentence for each goal that counts as applied since a user's commit resembles it.

        Only the goals of the result's workspace, and of the workspace before it, are named.
        """
        if (ledger := self._workspace) is None:
            return []
        recent = (ledger.view.name, ledger.view.base.follows)
        goals = (goal for goal in self.history if goal.is_presumed and goal.workspace in recent)
        return [describe_presumed(goal.title, goal.goal_id[:SHORT_ID]) for goal in goals]

    @property
    def progress(self) -> str:
        return progress(self.goals)

    def goals_of_job(self, job_id: str) -> list[GoalView]:
        """Return the goals of one job as they are now, after later jobs and on the user's branch."""
        return self._goals_by_job.get(job_id, [])

    @cached_property
    def _goals_by_job(self) -> Mapping[str, list[GoalView]]:
        by_job: dict[str, list[GoalView]] = {}
        for goal in self.history:
            for job in goal.jobs:
                by_job.setdefault(job.job_id, []).append(goal)
        for view in self.open_views:
            goals = by_job.setdefault(view.job.job_id, [])
            shown = {goal.goal_id for goal in goals}
            goals += (goal for goal_id, goal in uncarried_goals(view).items() if goal_id not in shown)
        return by_job

    def list_left(self, job: JobState) -> list[GoalView]:
        """Return a job's goals that are stuck or incomplete, and that no later job has taken over."""
        own = (goal for goal in self.goals_of_job(job.job_id) if goal.job.job_id == job.job_id)
        return [goal for goal in own if goal.status.is_stuck or goal.awaits_rest]

    def is_settled(self, job: JobState) -> bool:
        """Return whether a job ended with unfinished goals, all of which were retried or dropped."""
        if not job.ended or (job.spec and job.spec.until):
            return False
        return bool(job.job_id in self._retried_ids or unfinished_units(job)) and not self.list_left(job)

    @cached_property
    def _retried_ids(self) -> set[str]:
        jobs = (view.job for view in self.views if view.job.refusal is None)
        return {job.spec.retry.job for job in jobs if job.spec}

    def status_since(self, job: JobState) -> JobStatus:
        """Return one status for `job` and all later jobs of the branch together.

        It is the status of the first of them that has ended without success, and whose goals were not retried
        or dropped since. Without such a job it is `SUCCEEDED`, or the status of `job` if all goals were
        dropped.
        """
        for view in self.views:
            later = view.job
            if later.ended and later.submitted_at >= job.submitted_at and not self._has_made_up_for(later):
                return later.status
        return JobStatus.SUCCEEDED if self.kept_goals else job.status

    def _has_made_up_for(self, job: JobState) -> bool:
        if job.status is JobStatus.SUCCEEDED:
            return True
        if job is not self.job:
            return self.is_settled(job)
        checked = last_check(job)  # dropping an unfinished goal does not mend a failed check
        has_passed = checked is None or checked.passed
        return has_passed and self.is_settled(job) and not has_work_left(self.without_settled(job))

    @property
    def open_views(self) -> list[JobView]:
        return [view for view in self.views if not view.job.ended]

    @cached_property
    def to_apply(self) -> Sequence[GoalView]:
        return [goal for goal in self.goals if goal.awaits_apply]

    @cached_property
    def _on_result_branch(self) -> Sequence[GoalView]:
        """The goals to apply, and the taken-back goals beside them, whose follow-ups must come along."""
        names = {goal.workspace for goal in self.to_apply}
        taken_back = (goal for goal in self.history if goal.is_taken_back and goal.workspace in names)
        return [*self.to_apply, *taken_back]

    def pull_workspace(self, job: JobState) -> str:
        """Return the name of a job's workspace if its work goes to a pull request; else empty."""
        name = job.spec.workspace if job.spec else ""
        ledger = self.workspaces.get(name) if job.imported else None
        return name if has_own_pull(job, ledger.view if ledger else None) else ""

    def separate_workspace(self, job: JobState) -> str:
        """Return the name of a job's workspace if a plain `convoy apply` leaves it out; else empty.

        It does so if the user has named the workspace, or if the workspace has a pull request. Such work is
        applied only with `convoy apply JOB`.
        """
        name = job.spec.workspace if job.spec else ""
        return name if name in self._named_workspaces else self.pull_workspace(job)

    @cached_property
    def _named_workspaces(self) -> set[str]:
        """The workspaces in which no job has worked without naming them."""
        jobs = [(view.job.spec.workspace, view.job) for view in self.views if view.job.spec]
        return {name for name, _ in jobs} - {name for name, job in jobs if not names_workspace(job)}

    def part_with(self, job: JobState) -> Self:
        """Return this result, narrowed to the goals and jobs that are applied together with `job`.

        If the job has a `separate_workspace`, that is the work of this workspace. Otherwise it is all work
        outside of separate workspaces.
        """
        last = next((goal.jobs[-1] for goal in self.history if goal.jobs[0].job_id == job.job_id), job)
        name = self.separate_workspace(last)
        history = [goal for goal in self.history if self.separate_workspace(goal.jobs[-1]) == name]
        job_ids = {member.job_id for goal in history for member in goal.jobs}
        views = [
            one for one in self.views if one.job.job_id in job_ids or self.separate_workspace(one.job) == name
        ]
        if len(views) == len(self.views):
            return self
        return replace(self, views=views, history=history)

    def seen_from(self, job: JobState) -> Self:
        """Return the result to show beside a job.

        If the job has a `separate_workspace`, only the work of that workspace is kept. Otherwise this is the
        whole result.
        """
        return self.part_with(job) if self.separate_workspace(job) else self

    @cached_property
    def main_part(self) -> Self:
        """This result, narrowed to the work that `convoy apply` merges without an id.

        If no such work is ready, it is the whole result.
        """
        ready = (goal.jobs[-1] for goal in self.to_apply)
        job = next((job for job in ready if not self.separate_workspace(job)), None)
        return self.part_with(job) if job else self

    @property
    def left_out(self) -> str:
        """A sentence on the ready goals that `convoy apply` merges only by id; empty if none."""
        if not (goals := [goal for goal in self.to_apply if self.separate_workspace(goal.jobs[-1])]):
            return ""
        titles = quoted_titles(goal.title for goal in goals)
        example = f"convoy apply {goals[-1].jobs[-1].job_id[:SHORT_ID]}"
        kinds = ("pull request" if self.pull_workspace(goal.jobs[-1]) else "workspace" for goal in goals)
        own = " or ".join(sorted(set(kinds)))
        return f"Work with its own {own} is applied only if named: {titles}. For example: {example}"

    @cached_property
    def result_job(self) -> JobState:
        """The job whose id commands use for the whole result.

        That is the latest job that is open or has work to apply, or else the latest job in
        `present_workspace`.
        """
        waiting = {goal.jobs[-1].job_id for goal in self._on_result_branch}
        jobs = [view.job for view in reversed(self.main_part.views)]
        present = (job for job in jobs if job.spec and job.spec.workspace == self.present_workspace)
        return next((job for job in jobs if not job.ended or job.job_id in waiting), next(present, self.job))

    @property
    def needs_id(self) -> bool:
        """Whether advised commands have to include the id of `result_job`.

        They do if this is not the user's result for the checked-out branch, or if the user has named that
        job's workspace.
        """
        is_named = self.separate_workspace(self.result_job) and not self.pull_workspace(self.result_job)
        return bool(is_named) or not self.is_current

    @property
    def _workspace(self) -> ResultLedger | None:
        job = self.result_job
        holders = (goal.workspace for goal in self.to_apply if goal.jobs[-1] is job)
        own_workspace = job.spec.workspace if job.spec else ""
        return self.workspaces.get(next(holders, own_workspace))

    @property
    def result_branch(self) -> str:
        if self._workspace:
            return self._workspace.view.base.branch
        return ""

    @property
    def holding_branches(self) -> list[str]:
        """The names of the result branches that have work to apply.

        There can be several, since each named workspace has its own. If nothing is to be applied, this has
        only `result_branch`, provided that it has commits or a job is open.
        """
        names = dict.fromkeys(goal.workspace for goal in self.to_apply)
        branches = [self.workspaces[name].view.base.branch for name in names if name in self.workspaces]
        if branches:
            return branches
        published = self._workspace.view.published if self._workspace else None
        if self.open_views or (published and published.commits):
            return [self.result_branch]
        return []  # only the first change creates the branch

    @property
    def pull_request(self) -> PullRequestLink | None:
        published = self._workspace.view.published if self._workspace else None
        link = published.pull_request if published else None
        if link is not None and link.url:
            return link
        return None

    @cached_property
    def pulls(self) -> Sequence[PullStatus]:
        """The statuses of the branch's open pull requests, and of ended ones with a listed goal."""
        shown = {goal.workspace for goal in self.goals}
        statuses = {view.pull.workspace: view.pull_status for view in self.views if view.pull}
        return [
            pull for name, pull in statuses.items() if pull and (name in shown or not pull.stage.has_ended)
        ]

    @property
    def open_pulls(self) -> list[PullStatus]:
        return [pull for pull in self.pulls if not pull.stage.has_ended]

    @cached_property
    def problem(self) -> str:
        """A line on why the latest job has not succeeded; empty if a goal's status explains that."""
        view = self.views[-1]
        job = view.job
        if not job.ended or not has_work_left(job) or view.status == DROPPED:
            return ""
        goals = [goal for goal in self.goals if goal.jobs[-1] is job and goal.goal_id]
        is_campaign = job.spec is not None and bool(job.spec.until)
        if not is_campaign and not all(goal.has_succeeded for goal in goals):
            return ""
        if (
            goals
            and not is_campaign
            and not any(goal.status.is_pending or goal.awaits_rest for goal in goals)
        ):
            return ""
        return f"Job {job.job_id[:SHORT_ID]} {job.status.replace('_', ' ')}: {first_line(reason_of(job, ''))}"

    def continued_tasks(self, job: JobState) -> set[str]:
        """Return the ids of a job's tasks that later jobs have taken over."""
        return {task_id for task_id in job.tasks if self._last_job_ids.get(task_id, job.job_id) != job.job_id}

    def without_settled(self, job: JobState) -> JobState:
        """Return a copy of a job in which stopped tasks that need no retry are marked as dropped.

        A stopped task needs no retry if `convoy task rescue` has landed its draft, or if the user has typed
        the same goal again in a later job.
        """
        landed = {task_id for ledger in self.workspaces.values() for task_id in ledger.by_task}
        settled = {}
        for goal in self.history:
            own = [author.state for author in goal.kept_authors if author.job.job_id == job.job_id]
            stopped = [state for state in own if state.status.is_unfinished]
            is_repeated = goal.goal_id not in {state.task.goal_id for state in own}
            if is_repeated or all(state.task.rescue_id in landed for state in stopped):
                for state in stopped:
                    control = state.control.updated(dropped_round=state.task.round)
                    settled[state.task.task_id] = structs.replace(state, control=control)
        return structs.replace(job, tasks=job.tasks.updated(settled))

    @cached_property
    def _last_job_ids(self) -> Mapping[str, str]:
        latest = latest_tasks([view.job for view in self.views])
        return {task_id: job.job_id for task_id, (job, _) in latest.items()}

    @cached_property
    def refusal(self) -> ApplyRefused | None:
        """The record of why `convoy apply` refused this result; None if that is outdated or absent.

        A new job, a new change in the workspace, or a new commit on the user's branch outdates it.
        """
        refusal = self.job.apply_refusal
        if refusal is None or refusal.head != self.head:
            return None
        ledger = self.workspaces.get(refusal.workspace)
        if ledger is None or ledger.view.changes != refusal.change or not ledger.pending:
            return None
        return refusal

    @property
    def refused_goals(self) -> list[GoalView]:
        return [goal for goal in self.to_apply if self.refusal and goal.workspace == self.refusal.workspace]

    @cached_property
    def _workspace_to_repair(self) -> str:
        """The refused workspace, if an update can repair it, and none has just tried that in vain."""
        if self.refusal is None or self.refusal.cause is not RefusalCause.OUTDATED:
            return ""
        earlier = {
            (refusal.head, refusal.workspace)
            for view in self.views[:-1]
            if (refusal := view.job.apply_refusal)
        }
        if self.job.purpose.is_update and (self.head, self.refusal.workspace) in earlier:
            return ""
        return self.refusal.workspace

    @cached_property
    def to_update(self) -> Sequence[GoalView]:
        """The goals that need `convoy update`: they conflict, fail the check, or await a rebase."""
        return [goal for goal in self.to_apply if self._needs_update(goal)]

    @property
    def needs_sync(self) -> bool:
        """Whether the user has to sync their branch with the remote before an update can help.

        That is so if the result conflicts with the local branch or fails the check there, while the fleet
        sees only the remote's branch, which differs.
        """
        is_unfit = any(
            goal.has_conflict or goal.workspace == self._workspace_to_repair for goal in self.to_update
        )
        return is_unfit and bool(self.divergence.command)

    @property
    def job_to_update(self) -> JobState:
        if outdated := self.main_part.to_update:
            return outdated[0].jobs[-1]
        return self.result_job

    def _needs_update(self, goal: GoalView) -> bool:
        base = self.workspaces[goal.workspace].view.base if goal.workspace in self.workspaces else None
        if base is None or goal.is_to_take_out or base.ref == base.commit:  # a commit never moves
            return False
        if goal.workspace == self._workspace_to_repair or self.workspaces[goal.workspace].unsettled:
            return True
        return goal.has_conflict or self.newest_workspace(goal.workspace) != goal.workspace

    def newest_workspace(self, name: str) -> str:
        """Return the last workspace in the chain of updates that have replaced workspace `name`.

        If no update has replaced it, return `name`.
        """
        for _ in self._successors:  # a bounded walk, since a forgotten workspace's name can be used again
            name = self._successors.get(name, name)
        return name

    @cached_property
    def _successors(self) -> Mapping[str, str]:
        views = reversed([ledger.view for ledger in self.workspaces.values()])
        return {view.base.follows: view.name for view in views if view.base.carried_by and view.base.follows}

    def has_left(self, name: str) -> bool:
        """Return whether an update has replaced workspace `name`, and has moved all its pending goals."""
        return name in self._successors and all(goal.workspace != name for goal in self.to_apply)

    def find_goal(self, goal_id: str) -> GoalView | None:
        """Return the goal with this id; None if there is none.

        A goal that the user has typed again in a later job is found by either of its ids.
        """
        return self._goals_by_id.get(goal_id)

    @cached_property
    def _goals_by_id(self) -> Mapping[str, GoalView]:
        authors = ((task, goal) for goal in self.history for task in goal.all_authors)
        return {task.state.task.goal_id: goal for task, goal in authors}

    def list_actions(self, goal: GoalView) -> list[GoalAction]:
        """Return which of stop, retry, drop and restore a user can do to a goal now.

        Every front end offers these, and no others.
        """
        if goal.status is GoalStatus.DROPPED and self.can_restore(goal):
            return ["restore"]
        can_drop = goal.status.is_pending and goal.drop_id and not goal.is_open
        actions: list[GoalAction] = ["drop"] if can_drop else []
        if not goal.goal_id or not kind_of((state := goal.task).task.work).takes_messages:
            return actions
        if state.status.is_open and not (state.is_stopped or goal.job.ends_as):
            return ["stop"]
        is_left = goal.status.is_stuck or state.is_dropped
        needs = (self.find_goal(goal.job.tasks[need].task.goal_id) for need in state.needs if goal.job.ended)
        can_start = not state.is_blocked or all(need and need.has_succeeded for need in needs)
        if goal.awaits_rest or (state.status.is_unfinished and is_left and can_start):
            return ["retry", *actions]
        return actions

    def list_changes(self, goal: GoalView) -> list[Change]:
        """Return a goal's changes in the workspace that holds it."""
        task_ids = find_goal_task_ids(authors_of_changes(goal.jobs), goal.goal_id)
        changes = self.workspaces[goal.workspace].changes if goal.workspace in self.workspaces else ()
        return [change for change in changes if change.task_id in task_ids and not change.commit]

    def can_reorder(self, goal: GoalView) -> bool:
        """Return whether an update may rebase a goal's result branch, and so rewrite its commits.

        The branch of a pull request or of a named workspace only ever gets further commits.
        """
        ledger = self.workspaces.get(goal.workspace)
        if ledger is None or ledger.view.has_pull_request:
            return False
        return is_replaceable(goal.jobs[-1], [view.job for view in self.views])

    def find_drop(self, goal: GoalView) -> Drop | None:
        """Return the changes that the user's last drop of a goal took out.

        Return None if any change of the goal is still kept, or if the goal never had one.
        """
        own = self.list_changes(goal)
        ledger = self.workspaces.get(goal.workspace)
        if ledger is None or any(map(ledger.kept_paths, own)) or not (dropped := ledger.last_dropped(own)):
            return None
        is_reverted = not any(change in ledger.open_drops for change in dropped)
        obstacle = ""
        if not self.is_carried_from(goal.workspace) or any(map(ledger.is_applied, dropped)):
            obstacle = "was dropped from a result that was applied or replaced since"
        elif is_reverted and not (self.can_reorder(goal) or ledger.pending):
            # A reset that changes no file does not land.
            obstacle = f"was the last goal of {ledger.view.base.branch}"
        return Drop(dropped, is_reverted, obstacle)

    def can_restore(self, goal: GoalView) -> bool:
        """Return whether a goal has dropped changes that `convoy retry` makes pending again."""
        drop = self.find_drop(goal)
        return drop is not None and not drop.obstacle

    def is_carried_from(self, name: str) -> bool:
        """Return whether `convoy update` would still rebase a change restored in workspace `name`.

        It would not if the newest workspace only takes work from later workspaces than `name`, or if the
        result branch of `name` was deleted.
        """
        view = self.workspaces[self.newest_workspace(name)].view
        oldest = view.base.carries_from
        while view.name not in (name, oldest):
            view = self.workspaces[view.base.follows].view
        return view.name == name and not self.workspaces[name].seen.is_deleted

    @cached_property
    def applied_workspaces(self) -> set[str]:
        """The workspaces whose work is all on the user's branch."""
        return {
            name for name, ledger in self.workspaces.items() if ledger.applied_paths and not ledger.pending
        }

    def applied_changes(self, goal_id: str) -> list[tuple[ResultLedger, Change]]:
        """Return all changes of a goal that were ever applied, the oldest first."""
        authors = authors_of_changes(view.job for view in self.views)
        task_ids = find_goal_task_ids(authors, goal_id)
        for name, ledger in self.workspaces.items():
            # The copies after a reset are parts of a merge, so only their originals have commits.
            if last_reset(ledger.changes):
                copies = originals_of(name, ledger.changes, (view.job for view in self.views))
                task_ids -= {change.task_id for change in ledger.changes if change.number in copies}
        applied = [
            (ledger, change)
            for ledger in self.workspaces.values()
            for change in ledger.changes
            if change.task_id in task_ids and not change.commit and ledger.is_applied(change)
            # If a reset has left it out, the user's history has its commit, but never had its edits.
            if change.number not in ledger.view.choices.dropped or ledger.kept_paths(change)
        ]
        # git may find a change both where it was made and where it was carried to. Only the last counts.
        carried = carried_files(authors[task_id] for task_id in task_ids)
        last_versions = [
            (ledger, change)
            for ledger, change in applied
            if not all((ledger.view.name, change.number, file.path) in carried for file in change.files)
        ]
        return last_versions or applied

    def pending_jobs(self, workspace: str) -> list[JobState]:
        """Return the jobs of a workspace that are open, or have worked on a goal that waits for `apply`."""
        waiting = {job.job_id for goal in self._on_result_branch for job in goal.jobs}
        jobs = (view.job for view in self.views if view.job.spec and view.job.spec.workspace == workspace)
        return [job for job in jobs if job.job_id in waiting or not job.ended]
