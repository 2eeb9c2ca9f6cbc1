"""A goal, as every front end shows it.

Reviews, merges and checks get no rows of their own: they appear as the status of their goal.

In a job on files, each file is a goal. `results.result_goals.follow_goals` builds the goals of a result, and
`public_states` translates their statuses into the names that programs rely on.
"""

from collections import Counter
from collections.abc import Sequence, Set
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import reduce
from posixpath import basename

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.left_work import has_unstarted_goals, is_fruitless_follow_up
from codeconvoy.orchestrator.views.results.undone import PARTLY_UNDONE, UNDONE
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.paid_turns import TurnReason
from codeconvoy.schemas.parts.reports import INCOMPLETE, AgentReport
from codeconvoy.schemas.text.excerpts import first_names

NOT_PUBLISHED = "finished, but not on the result branch"
MESSAGE_PENDING = "message pending"
_PATHS_SHOWN = 2
_FURTHER_TURNS = {
    TurnReason.CONFLICT: "conflict",
    TurnReason.CHECK: "failed check",
    TurnReason.REVIEW: "review",
    TurnReason.CONFIRMATION: "read a merge",
    TurnReason.OBJECTION: "sent back",
    TurnReason.MESSAGE: "got a message",
    TurnReason.RESTART: "restart",
}


class GoalStatus(StrEnum):
    """The status of a goal, as the word that people see. The most urgent status comes first."""

    NEEDS_YOU = "needs you"
    """It waits for an answer or a decision."""
    FAILED = "failed"
    CONFLICTS = "in conflict"
    """Its changes conflict with the user's branch."""
    SENT_BACK = "sent back"
    """Its agent works on it again."""
    WORKING = "working"
    PAUSED = "paused"
    """Only a pause of its job keeps its agent from working."""
    BEING_CHECKED = "being checked"
    """Its agent has finished, and the change is being tested, reviewed, merged or checked."""
    STOPPED = "stopped"
    """It was cancelled or skipped, or is kept off the result branch."""
    READY = "ready"
    """Its changes are in the result, and the user's branch lacks them."""
    APPLIED = "applied"
    """The user's branch has its changes, or its pull request was merged."""
    DONE = "done"
    """It has succeeded without changing a file."""
    WAITING = "waiting"
    """Its agent has not started."""
    DROPPED = "dropped"
    """The user has undone it, given it up, or deleted its result branch."""

    @property
    def is_pending(self) -> bool:
        """Whether the user still has to wait for the goal, or to do something about it."""
        return self not in (GoalStatus.APPLIED, GoalStatus.DONE, GoalStatus.DROPPED)

    @property
    def is_finished(self) -> bool:
        return self in (GoalStatus.READY, GoalStatus.APPLIED, GoalStatus.DONE)

    @property
    def is_stopped(self) -> bool:
        return self in (GoalStatus.FAILED, GoalStatus.STOPPED)

    @property
    def is_stuck(self) -> bool:
        """Whether the goal's agent goes on only after an answer or a retry."""
        return self.is_stopped or self is GoalStatus.NEEDS_YOU


_URGENCY = {status: rank for rank, status in enumerate(GoalStatus)}


