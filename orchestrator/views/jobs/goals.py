"""The goals of a job, each with one state and one reason. Reviews, merges and checks are states of a goal.

In a job on files, each file is a goal.
"""

from collections import Counter
from collections.abc import Collection, Sequence, Set
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import reduce
from typing import NamedTuple

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import WITHDRAWN
from codeconvoy.orchestrator.views.results.undone import PARTLY_UNDONE, UNDONE
from codeconvoy.orchestrator.views.tasks.agent_phrases import describe_answer, describe_step
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.tasks.waiting import Wait, WaitCause, describe_loop
from codeconvoy.orchestrator.views.titles import first_line, short_goal
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.state import GIT_ROLE, JobState, Stage, TaskStatus, Unit
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_settings import listed_tasks
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.findings import silenced_label
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.reasons import TakenOver, short_form
from codeconvoy.schemas.parts.reports import INCOMPLETE, AgentReport
from codeconvoy.schemas.text.titles import title_of

NOT_PUBLISHED = "finished, but not on the result branch"
BLOCKED = "blocked, needs you"
MESSAGE_PENDING = "message pending"
BEING_UPDATED = "being updated for your branch"
_CHECKED_AGAIN = "being checked again, from scratch"


class GoalState(StrEnum):
    """The state of a goal. The order is that of urgency: a short list shows the first ones."""

    NEEDS_YOU = "needs you"
    """It waits for a person."""
    FAILED = "failed"
    """It has failed."""
    SENT_BACK = "sent back"
    """Its agent works on it again."""
    WORKING = "working"
    """Its agent is at work."""
    LANDING = "landing"
    """Its agent has finished, and the change is being tested, reviewed, merged or checked."""
    STOPPED = "stopped"
    """It was cancelled or skipped."""
    UNDONE = "undone"
    """It had landed, and `convoy undo` has taken its changes back."""
    LANDED = "landed"
    """Its changes have landed."""
    DONE = "done"
    """It has succeeded without changing a file."""
    WAITING = "waiting"
    """Its agent has not started."""

    @property
    def is_open(self) -> bool:
        """Whether work on the goal is still to come."""
        return not self.is_done and self not in (GoalState.FAILED, GoalState.STOPPED, GoalState.UNDONE)

    @property
    def is_done(self) -> bool:
        """Whether the goal has succeeded, with or without a change."""
        return self in (GoalState.LANDED, GoalState.DONE)


class ResultState(StrEnum):
    """What a goal means for the user's branch. The order is that of urgency."""

    NEEDS_YOU = "needs_you"
    """It waits for an answer or a decision."""
    CONFLICTS = "conflicts"
    """Its changes conflict with the user's branch."""
    STOPPED = "stopped"
    """It has failed, was stopped, or is kept off the result branch."""
    WORKING = "working"
    """Its agent is at work or still to start, or its change is being checked."""
    INCOMPLETE = "incomplete"
    """Its agent has declared a part as missing. Its changes, if any, are in the result."""
    READY = "ready"
    """Its changes are in the result, and the user's branch lacks them."""
    APPLIED = "applied"
    """The user's branch has its changes, or its pull request was merged."""
    DONE = "done"
    """It has succeeded without changing a file."""
    DROPPED = "dropped"
    """The user has undone it, given it up, or deleted its result branch."""

    @property
    def is_pending(self) -> bool:
        """Whether the user still has to wait for the goal, or to do something about it."""
        return self not in (ResultState.APPLIED, ResultState.DONE, ResultState.DROPPED)

    @property
    def label(self) -> str:
        if self is ResultState.CONFLICTS:
            return "in conflict"
        return self.replace("_", " ")


_RESULT_STATES = {
    GoalState.NEEDS_YOU: ResultState.NEEDS_YOU,
    GoalState.FAILED: ResultState.STOPPED,
    GoalState.STOPPED: ResultState.STOPPED,
    GoalState.UNDONE: ResultState.DROPPED,
    GoalState.LANDED: ResultState.READY,
    GoalState.DONE: ResultState.DONE,
}


