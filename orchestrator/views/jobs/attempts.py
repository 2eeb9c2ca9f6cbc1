"""Builds a `GoalView` for each goal of one job, from the states of the job's tasks.

Such a view is an attempt: the work of one job on one goal. `follow_goals` joins a goal's attempts across its
retries, follow-ups and updates.
"""

from collections.abc import Collection, Sequence, Set
from dataclasses import replace
from typing import NamedTuple

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import WITHDRAWN
from codeconvoy.orchestrator.views.results.undone import DROP_LABELS, PARTLY_UNDONE, UNDONE
from codeconvoy.orchestrator.views.tasks.agent_phrases import describe_answer, describe_step
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.tasks.waiting import Wait, WaitCause, describe_loop
from codeconvoy.orchestrator.views.titles import first_line, short_goal
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.state import GIT_ROLE, Stage, TaskStatus, Unit
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_settings import listed_tasks
from codeconvoy.schemas.parts.findings import silenced_label
from codeconvoy.schemas.parts.reasons import TakenOver, short_form
from codeconvoy.schemas.text.titles import title_of

BLOCKED = "blocked, needs you"
BEING_UPDATED = "being updated for your branch"
_CHECKED_AGAIN = "being checked again, from scratch"
_NEEDS_YOU = {
    WaitCause.ANSWER: "asks you",
    WaitCause.VOTE: "waits for your decision",
    WaitCause.RESOLUTION: "has a conflict for you",
}
# By the label of a helper's work.
_HELPING = {
    "review": "in review by {roles}",
    "arbitration": "{roles} decides a split vote",
    "test": "{roles} writes tests",
    "tests": "being tested",
    "run": "being tested",
    "revert": "being taken back",
}


class _Standing(NamedTuple):
    """The fields of `GoalView` that the states of a goal's tasks decide."""

    status: GoalStatus
    detail: str = ""
    is_cause: bool = False
    paths: Set[str] = frozenset()


def attempts_of(view: JobView) -> list[GoalView]:
    """Return a view of each goal of one job, with the status that the goal has in that job.

    The list includes the goals of earlier jobs that this job rebases onto the user's branch.
    """
    job = view.job
    of_unit: dict[str, list[TaskView]] = {}
    for task in view.tasks:
        of_unit.setdefault(task.state.unit, []).append(task)
    goals: dict[str, GoalView] = {}
    for unit_id, unit in job.units.items():
        goal = _after_drop(_after_undo(_goal(view, unit, of_unit.get(unit_id, []))))
        if goal.is_carried and goal.has_succeeded and not goal.authors[0].state.task.continues:
            continue  # a person's commit on the result branch
        if goal.is_withdrawn and not goal.authors[0].state.task.continues:
            continue  # only the plan lists it, unless it settles the goal of an earlier job
        key = goal.goal_id or unit_id
        goals[key] = _joined(goals[key], goal) if key in goals else goal
    for change in job.following.pending if job.ends_as is None else ():
        if change.follows_false_pass and (own := goals.get(change.goal_key)) and own.has_succeeded:
            reopened = replace(own, is_open=True, has_succeeded=False)
            goals[change.goal_key] = reopened.with_status(GoalStatus.BEING_CHECKED, _CHECKED_AGAIN)
    if own_units(job):
        return list(goals.values())
    return [*goals.values(), *_announced(view, {*goals, *uncarried_goals(view)})]


def uncarried_goals(view: JobView) -> dict[str, GoalView]:
    """Return, by id, the goals of earlier jobs that a running job has yet to rebase."""
    if view.job.ends_as is not None:
        return {}
    waiting = GoalView("", view, GoalStatus.WAITING, "waits to be updated for your branch", is_open=True)
    goals: dict[str, GoalView] = {}
    for change in view.job.following.pending:
        if change.continues:  # a person's commit continues nothing
            title = change.author.path or title_of(change.author.goal)
            goals.setdefault(change.goal_key, replace(waiting, title=title, role=change.author.role))
    return goals


