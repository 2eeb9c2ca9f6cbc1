"""Follows each goal of a branch through its jobs, and decides what it means for the user now."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial, reduce

import pygit2

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.views.jobs.goals import (
    NOT_PUBLISHED,
    GoalState,
    GoalView,
    ResultState,
    goals_of,
    supersedes,
)
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.pull_status import has_merged
from codeconvoy.orchestrator.views.results.left_work import has_unstarted_goals, is_fruitless_follow_up
from codeconvoy.orchestrator.views.results.undone import DROPPED, UNDONE
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.schemas.group.record import target_of
from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.parts.group_records import StartCause
from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.result.carrying import carried_files
from codeconvoy.workers.result.goals import repeated_goals
from codeconvoy.workers.result.ledger import ChangeState, ResultLedger
from codeconvoy.workers.result.resets import taken_out
from codeconvoy.workers.result.taken_back import find_taken_back, leaves_nothing
from codeconvoy.workers.runtime.projection.protocol import Change

_PATHS_SHOWN = 2


@dataclass(frozen=True, slots=True)
class InboxGoal:
    """A goal of a branch, with its retries, follow-ups and updates."""

    view: GoalView
    """The goal in the job that gives it its state, with its standing on the user's branch."""
    job: JobState
    """The job that `view` is of."""
    jobs: Sequence[JobState]
    """The jobs that have worked on it, oldest first."""
    workspace: str
    """The workspace that holds its changes, or else that of its last job."""
    is_to_take_out: bool = False
    """It was undone after it was applied, and the user's branch still has it."""
    earlier: ResultState | None = None
    """If a follow-up has stopped, the state of the work that the goal had finished before."""
    is_presumed: bool = False
    """Some of its work counts as applied only because a commit of the user resembles it."""
    authors: Sequence[TaskView] = ()
    """Its authors' tasks in all of `jobs`, except those whose changes were undone."""
    is_taken_back: bool = False
    """Its latest changes cancel each other out. They are still on the result branch, among the other work."""

    @property
    def goal_id(self) -> str:
        return self.view.goal_id

    @property
    def title(self) -> str:
        return self.view.title

    @property
    def state(self) -> ResultState:
        return self.view.result

    @property
    def detail(self) -> str:
        return self.view.phrase

    @property
    def task(self) -> TaskState:
        """The task that a user's action is for: that of the first author which is not done."""
        states = [author.state for author in self.view.authors]
        return next((state for state in states if state.status is not TaskStatus.DONE), states[0])

    @property
    def awaits_apply(self) -> bool:
        states = {self.state, self.earlier}
        return self.is_to_take_out or ResultState.READY in states or ResultState.CONFLICTS in states

    @property
    def has_conflict(self) -> bool:
        return ResultState.CONFLICTS in (self.state, self.earlier)

    @property
    def drop_id(self) -> str:
        """The id for `convoy undo`: the goal's, or the job's for a stopped follow-up or an unstarted goal."""
        is_unstarted = not self.goal_id and has_unstarted_goals(self.job)
        if is_unstarted or (self.earlier and is_fruitless_follow_up(self.job)):
            return self.job.job_id
        return self.goal_id

    @property
    def dropped_part(self) -> str:
        if not self.goal_id:
            return "the goals that have not started"
        if self.drop_id != self.goal_id:
            others = len(self.job.units) - 1
            return f"the follow-up, also for {counted(others, 'other goal')}" if others else "the follow-up"
        if self.earlier:
            return "the goal with its earlier work"
        return "the goal"


def most_urgent(goals: Sequence[InboxGoal], count: int) -> Sequence[InboxGoal]:
    """Return all goals in their order if there are at most `count`, or else the most urgent ones."""
    if len(goals) <= count:
        return goals
    return sorted(goals, key=lambda goal: list(ResultState).index(goal.state))[:count]


_Attempt = tuple[JobView, GoalView]


def follow_goals(
    views: Sequence[JobView],
    workspaces: Mapping[str, ResultLedger],
    branch: str,
    repo: pygit2.Repository | None = None,
) -> list[InboxGoal]:
    """Return the goals of a branch's jobs, which are given oldest first. `repo` has the files' contents."""
    replaced = _replaced_jobs([view.job for view in views])
    return [_settle(attempts, workspaces, branch, replaced, repo) for attempts in _attempts_by_goal(views)]


