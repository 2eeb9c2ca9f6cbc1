"""Builds the goals of a result: follows each through its jobs, and decides its status on the user's branch.

Suppose that a goal lands in one job, and its follow-up fails in a second. These are two attempts. The later
one gives the goal its status, `failed`. The workspace's ledger shows that the user's branch lacks the first
attempt's change, so the phrase ends with "earlier work ready". Both jobs list the goal like that.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce

import pygit2

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.views.jobs.attempts import attempts_of, describe_size, supersedes
from codeconvoy.orchestrator.views.jobs.goals import NOT_PUBLISHED, GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.pull_status import has_merged
from codeconvoy.orchestrator.views.results.left_work import has_unstarted_goals
from codeconvoy.orchestrator.views.results.undone import DROPPED, UNDONE
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.schemas.group.record import target_of
from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.group_records import StartCause
from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.result.carrying import carried_files
from codeconvoy.workers.result.goals import in_order_of_work, repeated_goals
from codeconvoy.workers.result.ledger import ChangeState, ResultLedger
from codeconvoy.workers.result.resets import taken_out
from codeconvoy.workers.result.taken_back import find_taken_back, leaves_nothing
from codeconvoy.workers.runtime.projection.protocol import Change

_PATHS_SHOWN = 2


def follow_goals(
    views: Sequence[JobView],
    workspaces: Mapping[str, ResultLedger],
    branch: str,
    repo: pygit2.Repository | None = None,
) -> list[GoalView]:
    """Return one `GoalView` for each goal of a branch, joined across all jobs that worked on it.

    `views` are the jobs, oldest first. `repo` is the user's repository, from which contents of files are
    read.
    """
    replaced = _replaced_jobs([view.job for view in views])
    return [_follow(attempts, workspaces, branch, replaced, repo) for attempts in _attempts_by_goal(views)]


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


def _attempts_by_goal(views: Sequence[JobView]) -> Sequence[Sequence[GoalView]]:
    first_ids = repeated_goals(view.job for view in views)
    groups: dict[str, list[GoalView]] = {}
    unstarted: dict[str, list[str]] = {}
    for view in views:
        job = view.job
        is_left = has_unstarted_goals(job) and not job.has_dropped_unstarted
        goals = attempts_of(view)
        # A goal without a task has no id, so only its title shows that a retry or a new job has taken it up.
        for goal in goals if is_left or own_units(job) or not job.ended else ():
            for key in unstarted.pop(goal.title, ()):
                del groups[key]
        for index, goal in enumerate(goals):
            if goal.authors:
                groups.setdefault(first_ids.get(goal.goal_id, goal.goal_id), []).append(goal)
            elif is_left or not job.ended:
                groups[f"{job.job_id}/{index}"] = [goal]
                if is_left:
                    unstarted.setdefault(goal.title, []).append(f"{job.job_id}/{index}")
    return [
        in_order_of_work(attempts, lambda goal: [task.state.task for task in (*goal.authors, *goal.helpers)])
        for attempts in groups.values()
    ]


def _follow(
    attempts: Sequence[GoalView],
    workspaces: Mapping[str, ResultLedger],
    branch: str,
    replaced: Collection[str],
    repo: pygit2.Repository | None,
) -> GoalView:
    last = reduce(lambda old, new: new if supersedes(new, old) else old, attempts)
    ledger, changes = _last_changes(attempts, workspaces)
    rescues = (task.state.task.rescue_id for task in last.authors)
    is_rescued = ledger is not None and any(rescue_id in ledger.by_task for rescue_id in rescues)
    is_finished = last.has_succeeded or last.undone_status == UNDONE or is_rescued
    goal = _without_remedy(last, replaced) if last.status.is_stopped and not is_finished else last
    workspace = last.job.spec.workspace if last.job.spec else ""
    if ledger is not None:
        workspace = ledger.view.name
        goal = _LandedWork(attempts, workspaces, ledger, changes, branch).judge(goal, is_finished, repo)
    else:
        goal = _without_ledger(goal, attempts, branch)
    return replace(
        goal,
        job_view=last.job_view,
        jobs=[attempt.job for attempt in attempts],
        all_authors=[task for attempt in attempts for task in attempt.authors],
        paid_tasks=_tasks_of(attempts),
        workspace=workspace,
        is_presumed=ledger is not None and _is_presumed(ledger, changes),
    )


def _tasks_of(attempts: Sequence[GoalView]) -> list[TaskView]:
    """Return the tasks of a goal's attempts in the order of their start."""
    return [
        task
        for attempt in attempts
        for task in sorted((*attempt.authors, *attempt.helpers), key=lambda task: task.state.number)
    ]