def supersedes(later: GoalView, earlier: GoalView) -> bool:
    """Return whether a goal shows the status of its `later` attempt, and not the `earlier` one's.

    It does, unless `later` has only rebased the goal, with success. Such a rebase replaces the status of a
    failed rebase, but not that of a stopped follow-up. It replaces that of a successful attempt only if an
    agent had to adapt the work.
    """
    if not (later.is_carried and later.has_succeeded):
        return True
    if not earlier.has_succeeded:
        return earlier.is_carried
    return any(task.state.task.role != GIT_ROLE for task in later.authors)


def _joined(earlier: GoalView, later: GoalView) -> GoalView:
    """Return one goal for two units of a job: it may carry a goal, and also continue it."""
    shown, other = (later, earlier) if supersedes(later, earlier) else (earlier, later)
    return replace(shown, helpers=(*other.authors, *other.helpers, *shown.helpers))


def _after_drop(goal: GoalView) -> GoalView:
    is_given_up = any(task.state.is_dropped for task in (*goal.authors, *goal.helpers))
    if is_given_up and (goal.status.is_stopped or goal.status is GoalStatus.DONE):
        return goal.with_status(GoalStatus.DROPPED, WITHDRAWN if goal.is_withdrawn else "")
    return goal


def _after_undo(goal: GoalView) -> GoalView:
    # A task without changes of its own may have had its draft rescued.
    statuses = {task.undone_status for task in goal.authors if task.state.changed or task.undone_status}
    if goal.is_open or not any(statuses):
        return goal
    if statuses == {UNDONE}:
        return replace(goal.with_status(GoalStatus.DROPPED), undone_status=UNDONE, has_succeeded=False)
    is_ready = goal.status is GoalStatus.READY
    detail = DROP_LABELS[PARTLY_UNDONE] if is_ready else f"{goal.status}, {PARTLY_UNDONE}"
    return replace(goal.with_status(goal.status, detail), undone_status=PARTLY_UNDONE)


def _announced(view: JobView, shown: Collection[str]) -> list[GoalView]:
    """Return the goals that have no task yet, without those whose ids are `shown` already."""
    job = view.job
    if job.spec is None:
        return []
    continued = {task.index: task.continues[-1] for task in job.spec.retry.tasks if task.continues}
    if job.planned is not None and job.spec.plan_only:
        blank = GoalView("", view, GoalStatus.DONE, "planned", has_succeeded=True)
    elif job.ends_as:
        blank = GoalView("", view, GoalStatus.STOPPED, "not started")
    else:
        blank = GoalView("", view, GoalStatus.WAITING, is_open=True)
    return [
        replace(
            blank,
            title=task.path or title_of(task.goal or job.spec.goal),
            role=task.role,
            will_continue=continued.get(index, ""),
            planned=job.spec.choice_of(task),
        )
        for index, task in enumerate(job.planned.tasks if job.planned else listed_tasks(job.spec))
        if continued.get(index) not in shown
    ]


def _goal(view: JobView, unit: Unit, tasks: Sequence[TaskView]) -> GoalView:
    author_ids = unit.authors or (unit.tester,)
    authors = [task for task in tasks if task.state.task.task_id in author_ids]
    helpers = [task for task in tasks if task.state.task.task_id not in author_ids]
    first = authors[0].state.task if authors else None
    title = f"Tests for {unit.path}" if unit.is_test else unit.path or title_of(first.goal if first else "")
    role = first.role if first else ""
    if first is not None and first.carried is not None:
        title = first.carried.author.path or title
        role = first.carried.author.role
    is_open = any(task.state.status.is_open for task in tasks)
    standing = _open_standing(authors, helpers) if is_open else _final_standing(unit, authors)
    if standing.status is GoalStatus.WORKING and any(task.pause and not task.wait for task in authors):
        standing = _Standing(GoalStatus.PAUSED)
    return GoalView(
        title,
        view,
        role=role,
        authors=authors,
        helpers=helpers,
        is_open=is_open,
        has_succeeded=standing.status.is_finished,
        **standing._asdict(),
    )


