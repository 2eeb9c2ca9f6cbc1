"""What a submitter learns about its job: JSON on `submissions.updates`, under the submission's key."""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.commands import TaskCommand
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.plan_records import PlanRevision, PlanVerdict, StepStatus
from codeconvoy.schemas.parts.pull_records import PullReport, PullStage
from codeconvoy.schemas.parts.reports import AgentReport


class _Update(msgspec.Struct, frozen=True, kw_only=True, tag_field="event"):
    """The fields of every update."""

    id: str
    """Identifies the update. A record that is delivered again has the same id."""
    job_id: str
    owner: str
    labels: dict[str, str]
    timestamp: int
    """Milliseconds since the epoch."""


class RequestKind(StrEnum):
    """What a job needs a person for."""

    QUESTION = "question"
    VOTE = "vote"
    CONFLICT = "conflict"
    PILOT = "pilot"


class PersonNeeded(_Update, frozen=True, kw_only=True, tag="needs_person"):
    """A job needs an answer or a decision."""

    kind: RequestKind
    goal_id: str
    """The id of the goal; empty for a pilot, which belongs to the whole job."""
    text: str
    """The question, or what is to be decided."""
    replies: tuple[TaskCommand, ...]
    """The possible answers, as records for `submissions`. Choose one, and fill in `by` and any `text`."""
    commands: tuple[str, ...]
    """The commands for a person at a terminal."""


class GoalOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """A goal of a job that has ended."""

    id: str
    """The goal's id, also in retries and follow-ups; empty if the job ended before the goal had a task."""
    task_id: str
    """The task to name in a command."""
    name: str
    """The task's `id` in the submission."""
    title: str
    state: str
    """`ready` if it is on the branch, `done` if it needed no change, `incomplete` if its agent has left
    a part undone, or else `stopped` or `dropped`."""
    detail: str
    report: AgentReport | None = None
    """What the agent `did` and `tested`, with its `caveats` and `notes`; None if it has reported nothing."""
    blocker: str = ""
    """The agent's words, if it is blocked. A message to the goal continues it."""


class GoalsListed(_Update, frozen=True, kw_only=True, tag="goals"):
    """The goals that don't fit into a large job's last update. They are written before that update."""

    goals: tuple[GoalOutcome, ...]


class JobEnded(_Update, frozen=True, kw_only=True, tag="ended"):
    """A job has ended. This is its last update, unless it has asked for CI as the last check."""

    status: JobStatus
    reason: str
    workspace: str
    branch: str
    """The branch with the job's result; empty if nothing was published."""
    commit: str
    pull_request: str
    """The URL of the pull request; empty if there is none."""
    cost_usd: float
    """The cost that was known at the end. A model call that was still running may change it."""
    retry_of: str
    """The id of the job that this one retries; empty if there is none."""
    goal_count: int
    """The number of goals. Those that `goals` lacks are in updates with the event `goals`."""
    goals: tuple[GoalOutcome, ...]


class _StepUpdate(_Update, frozen=True, kw_only=True):
    """The fields of an update on one step of a plan."""

    step: StepStatus
    goal_id: str
    task_id: str
    """The task to name in a command."""


class StepPlanned(_StepUpdate, frozen=True, kw_only=True, tag="step_planned"):
    """A plan has got a step, or the planner has rewritten one."""


class StepEnded(_StepUpdate, frozen=True, kw_only=True, tag="step_ended"):
    """A step has ended. It ends again if it is continued, withdrawn or dropped later."""


class PlanRevised(_Update, frozen=True, kw_only=True, tag="revision"):
    """The planner has changed the running plan. The updates on the changed steps follow."""

    revision: PlanRevision


class PlanJudged(_Update, frozen=True, kw_only=True, tag="verdict"):
    """The plan has ended. If a message reopens it before the job ends, another verdict follows."""

    verdict: PlanVerdict


class PullOutcome(StrEnum):
    """The state of a pull request whose last check is CI."""

    WAITING_FOR_CI = "waiting_for_ci"
    GREEN = "green"
    NEEDS_PERSON = "needs_person"
    MERGED = "merged"
    CLOSED = "closed"

    @classmethod
    def of(cls, report: PullReport) -> PullOutcome | None:
        """Return what a report means for the submitter; None while the forge does not answer."""
        match report.stage:
            case PullStage.MERGED | PullStage.CLOSED:
                return cls(report.stage.value)
            case PullStage.UNKNOWN if not report.is_refused:
                return None
            case PullStage.UNKNOWN | PullStage.PERSON:
                return cls.NEEDS_PERSON
            case PullStage.CHANGES_REQUESTED | PullStage.REVIEW | PullStage.MERGE if report.is_green:
                return cls.GREEN
        return cls.WAITING_FOR_CI


class PullChanged(_Update, frozen=True, kw_only=True, tag="pull_request"):
    """The pull request of a job with `pull_request.ci` has another state or head."""

    state: PullOutcome
    commit: str
    """The head that the state is about."""
    detail: str


JobUpdate = (
    PersonNeeded | GoalsListed | JobEnded | PullChanged | StepPlanned | StepEnded | PlanRevised | PlanJudged
)