def _replaced_jobs(jobs: Sequence[JobState]) -> set[str]:
    """Return the ids of the jobs after which their group has begun their target again at its base."""
    restarted: set[tuple[str, str]] = set()
    replaced = set()
    for job in reversed(jobs):
        if job.spec is None or job.membership.group is None:
            continue
        target = (job.membership.group.name, target_of(job.spec))
        if target in restarted:
            replaced.add(job.job_id)
        if job.purpose.is_restart or job.membership.cause is StartCause.AFRESH:
            restarted.add(target)
    return replaced


def _attempts_by_goal(views: Sequence[JobView]) -> Sequence[Sequence[_Attempt]]:
    first_ids = repeated_goals(view.job for view in views)
    groups: dict[str, list[_Attempt]] = {}
    unstarted: dict[str, list[str]] = {}
    for view in views:
        job = view.job
        is_left = has_unstarted_goals(job) and not job.has_dropped_unstarted
        goals = goals_of(view, with_uncarried=False)  # earlier jobs have those
        # A goal without a task has no id, so only its title shows that a retry or a new job has taken it up.
        for goal in goals if is_left or own_units(job) or not job.ended else ():
            for key in unstarted.pop(goal.title, ()):
                del groups[key]
        for index, goal in enumerate(goals):
            if goal.authors:
                groups.setdefault(first_ids.get(goal.goal_id, goal.goal_id), []).append((view, goal))
            elif is_left or not job.ended:
                groups[f"{job.job_id}/{index}"] = [(view, goal)]
                if is_left:
                    unstarted.setdefault(goal.title, []).append(f"{job.job_id}/{index}")
    return list(groups.values())


def _settle(
    attempts: Sequence[_Attempt],
    workspaces: Mapping[str, ResultLedger],
    branch: str,
    replaced: Collection[str],
    repo: pygit2.Repository | None,
) -> InboxGoal:
    view, goal = reduce(lambda old, new: new if supersedes(new[1], old[1]) else old, attempts)
    jobs = [attempt_view.job for attempt_view, _ in attempts]
    authors = _kept_authors(attempts)
    workspace, changes = _last_changes(attempts, workspaces)
    is_finished = goal.state.is_done or goal.state is GoalState.UNDONE or _is_rescued(goal, workspace)
    if goal.result is ResultState.STOPPED and not is_finished:
        goal = _without_remedy(view, goal, replaced)
    if workspace is None:
        job_workspace = view.job.spec.workspace if view.job.spec else ""
        return InboxGoal(goal, view.job, jobs, job_workspace, authors=authors)
    is_presumed = any(
        one.number in workspace.applied.presumed and workspace.kept_paths(one) for one in changes
    )
    followed = InboxGoal(goal, view.job, jobs, workspace.view.name, is_presumed=is_presumed, authors=authors)
    if goal.state.is_open:
        return followed
    if not any(map(workspace.kept_paths, changes)):
        is_given_up = is_finished or goal.is_carried or goal.result is ResultState.DROPPED
        return _without_changes(followed, attempts, workspaces, changes, branch) if is_given_up else followed
    if goal.state is GoalState.UNDONE:  # it was restored since, or only a follow-up was dropped
        goal = replace(goal, state=GoalState.LANDED, reason=GoalState.LANDED.value)
    # To take back applied work is a change for the user's branch, so applied changes count apart.
    unapplied = [one for one in changes if workspace.kept_paths(one) and not workspace.is_applied(one)]
    latest = unapplied or changes
    taken_back = find_taken_back(workspace, latest, repo)
    on_branch = partial(_on_branch, attempts, workspace, changes, branch, taken_back)
    if leaves_nothing(workspace, latest, taken_back):
        followed = replace(followed, is_taken_back=True)
        on_branch = partial(_as_taken_back, was_applied=_has_applied_work(attempts, workspaces, latest))
    if is_finished:
        return replace(followed, view=on_branch(goal))
    finished = [attempt for _, attempt in attempts if attempt.state.is_done]
    is_taken_out = all(change.number <= taken_out(workspace.changes) for change in changes)
    if not finished or (is_taken_out and goal.is_carried and goal.result is ResultState.DROPPED):
        return followed
    return _after_stop(followed, on_branch(finished[-1]), branch)