def _open_standing(authors: Sequence[TaskView], helpers: Sequence[TaskView]) -> _Standing:
    for task in (*authors, *helpers):
        if task.state.blocker:
            return _Standing(GoalStatus.NEEDS_YOU, BLOCKED)
        if task.wait is not None and task.wait.cause in _NEEDS_YOU:
            return _Standing(GoalStatus.NEEDS_YOU, _NEEDS_YOU[task.wait.cause])
    if helping := [task for task in helpers if task.state.status.is_open]:
        return _Standing(GoalStatus.BEING_CHECKED, _describe_help(helping))
    author = next(task for task in authors if task.state.status.is_open)
    wait = author.wait
    state = author.state
    if state.task.carried is not None and state.task.role == GIT_ROLE:
        is_checked_again = state.task.carried.follows_false_pass
        return _Standing(GoalStatus.BEING_CHECKED, _CHECKED_AGAIN if is_checked_again else BEING_UPDATED)
    if check := author.observed.checks.get(state.task.task_id):
        return _Standing(GoalStatus.BEING_CHECKED, check)
    if wait is not None and not (wait.cause is WaitCause.START and state.reason):
        return _waiting_standing(author, wait)
    return _working_standing(author)


def _working_standing(author: TaskView) -> _Standing:
    state = author.state
    if author.activity and author.activity.repeats:
        return _Standing(GoalStatus.WORKING, describe_loop(author.activity))
    if author.activity and author.activity.fault:
        return _Standing(GoalStatus.SENT_BACK, first_line(author.activity.fault), is_cause=True)
    if isinstance(state.why, TakenOver):
        return _Standing(GoalStatus.SENT_BACK, f"{state.task.role} takes over: {short_form(state.why)}")
    if state.task.is_confirmation:
        return _Standing(GoalStatus.WORKING, "reading how it was merged with other work")
    if state.strategy is Strategy.REWORK:
        return _Standing(GoalStatus.SENT_BACK, "it conflicts with other work", is_cause=True)
    if state.reason:
        if any(trouble.reason == state.reason for trouble in state.troubles):
            return _Standing(GoalStatus.SENT_BACK, f"trying again: {short_form(state.why)}")
        return _Standing(GoalStatus.SENT_BACK, short_form(state.why), is_cause=True)
    current_step = author.activity.step if author.activity else ""
    return _Standing(GoalStatus.WORKING, describe_step(current_step))


def _describe_help(helping: Sequence[TaskView]) -> str:
    for task in helping:
        if task.wait is not None and task.wait.cause in (WaitCause.OUTAGE, WaitCause.MODEL):
            return f"{task.state.task.role} is delayed: {short_form(task.wait.reason)}"
    roles = ", ".join(dict.fromkeys(task.state.task.role for task in helping))
    return _HELPING.get(kind_of(helping[0].state.task.work).label, "with {roles}").format(roles=roles)


def _waiting_standing(task: TaskView, wait: Wait) -> _Standing:
    match wait.cause:
        case WaitCause.GATE:
            return _Standing(
                GoalStatus.BEING_CHECKED, short_form(task.state.wait.gate_delay) or "waits for the check"
            )
        case WaitCause.SET:
            return _Standing(GoalStatus.BEING_CHECKED, wait.reason)
        case WaitCause.MERGE:
            is_accepted = not (task.state.merge or task.state.joint.work)
            return _Standing(GoalStatus.BEING_CHECKED, "accepted" if is_accepted else "being merged")
        case WaitCause.REVIEW:
            return _Standing(GoalStatus.BEING_CHECKED, "in review")
        case WaitCause.OUTAGE | WaitCause.MODEL:
            return _Standing(GoalStatus.WORKING, f"delayed: {short_form(wait.reason)}")
        case WaitCause.STOP:
            is_voided = task.state.status is TaskStatus.VOIDED
            return _Standing(GoalStatus.WORKING, "being stopped" if is_voided else wait.reason)
        case _:
            return _Standing(GoalStatus.WAITING, wait.reason)