@dataclass(frozen=True, slots=True)
class GoalView:
    """A goal at one moment. Its texts are one line each, and are not escaped."""

    title: str
    state: GoalState
    reason: str
    """A phrase for programs that includes the state, such as `landed, 2 files`. People get `phrase`."""
    role: str = ""
    """The role of its first author."""
    authors: Sequence[TaskView] = ()
    """The tasks that edit for it; none until the job has created them."""
    helpers: Sequence[TaskView] = ()
    """The tasks that review, test or revert the authors' work, oldest first."""
    detail: str = ""
    """The `reason` without the state, for a place that shows the state by itself."""
    standing: tuple[ResultState, str] | None = None
    """Overrides `result` and `phrase`, if the user's branch or decision has outdated `state`."""
    is_partly_undone: bool = False
    closed_pull: str = ""
    """The URL of its pull request, if the goal was dropped because that was closed."""
    will_continue: str = ""
    """The id of the goal that its task will continue, until the job has created that task."""
    paths: Set[str] = frozenset()
    """The paths that the goal's landed changes touch. The log records a moved file as two paths."""
    planned: AgentChoice | None = None
    """Who will work on it, until the job has created its task."""

    @property
    def who(self) -> AgentChoice:
        """Its agent, with the model that is really called and the effort. `str` gives them in one line."""
        tasks = (task for task in (*self.authors, *self.helpers) if task.state.task.role == self.role)
        return next((task.who for task in tasks), self.planned or AgentChoice(agent=self.role))

    @property
    def result(self) -> ResultState:
        if self.standing:
            return self.standing[0]
        return _RESULT_STATES.get(self.state, ResultState.WORKING)

    @property
    def phrase(self) -> str:
        """The state in words for people, such as `ready, 2 files` or `sent back: test_tax fails`."""
        return f"{MESSAGE_PENDING}; {self._state_phrase}" if self.pending_messages else self._state_phrase

    @property
    def _state_phrase(self) -> str:
        if self.standing is not None:
            is_marked = self.result is ResultState.APPLIED and self.is_incomplete
            return f"{INCOMPLETE}; {self.standing[1]}" if is_marked else self.standing[1]
        if self.state is GoalState.LANDED:
            return self._describe_ready(self.detail)
        if self.state is GoalState.UNDONE or self.is_paused:
            return self.label
        return f"{INCOMPLETE}; {self.reason}" if self.is_incomplete else self.reason

    def _describe_ready(self, detail: str) -> str:
        caveats = f" with {counted(len(self.caveats), 'caveat')}" if self.caveats else ""
        return f"{self.label}{caveats}, {detail}"

    def as_ready(self, detail: str) -> GoalView:
        """Return the goal as ready, although its last job, such as a mere question, has landed nothing."""
        ready = replace(self.standing_as(ResultState.READY), detail=detail)
        return ready.standing_as(ResultState.READY, ready._describe_ready(detail))

    def with_moves(self, moves: Sequence[tuple[str, str]]) -> GoalView:
        """Count each moved file once, if the goal is ready and its detail begins with a count of files."""
        own_moves = [move for move in moves if self.paths >= set(move)]
        old_count = counted(len(self.paths), "file")
        if not own_moves or self.result is not ResultState.READY or not self.detail.startswith(old_count):
            return self
        new_count = counted(len(self.paths) - len(own_moves), "file")
        return self.as_ready(new_count + self.detail.removeprefix(old_count))

    @property
    def is_incomplete(self) -> bool:
        """Whether the goal would count as finished, but its agent has declared a part as missing."""
        if self.result not in (ResultState.READY, ResultState.APPLIED, ResultState.DONE):
            return False
        if any(task.state.task.terms.quota for task in self.authors):  # a finder hands out the rest
            return False
        report = self.report
        return report is not None and report.is_incomplete

    @property
    def awaits_rest(self) -> bool:
        """Whether the goal is incomplete, and the user has not accepted that by applying it."""
        return self.is_incomplete and self.result is not ResultState.APPLIED

    @property
    def state_for_programs(self) -> ResultState:
        """The state in JSON and events. `result` calls incomplete work ready, since it can be applied."""
        return ResultState.INCOMPLETE if self.awaits_rest else self.result

    @property
    def label(self) -> str:
        """The state in a word or two. Every page and every table shows this one."""
        if self.is_incomplete:
            return INCOMPLETE
        if self.is_paused:
            return "paused"
        if self.state is GoalState.LANDING:
            return "being checked"
        if self.result is ResultState.WORKING or self.has_failed:
            return self.state.value
        return self.result.label

    @property
    def has_failed(self) -> bool:
        """Whether the goal has failed, and nothing has been done about that since."""
        return self.state is GoalState.FAILED and self.result is ResultState.STOPPED

    @property
    def is_paused(self) -> bool:
        """Whether only a pause of its job keeps its agent from working."""
        return self.state is GoalState.WORKING and any(task.pause and not task.wait for task in self.authors)

    @property
    def is_unfinished(self) -> bool:
        """Whether the goal waits for the user to continue it, or to drop it. That takes a task."""
        return bool(self.authors) and self.result is ResultState.STOPPED and not self.state.is_done

    @property
    def is_withdrawn(self) -> bool:
        """Whether the goal is a step that its planner has given up, and of which nothing has landed."""
        return any(task.state.control.is_withdrawn and not task.state.changed for task in self.authors)

    @property
    def is_carried(self) -> bool:
        """Whether its tasks only carry earlier work onto the user's branch."""
        return bool(self.authors) and self.authors[0].state.task.carried is not None

    def standing_as(self, result: ResultState, phrase: str = "") -> GoalView:
        return replace(self, standing=(result, phrase or result.label))

    def across_jobs(self, paths: Set[str], authors: Sequence[TaskView]) -> GoalView:
        """Return a landed goal with the files and findings of all its jobs. One job knows only its own."""
        if self.is_partly_undone:
            return self
        detail = _describe_landing(self.authors, counted(len(paths), "file"))
        findings = _describe_findings(authors)
        if findings and not _describe_findings(self.authors):
            detail = f"{findings} in an earlier job"  # a follow-up may have restored the tests
        return replace(self, reason=f"{self.state}, {detail}", detail=detail, paths=paths)

    @property
    def goal_id(self) -> str:
        """The id that is printed, and that stays the same in later jobs; empty if there is no task yet."""
        if self.authors:
            return self.authors[0].state.task.goal_id
        return ""

    @property
    def landed_in(self) -> str:
        """The id of the goal whose change has all of this goal's work; empty if there is none."""
        if self.authors and self.state is GoalState.DONE:
            return self.authors[0].state.joint.landed_in
        return ""

    @property
    def task_id(self) -> str:
        """The goal's task in this job; empty if there is none yet."""
        if self.authors:
            return self.authors[0].state.task.task_id
        return ""

    @property
    def report(self) -> AgentReport | None:
        """What its agents have reported, also in earlier jobs; None if they have reported nothing."""
        tasks = (author.state.task for author in self.authors)
        latest = {task.goal_id: task.report for task in tasks}  # a later task continues the report
        if reports := list(filter(None, latest.values())):
            return reduce(AgentReport.followed_by, reports)
        return None

    @property
    def caveats(self) -> tuple[str, ...]:
        report = self.report
        return report.caveats if report else ()

    @property
    def pending_messages(self) -> tuple[UserMessage, ...]:
        """The user's messages that its agent has yet to read, oldest first."""
        return tuple(message for task in self.authors for message in task.pending_messages)

    @property
    def blocker(self) -> str:
        """The words of its agent, if that can't go on without the user."""
        return next((task.state.blocker for task in self.authors if task.question), "")

    @property
    def usd(self) -> float:
        return sum(task.usd for task in (*self.authors, *self.helpers))


