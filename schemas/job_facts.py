"""The records of the `jobs` log: facts about a job.

Facts come from the orchestrator (submitted, dispatched, deadline passed, finished), from the detector
(what `proposals` has decided of each round), from workers (model calls) and from clients (cancelled). A fact
that comes late or twice is ignored by the job's fold.
"""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.budget import Amounts, Assumed
from codeconvoy.schemas.events import Strategy, Tried, Usage
from codeconvoy.schemas.job_spec import CiSpec, GroupSpec, JobSpec, TaskSpec
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.group_records import (
    FinishMark,
    GroupHistory,
    GroupRecord,
    StartCause,
    StatedCommand,
    TargetRequest,
    WantedVersion,
)
from codeconvoy.schemas.parts.messages import ReviewComment
from codeconvoy.schemas.parts.paid_turns import TurnCause
from codeconvoy.schemas.parts.pull_records import PullReport, Retest, Upkeep
from codeconvoy.schemas.parts.queue_records import MergeWish
from codeconvoy.schemas.parts.ticket_records import IssueProgress
from codeconvoy.schemas.proposals import MergeTry
from codeconvoy.schemas.results import PullRequestLink, Result


class JobStatus(StrEnum):
    """The status of a job. All but the first two are final."""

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
        return self not in (JobStatus.RUNNING, JobStatus.ENDING)