def _without_changes(
    followed: InboxGoal,
    attempts: Sequence[_Attempt],
    workspaces: Mapping[str, ResultLedger],
    changes: Sequence[Change],
    branch: str,
) -> InboxGoal:
    """Return a goal whose latest changes were all undone."""
    undone = _undone(followed, workspaces[followed.workspace], changes, branch)
    if not undone.is_to_take_out and _has_applied_work(attempts, workspaces):
        return replace(
            undone, view=followed.view.standing_as(ResultState.APPLIED, "applied; follow-up dropped")
        )
    return undone


def _as_taken_back(goal: GoalView, *, was_applied: bool) -> GoalView:
    if was_applied:
        return goal.standing_as(ResultState.APPLIED)
    return goal.standing_as(ResultState.DONE, "no change: a follow-up took it back")


def _kept_authors(attempts: Sequence[_Attempt]) -> list[TaskView]:
    return [task for _, attempt in attempts for task in attempt.authors if task.undone_status != UNDONE]


def _after_stop(followed: InboxGoal, before: GoalView, branch: str) -> InboxGoal:
    """Return a goal that had finished, and whose follow-up or update has then stopped."""
    goal = followed.view
    if goal.is_carried and before.result is not ResultState.APPLIED:
        if goal.result is not ResultState.STOPPED:
            return followed
        phrase = f"not carried onto {branch}; {goal.phrase}"
        return replace(followed, view=goal.standing_as(goal.result, phrase))
    if goal.is_carried or goal.result is ResultState.DROPPED:
        return replace(followed, view=before)
    phrase = f"follow-up {goal.phrase}; earlier work {before.label}"
    return replace(followed, view=goal.standing_as(goal.result, phrase), earlier=before.result)


def _last_changes(
    attempts: Sequence[_Attempt], workspaces: Mapping[str, ResultLedger]
) -> tuple[ResultLedger | None, Sequence[Change]]:
    """Return the last workspace in which a goal has changes, and these. Earlier ones are superseded."""
    tasks = [
        task.state.task
        for _, goal in attempts
        for task in sorted((*goal.authors, *goal.helpers), key=lambda task: task.state.number)
    ]
    names = [name for task in tasks for name in (task.task_id, task.rescue_id)]
    for name in dict.fromkeys(task.workspace for task in reversed(tasks)):
        if (workspace := workspaces.get(name)) is not None:
            changes = [change for task_id in names for change in workspace.by_task.get(task_id, ())]
            if changes:
                return workspace, changes
    return None, ()


def _has_applied_work(
    attempts: Sequence[_Attempt], workspaces: Mapping[str, ResultLedger], besides: Collection[Change] = ()
) -> bool:
    for name, ledger in workspaces.items():
        _, changes = _last_changes(attempts, {name: ledger})
        applied = (change for change in changes if ledger.is_applied(change) and change not in besides)
        if any(map(ledger.kept_paths, applied)):
            return True
    return False


def _is_rescued(goal: GoalView, workspace: ResultLedger | None) -> bool:
    return workspace is not None and any(
        task.state.task.rescue_id in workspace.by_task for task in goal.authors
    )


def _without_remedy(view: JobView, goal: GoalView, replaced: Collection[str]) -> GoalView:
    """Mark a stopped goal as dropped or as needing an answer, if a retry is not the next step."""
    job = view.job
    if view.status == DROPPED:
        return goal.standing_as(ResultState.DROPPED)
    if job.job_id in replaced:
        return goal.standing_as(ResultState.DROPPED, "replaced by a later job of its group")
    if job.spec is not None and job.spec.until:  # a campaign hands the problems of a failed task out again
        return goal.standing_as(ResultState.DROPPED, goal.phrase)
    if any(task.question for task in goal.authors):
        return goal.standing_as(ResultState.NEEDS_YOU, goal.phrase if goal.blocker else "needs an answer")
    return goal


