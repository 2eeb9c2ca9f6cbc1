"""A task, as every front end shows it."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from codeconvoy.orchestrator.views.needs_person.decisions import votes_on
from codeconvoy.orchestrator.views.results.undone import DROP_LABELS, UndoneFiles
from codeconvoy.orchestrator.views.tasks.timeline import PhaseSpan, RoundMark, TaskHistory
from codeconvoy.orchestrator.views.tasks.waiting import (
    NOTHING_OBSERVED,
    Observations,
    Phase,
    Wait,
    WaitCause,
    trouble_of,
    wait_of,
)
from codeconvoy.orchestrator.views.titles import first_line
from codeconvoy.schemas.job.state import SERVICE_ROLES, JobState, TaskState, TaskStatus
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.messages import AgentQuestion, UserMessage
from codeconvoy.schemas.parts.votes import Ballot
from codeconvoy.schemas.results import Checked, Reviewed, Tested, Worked
from codeconvoy.workers.coding.turns.activities import Activity


@dataclass(frozen=True)
class TaskView:
    """A task's state, with properties that answer what front ends ask, such as why it waits.

    `JobView.task` returns one that has all that is known of the task's job.
    """

    job: JobState
    state: TaskState
    observed: Observations = NOTHING_OBSERVED
    history: TaskHistory = field(default_factory=TaskHistory)
    """Empty unless the job's timeline was read."""
    began: int = 0
    """When its agent started the present round, in milliseconds since the epoch; 0 if that is unknown."""
    undone: UndoneFiles | None = None
    """What `convoy undo` has taken back of its job."""

    @property
    def undone_status(self) -> str:
        """`undone` or `partly undone` if `convoy undo` has reverted the task's changes; else empty."""
        if self.undone:
            return self.undone.tasks.get(self.state.task.task_id, "")
        return ""

    @property
    def agent_round(self) -> int:
        """The number of the last round in which the task's agent has worked.

        The task's own round can be higher, since a reviewed change waits and lands in a further round.
        """
        acceptance = self.state.acceptance
        return acceptance.round if acceptance else self.state.task.round

    @property
    def who(self) -> AgentChoice:
        """The agent, model and effort of the task: as chosen, or as really used once a model was called."""
        chosen = self.state.task.choice
        called = self.state.control.called
        if called is None or str(called.chosen) != str(chosen):
            return chosen
        return AgentChoice(agent=chosen.agent, model=called.model, effort=called.effort)

    @property
    def activity(self) -> Activity | None:
        return self.observed.activities.get(self.state.task.task_id)

    @property
    def pending_messages(self) -> tuple[UserMessage, ...]:
        """The user's messages that the task's agent has yet to read."""
        state = self.state
        if state.status.is_unfinished:  # the log does not show what a stopped agent has read
            return ()
        read_earlier = state.task.carried.delivered if state.task.carried else 0
        read = max(read_earlier, self.activity.last_message if self.activity else 0)
        return tuple(message for message in state.unread if message.number > read and message.by)

    @property
    def question(self) -> AgentQuestion | None:
        """The question that waits for the user. A stop, a drop or cancelling the job withdraws it."""
        is_cancelled = self.job.status is JobStatus.CANCELLED and self.state.status is TaskStatus.CANCELLED
        return None if is_cancelled or self.state.is_dropped else self.state.open_question

    @cached_property
    def wait(self) -> Wait | None:
        """Why the task waits; None if it is being worked on, or has ended."""
        return wait_of(self.job, self.state, self.observed)

    @property
    def waiting(self) -> str:
        """What the task waits for, if its status and its last error don't show that; else empty.

        Examples are a task that it needs, its place at the gate, and a claim on its files.
        """
        for_others = (WaitCause.NEEDS, WaitCause.GATE, WaitCause.CLAIM, WaitCause.SET)
        if self.wait is not None and self.wait.cause in for_others:
            return self.wait.reason
        if self.activity:
            return self.activity.waiting
        return ""

    @property
    def pause(self) -> str:
        """Why the task's job is paused, if the task is dispatched to an agent that is idle; else empty."""
        state = self.state
        if state.status is not TaskStatus.DISPATCHED or state.task.role in SERVICE_ROLES or self.activity:
            return ""
        return self.job.pause_reason(self.observed.now or self.job.updated_at)

    @property
    def trouble(self) -> str:
        return trouble_of(self.state)

    @property
    def status(self) -> str:
        """The phase of an open task, or how it has ended, such as `landed`."""
        return self._status_and_detail[0]

    @property
    def listed_status(self) -> str:
        """The status for a list of tasks: the task's `TaskStatus`, or a word that replaces it.

        The words are `withdrawn` if the planner has given the task up, and `dropped` or `partly dropped`
        after `convoy undo`.
        """
        if self.state.control.is_withdrawn:
            return self.status
        return DROP_LABELS.get(self.undone_status, self.state.status)

    @property
    def detail(self) -> str:
        return first_line(self._status_and_detail[1])

    @cached_property
    def _status_and_detail(self) -> tuple[str, str]:
        state = self.state
        if self.wait is not None:
            return self.wait.phase, self.wait.reason
        if state.status.is_open:
            return Phase.WORKING, self.activity.step if self.activity else ""
        if self.undone_status:
            return self.undone_status, ""
        if state.control.is_withdrawn:
            return "withdrawn", "the planner no longer needs it"
        if state.status is not TaskStatus.DONE:
            return state.status, state.reason or self.trouble
        match state.result:
            case Reviewed(approved=approved, comments=comments):
                return "approved" if approved else "rejected", "".join(comments[:1])
            case Checked(passed=passed, reason=reason):
                return "passed" if passed else "not passed", "" if passed else reason
            case Tested(outcome=outcome, cause=cause):
                return "passed" if outcome == "passed" else "not passed", cause
        if state.changed:
            return "landed", f"change {state.change}"
        return "done", self.answer

    @property
    def answer(self) -> str:
        """The coding agent's final message, if that answers the goal or explains the lack of edits."""
        if isinstance(self.state.result, Worked):
            return self.state.result.summary
        return ""

    @property
    def needs(self) -> tuple[str, ...]:
        """The tasks that must be done first, by their ids in the job file."""
        return tuple(self.job.tasks[task_id].name for task_id in self.state.needs)

    @property
    def votes(self) -> tuple[Ballot, ...]:
        """All reviewers' votes on the task's proposals, oldest first.

        If the task is itself a review, these are the votes that it was shown, and then its own.
        """
        return votes_on(self.job, self.state)

    @property
    def usd(self) -> float:
        return self.state.cost.usd

    @property
    def marks(self) -> Sequence[RoundMark]:
        return self.history.marks

    @cached_property
    def spans(self) -> Sequence[PhaseSpan]:
        spans = self.history.spans
        if not spans or (last := spans[-1]).end is not None or last.phase is not Phase.WORKING:
            return spans
        if self.wait is not None and self.wait.phase is Phase.WAITING and self.activity is None:
            return [*spans[:-1], replace(last, phase=Phase.WAITING, why=self.wait.reason)]
        return [*spans[:-1], *last.started_at(self.began)]