def _last_changes(
    attempts: Sequence[GoalView], workspaces: Mapping[str, ResultLedger]
) -> tuple[ResultLedger | None, Sequence[Change]]:
    """Return the last workspace in which a goal has changes, and these. Earlier ones are superseded."""
    tasks = in_order_of_work((task.state.task for task in _tasks_of(attempts)), lambda task: [task])
    names = [name for task in tasks for name in (task.task_id, task.rescue_id)]
    for name in dict.fromkeys(task.workspace for task in reversed(tasks)):
        if (workspace := workspaces.get(name)) is not None:
            changes = [change for task_id in names for change in workspace.by_task.get(task_id, ())]
            if changes:
                return workspace, changes
    return None, ()


def _is_presumed(ledger: ResultLedger, changes: Sequence[Change]) -> bool:
    return any(change.number in ledger.applied.presumed and ledger.kept_paths(change) for change in changes)


def _without_remedy(goal: GoalView, replaced: Collection[str]) -> GoalView:
    """Mark a stopped goal as dropped or as needing an answer, if a retry is not the next step."""
    job = goal.job
    if goal.job_view.status == DROPPED:
        return goal.with_status(GoalStatus.DROPPED)
    if job.job_id in replaced:
        return goal.with_status(GoalStatus.DROPPED, "replaced by a later job of its group")
    if job.spec is not None and job.spec.until:  # a campaign hands the problems of a failed task out again
        return goal.with_status(GoalStatus.DROPPED, goal.reason)
    if any(task.question for task in goal.authors):
        return goal.with_status(GoalStatus.NEEDS_YOU, goal.reason if goal.blocker else "needs an answer")
    return goal


def _without_ledger(goal: GoalView, attempts: Sequence[GoalView], branch: str) -> GoalView:
    """Return a goal whose changes are unknown, as in a pull request. Only its jobs show what has landed."""
    landed = [attempt for attempt in attempts if attempt.status is GoalStatus.READY]
    if goal.is_open or not landed:
        return goal
    if not goal.has_succeeded:
        return _after_stop(goal, landed[-1], branch)
    is_mere_answer = goal.status is GoalStatus.DONE and not goal.is_carried
    return goal.with_status(GoalStatus.READY, landed[-1].detail) if is_mere_answer else goal


def _after_stop(goal: GoalView, before: GoalView, branch: str) -> GoalView:
    """Return a goal that had finished as `before`, and whose follow-up or update has then stopped."""
    if goal.is_carried and before.status is not GoalStatus.APPLIED:
        if not goal.status.is_stopped:
            return goal
        return goal.with_status(goal.status, f"not carried onto {branch or 'its base'}; {goal.reason}")
    if goal.is_carried or goal.status is GoalStatus.DROPPED:
        return before
    detail = f"follow-up {goal.reason}; earlier work {before.label}"
    return replace(goal.with_status(goal.status, detail), earlier=before.status)