@dataclass(frozen=True, slots=True)
class GoalView:
    """A goal with its retries, follow-ups and updates. Its texts are one line each, and are not escaped."""

    title: str
    job_view: JobView
    """The job that gives the goal its status."""
    status: GoalStatus
    detail: str = ""
    """More on the status, such as `2 files` or `test_tax fails`."""
    is_cause: bool = False
    """The detail is the cause of the status, and does not make sense without it."""
    role: str = ""
    """The role of its first author."""
    authors: Sequence[TaskView] = ()
    """The tasks of `job` that edit for it; none until the job has created them."""
    helpers: Sequence[TaskView] = ()
    """The tasks that review, test or revert the authors' work, oldest first."""
    is_open: bool = False
    """Its job has not ended its work on it."""
    has_succeeded: bool = False
    """Its authors have finished, and `convoy undo` has not taken all of that back."""
    undone_status: str = ""
    """`undone` or `partly undone` if `convoy undo` has taken back changes of its authors."""
    paths: Set[str] = frozenset()
    """The paths that the goal's landed changes touch. The log records a moved file as two paths."""
    will_continue: str = ""
    """The id of the goal that its task will continue, until the job has created that task."""
    planned: AgentChoice | None = None
    """Who will work on it, until the job has created its task."""
    jobs: Sequence[JobState] = ()
    """The jobs that have worked on it, oldest first."""
    all_authors: Sequence[TaskView] = ()
    """Its authors in all of `jobs`."""
    paid_tasks: Sequence[TaskView] = ()
    """The tasks whose cost and turns are shown with it. The summary of one job has only that job's."""
    workspace: str = ""
    """The workspace that holds its changes, or else that of its job."""
    earlier: GoalStatus | None = None
    """If a follow-up has stopped, the status of the work that the goal had finished before."""
    closed_pull: str = ""
    """The URL of its pull request, if the goal was dropped because that was closed."""
    is_to_take_out: bool = False
    """It was undone after it was applied, and the user's branch still has it."""
    is_presumed: bool = False
    """Some of its work counts as applied only because a commit of the user resembles it."""
    is_taken_back: bool = False
    """Its latest changes cancel each other out. They are still on the result branch, among the other work."""

    def with_status(self, status: GoalStatus, detail: str = "") -> GoalView:
        return replace(self, status=status, detail=detail, is_cause=False)

    def with_tasks_of(self, job_ids: Set[str]) -> GoalView:
        """Return a copy of the goal whose cost and turns count only the tasks of these jobs."""
        return replace(self, paid_tasks=[task for task in self.paid_tasks if task.job.job_id in job_ids])

    def with_moves(self, moves: Sequence[tuple[str, str]]) -> GoalView:
        """Return a copy of the goal whose `detail`, such as `3 files`, counts a moved file once.

        `moves` has the old and the new path of each moved file. Only a ready goal whose detail begins with a
        count of files is changed.
        """
        own_moves = [move for move in moves if self.paths >= set(move)]
        old_count = counted(len(self.paths), "file")
        if not own_moves or self.status is not GoalStatus.READY or not self.detail.startswith(old_count):
            return self
        new_count = counted(len(self.paths) - len(own_moves), "file")
        return replace(self, detail=new_count + self.detail.removeprefix(old_count))

    # Its words

    @property
    def label(self) -> str:
        """The word for the goal's status on every page and in every table, or `incomplete`."""
        return INCOMPLETE if self.is_incomplete else self.status.value

    @property
    def reason(self) -> str:
        """The status with its detail, such as `sent back: test_tax fails`."""
        if self.status is GoalStatus.READY:
            caveats = f" with {counted(len(self.caveats), 'caveat')}" if self.caveats else ""
            return f"{self.label}{caveats}, {self.detail}"
        if self.is_cause and self.detail:
            return f"{self.status}: {self.detail}"
        return self.detail or self.status.value

    @property
    def phrase(self) -> str:
        """The goal's status and detail, after `message pending` or `incomplete` if those apply."""
        notes = [MESSAGE_PENDING] if self.pending_messages else []
        if self.status is not GoalStatus.READY and self.is_incomplete:
            notes.append(INCOMPLETE)
        return "; ".join((*notes, self.reason))

    @property
    def short_phrase(self) -> str:
        """The goal's `phrase`, without the word "ready", for a row whose icon shows the status.

        For a ready goal that is only its detail, such as `2 files`.
        """
        if self.status is not GoalStatus.READY or self.pending_messages:
            return self.phrase
        return f"{INCOMPLETE}, {self.detail}" if self.is_incomplete else self.detail

    @property
    def turns(self) -> str:
        """A phrase such as `2 turns: conflict in mux.go`; empty if one turn was enough."""
        paid = [task.state.paid_turns for task in self.paid_tasks]
        turns = sum((Counter(one.counts) for one in paid), Counter[str]())
        reasons = {reason: words for reason, words in _FURTHER_TURNS.items() if turns[reason]}
        count = turns.total() - turns[TurnReason.HELPER]
        if names := list(dict.fromkeys(basename(path) for one in paid for path in one.conflicts)):
            reasons[TurnReason.CONFLICT] = f"conflict in {first_names(names, _PATHS_SHOWN)}"
        return f"{count} turns: {', '.join(reasons.values())}" if reasons and count > 1 else ""

    # What it needs of the user

    @property
    def urgency(self) -> tuple[int, bool]:
        """A sort key that puts the most urgent goals first: by status, then incomplete ones."""
        return _URGENCY[self.status], not self.is_incomplete

    @property
    def is_incomplete(self) -> bool:
        """Whether the goal would count as finished, but its agent has declared a part as missing."""
        if not self.status.is_finished:
            return False
        if any(task.state.task.terms.quota for task in self.authors):  # a finder hands out the rest
            return False
        report = self.report
        return report is not None and report.is_incomplete

    @property
    def awaits_rest(self) -> bool:
        """Whether the goal is incomplete, and the user has not accepted that by applying it."""
        return self.is_incomplete and self.status is not GoalStatus.APPLIED

    @property
    def awaits_apply(self) -> bool:
        return self.is_to_take_out or self.has_conflict or GoalStatus.READY in (self.status, self.earlier)

    @property
    def has_conflict(self) -> bool:
        return GoalStatus.CONFLICTS in (self.status, self.earlier)

    @property
    def is_unfinished(self) -> bool:
        """Whether the goal has failed or was stopped, so that the user has to retry or drop it.

        This is false for a goal that never got a task.
        """
        return bool(self.authors) and self.status.is_stopped and not self.has_succeeded

    @property
    def is_partly_undone(self) -> bool:
        return self.undone_status == PARTLY_UNDONE

    @property
    def drop_id(self) -> str:
        """The id to give to `convoy undo` to drop the goal; usually the goal's own id.

        It is the job's id if the goal never got a task, or if only a follow-up that has stopped without a
        change is to be dropped.
        """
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

    # Its tasks

    @property
    def job(self) -> JobState:
        return self.job_view.job

    @property
    def goal_id(self) -> str:
        """The goal's id, which stays the same in later jobs; empty until the goal has a task."""
        return self.authors[0].state.task.goal_id if self.authors else ""

    @property
    def task_id(self) -> str:
        """The id of the goal's first task in `job`; empty until the goal has a task."""
        return self.authors[0].state.task.task_id if self.authors else ""

    @property
    def task(self) -> TaskState:
        """The task that a stop or a retry of the goal acts on.

        That is the first of `authors` that is not done, or the first one if all are done.
        """
        states = [author.state for author in self.authors]
        return next((state for state in states if state.status is not TaskStatus.DONE), states[0])

    @property
    def kept_authors(self) -> list[TaskView]:
        """The tasks that have edited for the goal in any job, except those that were undone."""
        return [task for task in self.all_authors if task.undone_status != UNDONE]

    @property
    def who(self) -> AgentChoice:
        """The agent, model and effort that work on the goal. `str` gives them in one line.

        Once the agent has called a model, this has the model that was really called.
        """
        tasks = (task for task in (*self.authors, *self.helpers) if task.state.task.role == self.role)
        return next((task.who for task in tasks), self.planned or AgentChoice(agent=self.role))

    @property
    def is_withdrawn(self) -> bool:
        """Whether the goal is a step that its planner has given up, and of which nothing has landed."""
        return any(task.state.control.is_withdrawn and not task.state.changed for task in self.authors)

    @property
    def is_carried(self) -> bool:
        """Whether the goal's task in `job` only rebases earlier work onto the user's branch."""
        return bool(self.authors) and self.authors[0].state.task.carried is not None

    @property
    def landed_in(self) -> str:
        """The id of another goal whose change includes all of this goal's work; else empty.

        That happens to goals that only work together, and so land as one change.
        """
        if self.authors and self.status is GoalStatus.DONE:
            return self.authors[0].state.joint.landed_in
        return ""

    @property
    def report(self) -> AgentReport | None:
        """The reports of the goal's agents, joined across all jobs; None if there is no report."""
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
        """The user's messages that the goal's agent has yet to read, oldest first."""
        return tuple(message for task in self.authors for message in task.pending_messages)

    @property
    def blocker(self) -> str:
        """The agent's explanation of why it can't go on without the user; empty if it can."""
        return next((task.state.blocker for task in self.authors if task.question), "")

    @property
    def usd(self) -> float:
        return sum(task.usd for task in self.paid_tasks)