class _Standing(NamedTuple):
    state: GoalState
    detail: str = ""
    separator: str | None = None
    """Joins the state and the detail; None if the detail implies the state."""
    paths: Set[str] = frozenset()

    def view(
        self, title: str, role: str, authors: Sequence[TaskView] = (), helpers: Sequence[TaskView] = ()
    ) -> GoalView:
        reason = self.detail or self.state.value
        if self.detail and self.separator is not None:
            reason = f"{self.state}{self.separator}{self.detail}"
        return GoalView(title, self.state, reason, role, authors, helpers, self.detail, paths=self.paths)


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


def goals_of(view: JobView, *, with_uncarried: bool = True) -> list[GoalView]:
    """Return a job's own goals, and those of earlier jobs that it carries onto the user's branch.

    `with_uncarried` includes the earlier goals that a running job has not begun to carry.
    """
    job = view.job
    of_unit: dict[str, list[TaskView]] = {}
    for task in view.tasks:
        of_unit.setdefault(task.state.unit, []).append(task)
    goals: dict[str, GoalView] = {}
    for unit_id, unit in job.units.items():
        goal = _after_drop(_after_undo(_goal(unit, of_unit.get(unit_id, []))))
        if goal.is_carried and goal.state.is_done and not goal.authors[0].state.task.continues:
            continue  # a person's commit on the result branch
        if goal.is_withdrawn and not goal.authors[0].state.task.continues:
            continue  # only the plan lists it, unless it settles the goal of an earlier job
        key = goal.goal_id or unit_id
        goals[key] = _joined(goals[key], goal) if key in goals else goal
    for change in job.following.pending if job.ends_as is None else ():
        if change.follows_false_pass and (own := goals.get(change.goal_key)) and own.state.is_done:
            goals[change.goal_key] = replace(own, state=GoalState.LANDING, reason=_CHECKED_AGAIN)
    uncarried = uncarried_goals(job, goals.keys())
    if with_uncarried:
        goals |= uncarried
    if own_units(job):
        return list(goals.values())
    carried = {*goals, *uncarried}
    return [*goals.values(), *_announced(job, carried)]