@dataclass(frozen=True, slots=True)
class _LandedWork:
    """The changes of one goal, which decide its status once its agent has ended."""

    attempts: Sequence[GoalView]
    workspaces: Mapping[str, ResultLedger]
    ledger: ResultLedger
    """The last workspace in which the goal has changes."""
    changes: Sequence[Change]
    branch: str

    def judge(self, goal: GoalView, is_finished: bool, repo: pygit2.Repository | None) -> GoalView:
        """Return `goal` with the status that its landed changes give it, such as ready or applied.

        `goal` is the goal's last attempt. `is_finished` means that this attempt has succeeded, was rescued,
        or was undone.
        """
        ledger = self.ledger
        if goal.is_open:
            return goal
        is_dropped = goal.status is GoalStatus.DROPPED
        if not (kept := [change for change in self.changes if ledger.kept_paths(change)]):
            return self._without_changes(goal) if is_finished or goal.is_carried or is_dropped else goal
        if goal.undone_status == UNDONE:  # it was restored since, or only a follow-up was dropped
            goal = replace(goal, status=GoalStatus.READY, has_succeeded=True, undone_status="")
        # To take back applied work is a change for the user's branch, so applied changes count apart.
        latest = [change for change in kept if not ledger.is_applied(change)] or self.changes
        taken_back = find_taken_back(ledger, latest, repo)
        is_taken_back = leaves_nothing(ledger, latest, taken_back)

        def settle(attempt: GoalView) -> GoalView:
            if not is_taken_back:
                return self._on_branch(attempt, kept, taken_back)
            if self._has_applied_work(besides=latest):
                return attempt.with_status(GoalStatus.APPLIED)
            return attempt.with_status(GoalStatus.DONE, "no change: a follow-up took it back")

        finished = [attempt for attempt in self.attempts if attempt.has_succeeded]
        if is_finished:
            goal = settle(goal)
        elif finished and not (goal.is_carried and is_dropped and self._is_taken_out()):
            goal = _after_stop(goal, settle(finished[-1]), self.branch)
        return replace(goal, is_taken_back=True) if is_taken_back else goal

    def _is_taken_out(self) -> bool:
        return max(change.number for change in self.changes) <= taken_out(self.ledger.changes)

    def _without_changes(self, goal: GoalView) -> GoalView:
        """Return a goal whose latest changes were all undone."""
        applied = filter(self.ledger.is_applied, self.changes)
        undoes = (undo for change in applied for undo in self.ledger.reverts_of(change))
        if any(self.ledger.state_of(undo).is_pending for undo in undoes):
            goal = replace(goal, is_to_take_out=True)
            return goal.with_status(GoalStatus.APPLIED, f"dropped, but still on {self.branch}")
        if self._has_applied_work():
            return goal.with_status(GoalStatus.APPLIED, "applied; follow-up dropped")
        return goal.with_status(GoalStatus.DROPPED)

    def _has_applied_work(self, besides: Collection[Change] = ()) -> bool:
        for name, ledger in self.workspaces.items():
            _, changes = _last_changes(self.attempts, {name: ledger})
            applied = (change for change in changes if ledger.is_applied(change) and change not in besides)
            if any(map(ledger.kept_paths, applied)):
                return True
        return False

    def _on_branch(self, goal: GoalView, kept: Sequence[Change], taken_back: set[str]) -> GoalView:
        """Return a finished goal with the status of its `kept` changes."""
        ledger = self.ledger
        last_job = self.attempts[-1].job
        states = {ledger.state_of(change) for change in kept}
        paths = {path for change in kept for path in ledger.kept_paths(change)} - taken_back
        if states == {ChangeState.APPLIED}:
            detail = "applied with your edits" if _is_presumed(ledger, kept) else ""
            return goal.with_status(GoalStatus.APPLIED, detail)
        job_ids = {change.job_id for change in kept}
        makers = [attempt.job_view for attempt in self.attempts if attempt.job.job_id in job_ids]
        pull = makers[-1].pull if makers and ChangeState.UNPUBLISHED not in states else None
        if pull and has_merged(pull, (view.job for view in makers)):
            return goal.with_status(GoalStatus.APPLIED, f"merged in pull request #{pull.link.number}")
        if self._was_carried_away(kept):
            return goal.with_status(GoalStatus.DONE, f"nothing left to change on {self.branch}")
        if ChangeState.DISCARDED in states:
            return goal.with_status(GoalStatus.DROPPED, "removed with git")
        if ChangeState.UNPUBLISHED in states and last_job.ended:
            return goal.with_status(GoalStatus.STOPPED, NOT_PUBLISHED)
        if pull and _was_closed(ledger, pull):
            goal = replace(goal, closed_pull=pull.link.url)
            return goal.with_status(GoalStatus.DROPPED, f"pull request #{pull.link.number} was closed")
        if _is_for_forge(last_job, pull):  # the user's clone may be behind the base there
            if pull and pull.report.seen and pull.report.seen.has_conflict:
                detail = f"pull request #{pull.link.number} conflicts with {pull.link.settings.base}"
                return goal.with_status(GoalStatus.CONFLICTS, detail)
        elif ChangeState.CONFLICTS in states:
            conflicts = ledger.seen.conflicts
            files = first_names(sorted(paths.intersection(conflicts)) or conflicts, _PATHS_SHOWN)
            remedy = "" if last_job.ended else "; its job will update it"
            return goal.with_status(GoalStatus.CONFLICTS, f"conflicts with {self.branch} in {files}{remedy}")
        return self._as_ready(goal, paths)

    def _as_ready(self, goal: GoalView, paths: set[str]) -> GoalView:
        """Return a ready goal with the files of all its jobs. One job knows only its own."""
        if goal.status is not GoalStatus.READY:  # its last job, such as a mere question, has landed nothing
            detail = counted(len(paths), "file")
        elif goal.is_partly_undone:
            return goal
        else:
            authors = (task for attempt in self.attempts for task in attempt.authors)
            detail = describe_size(goal, paths, [task for task in authors if task.undone_status != UNDONE])
        return replace(goal, status=GoalStatus.READY, detail=detail, is_cause=False, paths=paths)

    def _was_carried_away(self, kept: Sequence[Change]) -> bool:
        """Return whether a goal's last changes were all carried without producing a new change."""
        carried = carried_files(task.state for task in _tasks_of(self.attempts))
        return all(
            (self.ledger.view.name, change.number, path) in carried
            for change in kept
            if not self.ledger.is_applied(change)
            for path in self.ledger.kept_paths(change)
        )


def _was_closed(workspace: ResultLedger, pull: PullRecord) -> bool:
    """Return whether a pull request was closed with the whole result. Later work keeps a result pending."""
    published = workspace.view.published
    has_all = published is not None and published.commit == pull.link.commit
    return has_all and pull.report.stage is PullStage.CLOSED


def _is_for_forge(job: JobState, pull: PullRecord | None) -> bool:
    """Return whether work is in an open pull request, or its job is about to push it to one."""
    if pull:
        return not pull.report.stage.has_ended
    return not job.ended and job.spec is not None and job.spec.pull_request is not None