def most_urgent(goals: Sequence[GoalView], count: int) -> Sequence[GoalView]:
    """Return the `count` most urgent goals. If there are no more than that, their order is kept."""
    if len(goals) <= count:
        return goals
    return sorted(goals, key=lambda goal: goal.urgency)[:count]


def count_labels(goals: Sequence[GoalView]) -> Counter[str]:
    """Count goals by their label, the most urgent first."""
    return Counter(goal.label for goal in sorted(goals, key=lambda goal: goal.urgency))


def progress(goals: Sequence[GoalView], *, for_programs: bool = False) -> str:
    """Return a count of goals by status, such as `2 of 5 ready, 1 applied`, for every front end.

    People read `done` next to `ready` as a later status. So such goals are counted as `needed no change`,
    unless `for_programs` is set.
    """
    statuses = {goal.goal_id: goal.status for goal in goals if goal.goal_id}
    counts = Counter(statuses.get(goal.landed_in, goal.status) for goal in goals)
    dropped = counts.pop(GoalStatus.DROPPED, 0)
    if not counts:
        return f"{dropped} dropped" if dropped else ""
    reached = [status for status in GoalStatus if status.is_finished and counts[status]]
    first = reached[0] if reached else GoalStatus.READY
    others = [status for status in (*reached[1:], GoalStatus.CONFLICTS) if counts[status]]
    labels = {} if for_programs else {GoalStatus.DONE: "needed no change"}
    parts = [f"{counts[status]} {labels.get(status, status)}" for status in others]
    if not for_programs and (incomplete := [goal for goal in goals if goal.is_incomplete]):
        parts.append(f"{len(incomplete)} of them {INCOMPLETE}")
    return ", ".join((f"{counts[first]} of {counts.total()} {first}", *parts))