def uncarried_goals(job: JobState, shown: Collection[str]) -> dict[str, GoalView]:
    """Return the goals that a running job has yet to carry, by id, without those that are `shown` already."""
    if job.ends_as is not None:
        return {}
    waiting = _Standing(GoalState.WAITING, "waits to be updated for your branch")
    goals: dict[str, GoalView] = {}
    for change in job.following.pending:
        if change.continues and change.goal_key not in shown:  # a person's commit continues nothing
            author = change.author
            title = author.path or title_of(author.goal)
            goals.setdefault(change.goal_key, waiting.view(title, author.role))
    return goals


def supersedes(later: GoalView, earlier: GoalView) -> bool:
    """Return whether the later part of a goal decides its state.

    Carrying a goal successfully does not replace the state of a stopped follow-up.
    """
    if not (later.is_carried and later.state.is_done):
        return True
    if not earlier.state.is_done:
        return earlier.is_carried
    return any(task.state.task.role != GIT_ROLE for task in later.authors)


def _joined(earlier: GoalView, later: GoalView) -> GoalView:
    """Return one goal for two units of a job: it may carry a goal, and also continue it."""
    shown, other = (later, earlier) if supersedes(later, earlier) else (earlier, later)
    return replace(shown, helpers=(*other.authors, *other.helpers, *shown.helpers))


def progress(goals: Sequence[GoalView], *, for_programs: bool = False) -> str:
    """Count goals, such as `2 of 5 ready, 1 applied`. Every front end counts by this function.

    Next to `ready`, people take `done` for a later state, so only programs get that name there.
    """
    results = {goal.goal_id: goal.result for goal in goals if goal.goal_id}
    counts = Counter(results.get(goal.landed_in, goal.result) for goal in goals)
    dropped = counts.pop(ResultState.DROPPED, 0)
    if not counts:
        if dropped:
            return f"{dropped} dropped"
        return ""
    reached = [state for state in (ResultState.READY, ResultState.APPLIED, ResultState.DONE) if counts[state]]
    first = reached[0] if reached else ResultState.READY
    others = [state for state in (*reached[1:], ResultState.CONFLICTS) if counts[state]]
    labels = {} if for_programs else {ResultState.DONE: "needed no change"}
    parts = [f"{counts[state]} {labels.get(state, state.label)}" for state in others]
    if not for_programs and (incomplete := [goal for goal in goals if goal.is_incomplete]):
        parts.append(f"{len(incomplete)} of them {INCOMPLETE}")
    return ", ".join((f"{counts[first]} of {counts.total()} {first.label}", *parts))