def _final_standing(unit: Unit, authors: Sequence[TaskView]) -> _Standing:
    if landed := {path for task in authors if task.state.control.is_withdrawn for path in task.state.changed}:
        detail = f"{counted(len(landed), 'file')}; the rest was {WITHDRAWN}"
        return _Standing(GoalStatus.READY, detail, paths=landed)
    unfinished = next((task for task in authors if task.state.status is not TaskStatus.DONE), None)
    if unit.stage is not Stage.DONE and unfinished is not None:
        status = unfinished.state.status
        reason = short_form(unfinished.state.why or unfinished.trouble)
        if unfinished.state.blocker and (unfinished.question or status is TaskStatus.FAILED):
            return _Standing(GoalStatus.STOPPED, BLOCKED)
        if status is TaskStatus.FAILED:
            return _Standing(GoalStatus.FAILED, reason, is_cause=True)
        if unfinished.state.is_stopped:
            return _Standing(GoalStatus.STOPPED, first_line(unfinished.state.reason))
        if status is TaskStatus.SKIPPED:
            return _Standing(GoalStatus.STOPPED, f"skipped: {reason}")
        return _Standing(GoalStatus.STOPPED, reason, is_cause=True)
    if unit.stage is Stage.FAILED:
        return _Standing(GoalStatus.FAILED, short_form(unit.reason), is_cause=True)
    if unit.stage not in (Stage.DONE, Stage.GENERATE):
        return _Standing(GoalStatus.STOPPED, "stopped before its reviews and tests had ended")
    if not (changed := {path for task in authors for path in task.state.changed}):
        answer = next((describe_answer(task.answer) for task in authors if task.answer), "")
        phrase = f"answered: {answer}" if answer else "nothing to change"
        if carrier := authors[0].state.joint.landed_in if authors else "":
            phrase = f"landed as a part of {carrier[:SHORT_ID]}"
        return _Standing(GoalStatus.DONE, phrase)
    files = counted(len(changed), "file")
    if any(_follows_earlier_job(author) for author in authors):
        files += " in this job"
    return _Standing(GoalStatus.READY, _describe_landing(authors, files), paths=changed)


def _follows_earlier_job(author: TaskView) -> bool:
    task = author.state.task
    return bool(task.continues) and any(message.is_follow_up for message in task.messages)


def describe_size(goal: GoalView, paths: Set[str], all_authors: Sequence[TaskView]) -> str:
    """Return the text after "ready" in a goal's row, such as `3 files` or `with weakened tests`.

    `paths` and `all_authors` are the changed files and the authors' tasks of all jobs of the goal.
    """
    findings = _describe_findings(all_authors)
    if findings and not _describe_findings(goal.authors):
        return f"{findings} in an earlier job"  # a follow-up may have restored the tests
    return _describe_landing(goal.authors, counted(len(paths), "file"))


def _describe_findings(authors: Sequence[TaskView]) -> str:
    if any(task.state.weakened_tests for task in authors):
        return "with weakened tests"
    if findings := [finding for task in authors for finding in task.state.weakened]:
        return f"with {silenced_label(findings)} problems"
    return ""


def _describe_landing(authors: Sequence[TaskView], files: str) -> str:
    if findings := _describe_findings(authors):
        return findings
    merged = next((task for task in authors if task.history.was_merged), None)
    # Among the many tasks of files or of a campaign, the other side is not worth a search.
    if merged is None or merged.state.task.path or merged.state.task.terms.quota:
        return files + ("" if merged is None else ", merged")
    own = merged.state
    earlier = (
        other
        for other in merged.job.tasks.values()
        if other.change < own.change and not set(other.changed).isdisjoint(own.changed)
    )
    other = max(earlier, key=lambda one: one.change, default=None)
    return f"merged with {other.name or short_goal(title_of(other.task.goal)) if other else 'other work'}"