class _Fact(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of the parts of a fact: immutable, by keyword only."""


class Submission(_Fact, frozen=True, kw_only=True):
    """The position and key of a record on `submissions`, which needs an answer."""

    key: bytes = b""
    """The record's key; empty if it has none."""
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
    may_use_gate: bool = False
    """The spec's `gate` applies. False in records that were written before there was a gate."""
    remembers_votes: bool = False
    """Votes count beyond the version that they were cast on. False in records from before that rule."""
    has_pauses: bool = False
    """Pauses move the job's deadlines. False in records from before that rule."""
    may_check_fresh: bool = False
    """The spec's `fresh_check` applies. False in records from before that setting."""
    paces_goals: bool = False
    """The budget limits how many goals work at once. False in records from before that rule."""
    allows_rise: bool = False
    """A campaign's count may rise for a while. False in records from before that rule."""
    guides_campaign: bool = False
    """See `Switches.guides_campaign`. False in records from before those rules."""
    follows_ref: bool = False
    """See `Switches.follows_ref`. False in records from before that rule."""
    watches_ref: bool = False
    """See `Switches.watches_ref`. False in records from before that rule."""
    cause: StartCause | None = None
    """The reason why the job's group has started it; None if it has not."""
    version: int = 0
    """The `WantedVersion.number` with which its group has planned it."""
    titles_commits: bool = False
    """See `Switches.titles_commits`. False in records from before that rule."""
    cancels_if_stopped: bool = False
    """See `Switches.cancels_if_stopped`. False in records from before that rule."""
    stops_any_role: bool = False
    """See `Switches.stops_any_role`. False in records from before that rule."""
    names_sections: bool = False
    """See `Switches.names_sections`. False in records from before that rule."""
    pool: str = ""
    """The pool whose workers run the job's agents and commands; empty: the workers without a pool."""
    queued_at: int = 0
    """If not 0, the job waits for `JobAdmitted`, and this time is its place in its owner's queue."""
    takes_turns: bool = False
    """See `Switches.takes_turns`. False in records from before those rules."""
    pauses_late: bool = False
    """See `Switches.pauses_late`. False in records from before those rules."""
    lands_unread_merges: bool = False
    """See `Switches.lands_unread_merges`. False in records from before that rule."""
    overlaps_preflight: bool = False
    """See `Switches.overlaps_preflight`. False in records from before that rule."""
    carries_with_needs: bool = False
    """See `Switches.carries_with_needs`. False in records from before that rule."""
    shares_plans: bool = False
    """See `Switches.shares_plans`. False in records from before that rule."""
    judges_outcomes: bool = False
    """See `Switches.judges_outcomes`. False in records from before that rule."""
    shares_messages: bool = False
    """See `Switches.shares_messages`. False in records from before that rule."""
    continues_plans: bool = False
    """See `Switches.continues_plans`. False in records from before that rule."""
    free_roles: tuple[str, ...] = ()
    """See `Switches.free_roles`. Empty in records from before that rule."""
    waits_for_checks: bool = False
    """See `Switches.waits_for_checks`. False in records from before that rule."""
    returns_resolutions: bool = False
    """See `Switches.returns_resolutions`. False in records from before that rule."""
    words_last_check: bool = False
    """See `Switches.words_last_check`. False in records from before that rule."""


class CancelRequested(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CancelRequested"):
    """Somebody asks for the job to end now."""

    requested_by: str
    reason: str = ""
    drops_target: bool = False
    """If the job is in a group, it publishes nothing, and the group leaves its target out."""


class VoteCast(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.VoteCast"):
    """A person decides a split vote."""

    task_id: str
    """The arbiter's task, which is about one version of one change."""
    approved: bool
    person: str
    comment: str = ""


class DispatchedRound(_Fact, frozen=True, kw_only=True):
    """A round of a task."""

    task_id: str
    round: int


class TaskDispatched(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TaskDispatched"):
    """Sets the deadline of a task's round or, if `task_id` is empty, of the job."""

    task_id: str
    round: int
    deadline: int
    """Milliseconds since the epoch, by the orchestrator's clock."""
    also: tuple[DispatchedRound, ...] = ()
    """Further rounds of tasks, with the same deadline."""


class DeadlinePassed(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.DeadlinePassed"):
    """The deadline of a task's round has passed or, if `task_id` is empty, that of the job."""

    task_id: str = ""
    round: int = 0
    """The task's round. Without a task: the number of the try to close the job, or 0 for the whole job."""


class RoundAnswered(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RoundAnswered"):
    """The answer of `proposals` to a round. Nothing else ends a round."""

    task_id: str
    round: int
    answer: Answer
    result: Result | None = None
    """The task's result. None if the round was voided, or if this fact repeats an earlier answer; `changed`
    is then empty, too."""
    proposal: int = -1
    """Offset on `proposals` of the task's proposal, or of its merged form if that has landed; -1: none."""
    changed: tuple[str, ...] = ()
    """Files that the change has changed."""
    merged_by: Strategy | None = None
    """The strategy that resolved a conflict of the proposal."""
    agent_id: str = ""
    summary: str = ""
    usage: Usage | None = None
    seconds: float = 0.0
    rules: tuple[str, ...] = ()
    """The rules that a structural merge has used."""
    failed_turns: int = 0
    """See `Void.failed_turns`. Other rounds have the number in their result."""


class MergeBegun(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.MergeBegun"):
    """A proposal edits files that have changed since its snapshot: a worker merges it."""

    task_id: str
    round: int
    proposal: int
    """Offset of the proposal on `proposals`."""
    after: int
    """The change that the merge's snapshot must include."""
    merge: MergeTry
    files: tuple[str, ...]
    tried: tuple[Tried, ...] = ()
    failed_turns: int = 0
    """See `Worked.failed_turns`. The round's answer may lack the result."""
    is_deferred: bool = False
    """Another task has reserved `files`. The job dispatches the merge once they are free."""
    delivered: int = 0
    """See `Worked.delivered`."""
    agent_ended_at: int = 0
    """See `Worked.agent_ended_at`."""


class Queued(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Queued"):
    """A proposal has joined the queue of its workspace's gate. Its round stays open."""

    task_id: str
    round: int
    proposal: int
    """Offset of the queued record on `proposals`."""
    merges: int = 0
    """The number of the round's latest try to merge. It orders this fact among those of merges."""
    failed_turns: int = 0
    """See `Worked.failed_turns`. The round's answer may lack the result."""
    delivered: int | None = None
    """See `Worked.delivered`. If it is unknown, as in old logs, no message takes the proposal back."""
    agent_ended_at: int = 0
    """See `Worked.agent_ended_at`."""


class ClaimAnswered(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ClaimAnswered"):
    """A round holds the claim on its files, or still has to wait for it."""

    task_id: str
    round: int
    workspace: str
    change: int
    """The workspace's latest change, which the round must see."""
    is_granted: bool = True
    stacked_on: tuple[int, ...] = ()
    """See `EditWork.stacked_on`."""


class CloseAnswered(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CloseAnswered"):
    """The workspace's answer to `Close`: the job is closed, or reviewed or tested files have changed."""

    number: int
    """The number of the try to close the job."""
    answer: Answer


class TaskDelayed(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TaskDelayed"):
    """A worker will retry a round later, because a service is unavailable. Written once for each cause."""

    task_id: str
    round: int
    merge: int = 0
    """Number of the try to merge that is delayed; 0: the task itself."""
    agent_id: str
    reason: str
    is_preparing: bool = False
    """The round waits for `prepare`, and not for a service. `reason` explains why `prepare` runs."""
    started_at: int = 0
    """With `is_preparing`: the run's start time, which distinguishes runs with the same reason."""
    is_gate: bool = False
    """With `is_preparing`: the gate runs `prepare` while the task's change is queued."""


class CallBegun(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CallBegun"):
    """A model is about to be called for a job with a budget. Written before the request is sent, and again
    with a higher estimate while it runs."""

    call_id: str
    task_id: str
    round: int
    worst: Amounts
    """The most that all attempts of the call can cost."""
    estimate: Amounts | None = None
    """The cost that is booked if the worker dies before the call's next fact; None: the worst case."""
    owner: str = ""
    day: int = 0
    """The UTC day whose ceilings have admitted the call, counted from the epoch; 0: the fact's day."""


class CallEnded(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CallEnded"):
    """A model call has ended. Without this fact, the call counts at its last estimate."""

    call_id: str
    spent: Amounts
    """The cost of the call. An attempt with an unknown outcome is estimated."""
    assumed: tuple[Assumed, ...] = ()
    """The parts of the cost that are estimates."""
    model: str = ""
    """The model that an agent with a subscription has called. It may choose another one than with a key."""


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
    """The numbers of the job's changes in the workspace."""
    conflicts: int = 0
    resolved: tuple[Strategy, ...] = ()
    """The strategy of each conflict that was resolved."""


class WorkKind(StrEnum):
    """The kind of work of a restored task."""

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
    """The progress of a restored task or of its unit."""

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
    """The id of the task's unit; empty for the job's own tasks."""
    unit_progress: WorkProgress = WorkProgress.DONE


class MessageSent(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.MessageSent"):
    """A user sends a message to the agent of a task."""

    task_id: str
    text: str
    by: str
    question: int = 0
    """If set, the message counts only as the answer to the question with this number."""
    attachments: tuple[Attachment, ...] = ()
    comments: tuple[ReviewComment, ...] = ()
    """If the message is a review, the comments that its text asks the agent to answer."""
    interrupts: bool = False
    """See `UserMessage.interrupts`."""


class StopRequested(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.StopRequested"):
    """A user stops one task. Its job goes on."""

    task_id: str
    by: str
    reason: str = ""


class ResumeRequested(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ResumeRequested"):
    """A user continues a stopped or failed task of a running job."""

    task_id: str
    by: str


class AgentChosen(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.AgentChosen"):
    """A user gives a task another agent, model or effort."""

    task_id: str
    by: str
    choice: AgentChoice


class RuleAdded(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RuleAdded"):
    """A user gives a rule to all agents of the job, the running and the later ones."""

    text: str
    by: str
    attachments: tuple[Attachment, ...] = ()


class PilotApproved(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.PilotApproved"):
    """A person lets a campaign go on after its pilot, or accepts a plan. See `ProceedCommand`."""

    by: str
    question: int = 0
    goal: str = ""
    tasks: tuple[TaskSpec, ...] = ()
    contract: str | None = None


class GoalAdded(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.GoalAdded"):
    """A user gives a running job one more goal."""

    text: str
    by: str
    attachments: tuple[Attachment, ...] = ()


CommandAction = (
    MessageSent
    | VoteCast
    | StopRequested
    | ResumeRequested
    | RuleAdded
    | PilotApproved
    | GoalAdded
    | CancelRequested
    | AgentChosen
)


class CommandSubmitted(
    _Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CommandSubmitted"
):
    """A user's command was read from `submissions`."""

    submission: Submission
    action: CommandAction
    digest: str = ""
    """A hash of the action, which distinguishes a repetition from another command under the same key."""
    queued_at: int = 0
    """The `JobSubmitted.queued_at` of the follow-up, if the command starts one."""


class Heartbeat(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Heartbeat"):
    """The orchestrator runs, and has had nothing else to write about the job for a while."""

    at: int
    """Milliseconds since the epoch, by the orchestrator's clock."""


class FleetPaused(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.FleetPaused"):
    """The fleet could not run for a while. That time counts against no deadline."""

    since: int
    """Milliseconds since the epoch, by the orchestrator's clock, as is `until`."""
    until: int


class WorkPaused(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.WorkPaused"):
    """A worker waits for a usage limit, a ceiling or disk space. That time counts against no deadline."""

    reason: str
    seconds: int
    """The length of the pause from now on. If the wait lasts longer, the worker reports it again."""


class TaskDropped(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TaskDropped"):
    """A user gives up a stopped or failed task, also after its job has ended."""

    task_id: str
    """The job's own id stands for the goals that never got a task."""
    round: int
    by: str


class TasksWaiting(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TasksWaiting"):
    """A worker reports that tasks of the job wait for one of its slots, and that it is making progress."""

    role: str
    waited_ms: int = 0
    """Their wait since the last report while the worker ran only other jobs, summed over the tasks."""


class CheckRunning(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CheckRunning"):
    """A runner reports that a check for the job is still running, at the gate or elsewhere."""


class JobAdmitted(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.JobAdmitted"):
    """A waiting job may begin: its group has room for it or, if the job is queued, its owner has."""

    usd: float = 0.0
    """The group's budget at this time."""
    rules: tuple[str, ...] = ()
    version: int | None = None
    """The `WantedVersion.number` of its target at this time; None in old logs."""
    spec: JobSpec | None = None
    """The job with the options that are wanted by now; None: as it was submitted."""


class GroupChanged(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.GroupChanged"):
    """A change of the job's group. Only logs from before 0.8.0 have it: see `GroupRecorded`."""

    group: GroupSpec
    at: int
    """A time just after the `stated_at` of the replaced limits, so that no client's clock matters."""
    unusable: dict[str, str] | None = None
    """The targets that have got no job, with the reasons; None: unchanged. `at` does not apply to them."""
    pull_request: PullRequestLink | None = None
    """The pull request that `convoy publish` has opened. Only old logs have it: see `PullLinked`."""
    command: StatedCommand | None = None
    told: tuple[str, ...] = ()
    """Further rules, which finished work has to follow, too. `at` does not apply to them."""
    history: GroupHistory | None = None
    """The new totals of the finished tickets. The fleet writes them."""
    wakes_group: bool = False
    """The fleet has to look at the group, since the new limits may let stopped work continue."""


class GroupRecorded(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.GroupRecorded"):
    """A part of a group's record, or all of it. The Kafka key is the `group_key` instead of a job's id."""

    record: GroupRecord


class GroupEmptied(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.GroupEmptied"):
    """The last job of a group was erased. The Kafka key is the `group_key` instead of a job's id."""


class TargetChanged(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TargetChanged"):
    """A user's request for the target of a group's job, or the fleet's note on that target.

    A field that has its default value changes nothing.
    """

    request: TargetRequest = TargetRequest.NONE
    wanted: WantedVersion = WantedVersion()
    wanted_spec: JobSpec | None = None
    """The job with which the target would begin now."""
    is_applied: bool = False
    """The user's branch has all the work of the job's workspace."""
    problem: str = ""
    """The reason why the fleet can't plan the target's next job. It tries again after the next wish."""
    settled: str = ""
    """The revision of the job for which the fleet has found nothing to do in its group."""
    progress: IssueProgress = IssueProgress()
    shown_state: str = ""
    """The state in which a ticket has finished, once its issue shows that."""
    finished: FinishMark | None = None
    merge_switch: CiSpec | None = None
    """Turns `--merge` on or off. The other settings apply only to a job without `--ci`."""


class RefMoved(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RefMoved"):
    """The worker of an agent has found a new commit on the job's ref."""

    commit: str


class RoleUnavailable(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RoleUnavailable"):
    """A fleet on demand can't start a worker for a role, so the job must not wait for one."""

    role: str
    reason: str


class CostsForgotten(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CostsForgotten"):
    """`convoy forget` has erased jobs that share this job's ceiling. Their costs still count against it."""

    usd_by_job: dict[str, float]


class RefusalCause(StrEnum):
    """Why `convoy apply` has refused a result."""

    OUTDATED = "outdated"
    """It does not fit the user's branch, and an update can repair that."""
    BROKEN = "broken"
    """It does not fit the user's branch, and no update would notice that."""
    SEPARATE = "separate"
    """Its separate jobs can't be applied together."""
    NO_VERDICT = "no_verdict"
    """A check can't run, or the branch's own failure hides what the result would break."""


class ApplyRefused(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ApplyRefused"):
    """`convoy apply` has refused the result whose latest job this is."""

    head: str
    """The commit that the user's branch was on."""
    workspace: str
    change: int
    """The last change that the workspace had."""
    cause: RefusalCause
    reason: str


class TurnBegun(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TurnBegun"):
    """A worker starts the program of a coding agent."""

    task_id: str
    round: int
    turn_id: str
    cause: TurnCause | None = None
    """None for the worker's first turn in this round, whose cause only the job knows."""


class NoteShared(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.NoteShared"):
    """The agent of a plan's step has written a note to the agents of the other steps."""

    task_id: str
    text: str


class ModelCalled(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ModelCalled"):
    """A coding agent makes the first model call of a round."""

    task_id: str
    chosen: AgentChoice
    model: str
    """The model in the request. The agent has resolved any alias or default."""
    effort: str
    """The effort in the request; empty if it has none."""


class CacheExpired(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CacheExpired"):
    """A model call has cost extra, because the vendor's cache of the conversation expired during a wait."""

    task_id: str
    expiry_id: str
    nano_usd: int
    """The billionths of a dollar that a warm cache would have saved. `CallEnded` includes them."""
    is_of_earlier_turn: bool
    """The wait was between two turns. Otherwise the worker has held a request back."""


class PullLinked(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.PullLinked"):
    """`convoy publish` has opened the job's pull request, or pushed to it, after the job's end."""

    link: PullRequestLink


class UpkeepAsked(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.UpkeepAsked"):
    """A user asks the fleet to look after the job's pull request."""

    upkeep: Upkeep


class UpkeepEnded(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.UpkeepEnded"):
    """A user ends the fleet's work on a pull request, by the ids of the requests for that upkeep.

    The requests may have been made on any job of the pull request.
    """

    upkeeps: tuple[str, ...]


class PullReported(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.PullReported"):
    """A git worker has seen a change of the job's pull request."""

    report: PullReport
    workspace: str = ""
    """The workspace of the pull request. After a merge, a running job may have moved on to another one."""


class RetestAsked(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RetestAsked"):
    """A git worker asks for the local check of the job's pull request, with a new head or a new base.

    If the retest has no verdict yet, the job dispatches it to a runner.
    """

    retest: Retest
    checks: tuple[DirectoryCheck, ...] = ()
    priority: int = 0


class RetestEnded(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RetestEnded"):
    """A runner has checked the trial merge of the job's pull request."""

    retest: Retest


class MergeAsked(_Fact, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.MergeAsked"):
    """`convoy pr merge` puts the job's pull request into the merge queue, keeps it there, or takes it out."""

    wish: MergeWish


RetestFact = RetestAsked | RetestEnded
PullFact = PullLinked | UpkeepAsked | UpkeepEnded | PullReported
GroupFact = GroupRecorded | GroupEmptied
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
    | Queued
    | CommandSubmitted
    | Heartbeat
    | FleetPaused
    | WorkPaused
    | TaskDropped
    | TasksWaiting
    | JobAdmitted
    | GroupChanged
    | RefMoved
    | CostsForgotten
    | PullFact
    | TargetChanged
    | RoleUnavailable
    | ApplyRefused
    | RetestFact
    | MergeAsked
    | TurnBegun
    | ClaimAnswered
    | GroupFact
    | CacheExpired
    | ModelCalled
    | NoteShared
    | CheckRunning
)


class JobFact(_Fact, frozen=True, kw_only=True):
    """An immutable fact about one job."""

    fact_id: str
    job_id: str
    timestamp: int
    """Milliseconds since the epoch. Information only."""
    source: str
    """The role and instance of the process that wrote the fact."""
    payload: FactPayload
