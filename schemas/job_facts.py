"""The fact about a job, which the `jobs` log holds.

Facts come from the orchestrator (submitted, dispatched, deadline passed, finished), from the detector
(what `proposals` has decided of each round), from workers (model calls) and from clients (cancelled). A fact
that comes late or twice is ignored by the job's fold.
"""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.budget import Amounts, Assumed
from codeconvoy.schemas.events import Strategy, Tried, Usage
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.schemas.proposals import MergeTry
from codeconvoy.schemas.results import Result


class JobStatus(StrEnum):
    """Where a job stands. All but the first two are ends."""

    RUNNING = "running"
    ENDING = "ending"
    SUCCEEDED = "succeeded"
    PARTIAL = "partial"
    FAILED = "failed"
    CANCELLED = "cancelled"
    BUDGET_EXHAUSTED = "budget_exhausted"
    TIMED_OUT = "timed_out"

    @property
    def ended(self) -> bool:
        """True where nothing that comes later changes the job."""
        return self not in (JobStatus.RUNNING, JobStatus.ENDING)


class _Fact(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of the parts of a fact: immutable, by keyword only."""


class Submission(_Fact, frozen=True, kw_only=True):
    """A record of `submissions`: an answer to it is due."""

    key: bytes = b""
    """Empty: it has none."""
    partition: int = 0
    offset: int = 0


class JobSubmitted(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.JobSubmitted"):
    """A user asks for a job."""

    spec: JobSpec
    submission: Submission = Submission()
    has_preflight: bool = False
    """The job begins with a preflight. False in records that were written before there was one."""
    chooses_workspace: bool = False
    """The git worker chooses the workspace. If false, an empty one is derived from repository and ref."""


class CancelRequested(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CancelRequested"):
    """Somebody asks for the job to end now."""

    requested_by: str
    reason: str = ""


class DispatchedRound(_Fact, frozen=True, kw_only=True):
    """A round of a task."""

    task_id: str
    round: int


class TaskDispatched(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TaskDispatched"):
    """A task was put on its role's queue; when `deadline` passes it is given up. Or the job was begun
    (`task_id` empty)."""

    task_id: str
    round: int
    deadline: int
    """Milliseconds since the epoch, by the orchestrator's clock."""
    also: tuple[DispatchedRound, ...] = ()
    """Further rounds of tasks, with the same deadline."""


class DeadlinePassed(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.DeadlinePassed"):
    """A wait was too long: of a task's round, or of the job (`task_id` empty)."""

    task_id: str = ""
    round: int = 0
    """Without a task: of the try to close the job; 0: of the job as a whole."""


class RoundAnswered(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RoundAnswered"):
    """What `proposals` has decided of a round: the only way in which a round ends."""

    task_id: str
    round: int
    answer: Answer
    result: Result | None = None
    """What the task came to. None if the round was given up, or if this repeats an earlier answer: then what
    the task has changed is missing, too."""
    proposal: int = -1
    """Offset on `proposals` of the task's proposal, or of its merged form if that has landed; -1: none."""
    changed: tuple[str, ...] = ()
    """Files that the change has changed."""
    merged_by: Strategy | None = None
    """How a conflict of the proposal was resolved."""
    agent_id: str = ""
    summary: str = ""
    usage: Usage | None = None
    seconds: float = 0.0


class MergeBegun(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.MergeBegun"):
    """A proposal edits files that have changed since its snapshot: a worker merges it."""

    task_id: str
    round: int
    proposal: int
    """Its offset on `proposals`."""
    after: int
    """The last change by then: what the merge must see."""
    merge: MergeTry
    files: tuple[str, ...]
    tried: tuple[Tried, ...] = ()


class CloseAnswered(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CloseAnswered"):
    """Whether the job is closed, or files that its reviews and tests judged have changed since."""

    number: int
    """Of the try to close it."""
    answer: Answer


class TaskDelayed(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TaskDelayed"):
    """A worker could not do a round now, since something that it needs is unavailable, and retries it later.
    Written once for each cause. The round goes on."""

    task_id: str
    round: int
    merge: int = 0
    """Number of the try to merge that is delayed; 0: the task itself."""
    agent_id: str
    reason: str


class CallBegun(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CallBegun"):
    """A model is about to be called for a job with a budget: nothing was sent before this was written."""

    call_id: str
    task_id: str
    round: int
    worst: Amounts
    """The most that all attempts of the call can cost."""


class CallEnded(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CallEnded"):
    """A call that has begun is over; a call of which this never comes counts in full."""

    call_id: str
    spent: Amounts
    """An attempt whose outcome is not known counts in full."""
    assumed: tuple[Assumed, ...] = ()
    """The parts of the money that rest on an assumption."""


class JobFinished(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.JobFinished"):
    """The job ended. Nothing that comes later changes it."""

    status: JobStatus
    reason: str
    branch: str = ""
    commit: str = ""


class JobRestored(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.JobRestored"):
    """A job that has ended in an earlier format is migrated. Its tasks and model calls follow."""

    spec: JobSpec
    status: JobStatus
    reason: str
    submitted_at: int
    changes: tuple[int, ...] = ()
    """The numbers of its changes in the workspace."""
    conflicts: int = 0
    resolved: tuple[Strategy, ...] = ()
    """The strategy of each conflict that was resolved."""


class WorkKind(StrEnum):
    """What a restored task was to do."""

    IMPORT = "import"
    PLAN = "plan"
    EDIT = "edit"
    REVIEW = "review"
    TEST = "test"
    RUN = "run"
    REVERT = "revert"
    CHECK = "check"
    PUBLISH = "publish"


class WorkProgress(StrEnum):
    """How far a restored task or its unit came."""

    DONE = "done"
    FAILED = "failed"
    UNFINISHED = "unfinished"


class TaskRestored(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TaskRestored"):
    """A task of a restored job, as its last round left it."""

    task_id: str
    kind: WorkKind
    spec: TaskSpec
    round: int = 1
    progress: WorkProgress = WorkProgress.DONE
    reason: str = ""
    result: Result | None = None
    changed: tuple[str, ...] = ()
    unit: str = ""
    """Empty for the job's own tasks."""
    unit_progress: WorkProgress = WorkProgress.DONE


FactPayload = (
    JobSubmitted
    | CancelRequested
    | TaskDispatched
    | DeadlinePassed
    | RoundAnswered
    | MergeBegun
    | CloseAnswered
    | JobFinished
    | CallBegun
    | CallEnded
    | TaskDelayed
    | JobRestored
    | TaskRestored
)


class JobFact(_Fact, frozen=True, kw_only=True):
    """An immutable fact about one job."""

    fact_id: str
    job_id: str
    timestamp: int
    """Milliseconds since the epoch. Information only."""
    source: str
    """The process that wrote it: its role and instance."""
    payload: FactPayload