def _after_drop(goal: GoalView) -> GoalView:
    is_given_up = any(task.state.is_dropped for task in (*goal.authors, *goal.helpers))
    if is_given_up and goal.result in (ResultState.STOPPED, ResultState.DONE):
        return goal.standing_as(ResultState.DROPPED, WITHDRAWN if goal.is_withdrawn else "")
    return goal


def _after_undo(goal: GoalView) -> GoalView:
    if goal.state.is_open:
        return goal
    # A task without changes of its own may have had its draft rescued.
    statuses = {task.undone_status for task in goal.authors if task.state.changed or task.undone_status}
    if not any(statuses):
        return goal
    if statuses == {UNDONE}:
        return replace(goal, state=GoalState.UNDONE, reason=UNDONE, detail="")
    return replace(
        goal, reason=f"{goal.state}, {PARTLY_UNDONE}", detail="partly dropped", is_partly_undone=True
    )


def _announced(job: JobState, shown: Collection[str]) -> list[GoalView]:
    """Return the goals that have no task yet, without those whose ids are `shown` already."""
    if job.spec is None:
        return []
    continued = {task.index: task.continues[-1] for task in job.spec.retry.tasks if task.continues}
    standing = _Standing(GoalState.STOPPED, "not started") if job.ends_as else _Standing(GoalState.WAITING)
    if job.planned is not None and job.spec.plan_only:
        standing = _Standing(GoalState.DONE, "planned")
    return [
        replace(
            standing.view(task.path or title_of(task.goal or job.spec.goal), task.role),
            will_continue=continued.get(index, ""),
            planned=job.spec.choice_of(task),
        )
        for index, task in enumerate(job.planned.tasks if job.planned else listed_tasks(job.spec))
        if continued.get(index) not in shown
    ]


def _goal(unit: Unit, tasks: Sequence[TaskView]) -> GoalView:
    author_ids = unit.authors or (unit.tester,)
    authors = [task for task in tasks if task.state.task.task_id in author_ids]
    helpers = [task for task in tasks if task.state.task.task_id not in author_ids]
    first = authors[0].state.task if authors else None
    first_goal = first.goal if first else ""
    title = f"Tests for {unit.path}" if unit.is_test else unit.path or title_of(first_goal)
    is_open = any(task.state.status.is_open for task in tasks)
    standing = _open_standing(authors, helpers) if is_open else _final_standing(unit, authors)
    if first is not None and (carried := first.carried) is not None:
        return standing.view(carried.author.path or title, carried.author.role, authors, helpers)
    return standing.view(title, first.role if first else "", authors, helpers)


def _open_standing(authors: Sequence[TaskView], helpers: Sequence[TaskView]) -> _Standing:
    for task in (*authors, *helpers):
        if task.state.blocker:
            return _Standing(GoalState.NEEDS_YOU, BLOCKED)
        if task.wait is not None and task.wait.cause in _NEEDS_YOU:
            return _Standing(GoalState.NEEDS_YOU, _NEEDS_YOU[task.wait.cause])
    if helping := [task for task in helpers if task.state.status.is_open]:
        return _Standing(GoalState.LANDING, _describe_help(helping))
    author = next(task for task in authors if task.state.status.is_open)
    wait = author.wait
    state = author.state
    if state.task.carried is not None and state.task.role == GIT_ROLE:
        is_checked_again = state.task.carried.follows_false_pass
        return _Standing(GoalState.LANDING, _CHECKED_AGAIN if is_checked_again else BEING_UPDATED)
    if check := author.observed.checks.get(state.task.task_id):
        return _Standing(GoalState.LANDING, check)
    if wait is not None and not (wait.cause is WaitCause.START and state.reason):
        return _waiting_standing(author, wait)
    return _working_standing(author)