def _undone(goal: InboxGoal, workspace: ResultLedger, changes: Sequence[Change], branch: str) -> InboxGoal:
    applied = filter(workspace.is_applied, changes)
    undoes = (undo for change in applied for undo in workspace.reverts_of(change))
    if any(workspace.state_of(undo).is_pending for undo in undoes):
        view = goal.view.standing_as(ResultState.APPLIED, f"dropped, but still on {branch}")
        return replace(goal, view=view, is_to_take_out=True)
    return replace(goal, view=goal.view.standing_as(ResultState.DROPPED))


def _on_branch(
    attempts: Sequence[_Attempt],
    workspace: ResultLedger,
    changes: Sequence[Change],
    branch: str,
    taken_back: set[str],
    goal: GoalView,
) -> GoalView:
    """Return a finished goal with the state of its changes."""
    kept = [change for change in changes if workspace.kept_paths(change)]
    states = {workspace.state_of(change) for change in kept}
    paths = {path for change in kept for path in workspace.kept_paths(change)} - taken_back
    if states == {ChangeState.APPLIED}:
        if any(change.number in workspace.applied.presumed for change in kept):
            return goal.standing_as(ResultState.APPLIED, "applied with your edits")
        return goal.standing_as(ResultState.APPLIED)
    job_ids = {change.job_id for change in kept}
    makers = [view for view, _ in attempts if view.job.job_id in job_ids]
    pull = makers[-1].pull if makers and ChangeState.UNPUBLISHED not in states else None
    if pull and has_merged(pull, (view.job for view in makers)):
        return goal.standing_as(ResultState.APPLIED, f"merged in pull request #{pull.link.number}")
    if _was_carried_away(attempts, workspace, kept):
        return goal.standing_as(ResultState.DONE, f"nothing left to change on {branch}")
    if ChangeState.DISCARDED in states:
        return goal.standing_as(ResultState.DROPPED, "removed with git")
    if ChangeState.UNPUBLISHED in states and attempts[-1][0].job.ended:
        return goal.standing_as(ResultState.STOPPED, NOT_PUBLISHED)
    if pull and _was_closed(workspace, pull):
        dropped = goal.standing_as(ResultState.DROPPED, f"pull request #{pull.link.number} was closed")
        return replace(dropped, closed_pull=pull.link.url)
    if _is_for_forge(attempts[-1][0], pull):  # the user's clone may be behind the base there
        if pull and pull.report.seen and pull.report.seen.has_conflict:
            phrase = f"pull request #{pull.link.number} conflicts with {pull.link.settings.base}"
            return goal.standing_as(ResultState.CONFLICTS, phrase)
    elif ChangeState.CONFLICTS in states:
        conflicts = workspace.seen.conflicts
        files = first_names(sorted(paths.intersection(conflicts)) or conflicts, _PATHS_SHOWN)
        remedy = "" if attempts[-1][0].job.ended else "; its job will update it"
        return goal.standing_as(ResultState.CONFLICTS, f"conflicts with {branch} in {files}{remedy}")
    if goal.state is GoalState.LANDED:
        return goal.across_jobs(paths, _kept_authors(attempts))
    return replace(goal, paths=paths).as_ready(counted(len(paths), "file"))


def _was_closed(workspace: ResultLedger, pull: PullRecord) -> bool:
    """Return whether a pull request was closed with the whole result. Later work keeps a result pending."""
    published = workspace.view.published
    has_all = published is not None and published.commit == pull.link.commit
    return has_all and pull.report.stage is PullStage.CLOSED


def _is_for_forge(view: JobView, pull: PullRecord | None) -> bool:
    """Return whether work is in an open pull request, or its job is about to push it to one."""
    if pull:
        return not pull.report.stage.has_ended
    job = view.job
    return not job.ended and job.spec is not None and job.spec.pull_request is not None


def _was_carried_away(
    attempts: Sequence[_Attempt], workspace: ResultLedger, changes: Sequence[Change]
) -> bool:
    """Return whether a goal's last changes were all carried without producing a new change."""
    carried = carried_files(task.state for _, goal in attempts for task in (*goal.authors, *goal.helpers))
    return all(
        (workspace.view.name, change.number, path) in carried
        for change in changes
        if not workspace.is_applied(change)
        for path in workspace.kept_paths(change)
    )