def _working_standing(author: TaskView) -> _Standing:
    state = author.state
    if author.activity and author.activity.repeats:
        return _Standing(GoalState.WORKING, describe_loop(author.activity))
    if author.activity and author.activity.fault:
        return _Standing(GoalState.SENT_BACK, first_line(author.activity.fault), ": ")
    if isinstance(state.why, TakenOver):
        return _Standing(GoalState.SENT_BACK, f"{state.task.role} takes over: {short_form(state.why)}")
    if state.task.is_confirmation:
        return _Standing(GoalState.WORKING, "reading how it was merged with other work")
    if state.strategy is Strategy.REWORK:
        return _Standing(GoalState.SENT_BACK, "it conflicts with other work", ": ")
    if state.reason:
        if any(trouble.reason == state.reason for trouble in state.troubles):
            return _Standing(GoalState.SENT_BACK, f"trying again: {short_form(state.why)}")
        return _Standing(GoalState.SENT_BACK, short_form(state.why), ": ")
    current_step = author.activity.step if author.activity else ""
    return _Standing(GoalState.WORKING, describe_step(current_step))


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
                GoalState.LANDING, short_form(task.state.wait.gate_delay) or "waits for the check"
            )
        case WaitCause.SET:
            return _Standing(GoalState.LANDING, wait.reason)
        case WaitCause.MERGE:
            is_accepted = not (task.state.merge or task.state.joint.work)
            return _Standing(GoalState.LANDING, "accepted" if is_accepted else "being merged")
        case WaitCause.REVIEW:
            return _Standing(GoalState.LANDING, "in review")
        case WaitCause.OUTAGE | WaitCause.MODEL:
            return _Standing(GoalState.WORKING, f"delayed: {short_form(wait.reason)}")
        case WaitCause.STOP:
            is_voided = task.state.status is TaskStatus.VOIDED
            return _Standing(GoalState.WORKING, "being stopped" if is_voided else wait.reason)
        case _:
            return _Standing(GoalState.WAITING, wait.reason)


def _final_standing(unit: Unit, authors: Sequence[TaskView]) -> _Standing:
    if landed := {path for task in authors if task.state.control.is_withdrawn for path in task.state.changed}:
        detail = f"{counted(len(landed), 'file')}; the rest was {WITHDRAWN}"
        return _Standing(GoalState.LANDED, detail, ", ", landed)
    unfinished = next((task for task in authors if task.state.status is not TaskStatus.DONE), None)
    if unit.stage is not Stage.DONE and unfinished is not None:
        status = unfinished.state.status
        reason = short_form(unfinished.state.why or unfinished.trouble)
        if unfinished.state.blocker and (unfinished.question or status is TaskStatus.FAILED):
            return _Standing(GoalState.STOPPED, BLOCKED)
        if status is TaskStatus.FAILED:
            return _Standing(GoalState.FAILED, reason, ": ")
        if unfinished.state.is_stopped:
            return _Standing(GoalState.STOPPED, first_line(unfinished.state.reason))
        if status is TaskStatus.SKIPPED:
            return _Standing(GoalState.STOPPED, f"skipped: {reason}")
        return _Standing(GoalState.STOPPED, reason, ": ")
    if unit.stage is Stage.FAILED:
        return _Standing(GoalState.FAILED, short_form(unit.reason), ": ")
    if unit.stage not in (Stage.DONE, Stage.GENERATE):
        return _Standing(GoalState.STOPPED, "before its reviews and tests had ended", " ")
    if not (changed := {path for task in authors for path in task.state.changed}):
        answer = next((describe_answer(task.answer) for task in authors if task.answer), "")
        phrase = f"answered: {answer}" if answer else "nothing to change"
        if carrier := authors[0].state.joint.landed_in if authors else "":
            phrase = f"landed as a part of {carrier[:SHORT_ID]}"
        return _Standing(GoalState.DONE, phrase)
    files = counted(len(changed), "file")
    if any(_follows_earlier_job(author) for author in authors):
        files += " in this job"
    return _Standing(GoalState.LANDED, _describe_landing(authors, files), ", ", changed)


def _follows_earlier_job(author: TaskView) -> bool:
    task = author.state.task
    return bool(task.continues) and any(message.is_follow_up for message in task.messages)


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
