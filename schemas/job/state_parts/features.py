"""The parts of a job's state and of a task's state: one struct for each feature.

Each part names the module with its rules, which can't define it because they import the whole state.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Self

import msgspec

from codeconvoy.schemas.answers import Answer, Refusal
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job_facts import MergeBegun, ModelCalled, Submission
from codeconvoy.schemas.job_spec import CiSpec, GroupSpec, JobSpec
from codeconvoy.schemas.old_logs.group_copies import GroupCopies
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.parts.group_records import FinishMark, StartCause, TargetRequest, WantedVersion
from codeconvoy.schemas.parts.messages import AgentQuestion, UserMessage
from codeconvoy.schemas.parts.paid_turns import TurnCause, TurnReason
from codeconvoy.schemas.parts.pull_records import PullReport, Retest, Upkeep
from codeconvoy.schemas.parts.queue_records import MergeWish
from codeconvoy.schemas.parts.ticket_records import IssueProgress
from codeconvoy.schemas.parts.votes import Approval, Ballot, HeldProposal
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.schemas.tasks import JoinWork

NEVER = 2**63 - 1
"""A time later than any deadline."""


class Part(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Base of the parts. A feature that is not in use takes almost no room in a stored state."""

    def updated(self, **fields: Any) -> Self:
        return msgspec.structs.replace(self, **fields)


# Parts of a job -----------------------------------------------------------------------------------


class Switches(Part, frozen=True, kw_only=True):
    """The newer rules that a job's submission has switched on. Old logs fold without them."""

    has_preflight: bool = False
    """`prepare` and the check are tried before anything lands."""
    remembers_votes: bool = False
    """Reviewers get earlier votes, a person's rejection holds, and an approval can survive a rework."""
    has_pauses: bool = False
    """The job gets heartbeats, and pauses move its deadlines."""
    has_fresh_check: bool = False
    """The job succeeds only after `prepare` and the check have passed from scratch."""
    paces_goals: bool = False
    """Only as many goals work at once as the budget is likely to pay for."""
    allows_rise: bool = False
    """A campaign's progress is judged by its `Trend`, and not by the count before."""
    guides_campaign: bool = False
    """A campaign's agents see its pilot and can't accept problems, and one that gives up is replaced."""
    follows_ref: bool = False
    """Kept changes are carried onto the tip of the ref, before the job's own work and after it."""
    watches_ref: bool = False
    """New commits of the ref are also taken in while agents work."""
    titles_commits: bool = False
    """The title of the job's pull request is the default message of its commits."""
    cancels_if_stopped: bool = False
    """The job ends as cancelled, and not as failed, if users have stopped all of its work."""
    stops_any_role: bool = False
    """Every task of a role that can't run is stopped, also a review or an escalated task."""
    names_sections: bool = False
    """Agents are asked for a section of their last message, and not for the marker `REASON:`."""
    takes_turns: bool = False
    """Reworks claim their files and cost no round, and landings extend the default deadline."""
    pauses_late: bool = False
    """Only a shortfall of money pauses goals, and their workers do that between two model calls."""
    lands_unread_merges: bool = False
    """If the budget ends, a finished goal that only has to read a merge still gets its round, and lands."""
    overlaps_preflight: bool = False
    """The agents of goals work while the preflight runs, and propose only after its verdict."""
    carries_with_needs: bool = False
    """If a goal that has landed warm can't be repaired, the goals that need it are not carried either."""
    shares_plans: bool = False
    """A plan waits for a user who watches. Its steps get the whole plan, and the reports of their needs."""
    judges_outcomes: bool = False
    """An incomplete goal makes the job partial, and a goal that a user has given up does not."""
    shares_messages: bool = False
    """A user's message to one step of a plan reaches the other open steps."""
    continues_plans: bool = False
    """A coding agent that has planned the job gets further turns, until the request is met."""
    free_roles: tuple[str, ...] = ()
    """The coding agents that call no model. Their goals reserve no money."""
    waits_for_checks: bool = False
    """A check that makes progress may outlast the default time limits. The rules are in `long_checks`."""
    returns_resolutions: bool = False
    """A person's resolution that fails the check returns to that person, and not to the agent."""
    words_last_check: bool = False
    """The reason of a task that fails at the gate mentions no landed work, since there may be none."""


class SubmissionState(Part, frozen=True, kw_only=True):
    """The submissions of a job, and their answer. The rules are in `submission_replies`."""

    first: Submission = Submission()
    """The submission that created the job."""
    unanswered: tuple[Submission, ...] = ()
    refusal: Refusal | None = None
    """The reason why the job could not begin."""


class GoalCosts(Part, frozen=True, kw_only=True):
    """What the goals of a job have cost, in billionths of a dollar. The rules are in `pacing`."""

    open: Mapping[str, int] = {}
    """The cost of each goal that has started and not ended, by the id of its unit."""
    ended: int = 0
    ended_nano_usd: int = 0
    """The total cost of the goals that have ended."""


class AgentSlots(Part, frozen=True, kw_only=True):
    """The use of agents by a job that limits their number. The rules are in `parallel`."""

    working: tuple[str, ...] = ()
    """The ids of the tasks that occupy an agent."""
    queue: tuple[str, ...] = ()
    """The ids of the tasks that wait for an agent, in order."""
    costs: GoalCosts = GoalCosts()
    lacks_money: bool = False
    """The goals in the queue wait for money, not for an agent."""
    pausing: tuple[str, ...] = ()
    """The ids of the tasks whose open rounds were asked to pause. A void answer confirms that."""
    unpaid_rounds: Mapping[str, int] = {}
    """The rounds that have to pause before their next model call, by task. Their workers read this."""


class JobClaims(Part, frozen=True, kw_only=True):
    """The tasks of a job that claim files. The rules are in `claiming`."""

    tasks: tuple[str, ...] = ()
    """The ids of the open tasks that have claimed files, the oldest first."""
    asked_at: int = 0
    rework_ms: tuple[int, ...] = ()
    """The durations of the latest reworks."""


class GateUse(Part, frozen=True, kw_only=True):
    """A job's use of its workspace's gate. The rules are in `gate`."""

    is_wanted: bool = False
    """The job's proposals go through the gate, if the workspace has one."""
    publishing: str = ""
    """The id of the latest task that publishes while the job runs."""
    is_publish_due: bool = False
    """A change has landed through the gate since that task was dispatched."""
    has_landed_warm: bool = False
    """A change of the job has landed after a run with caches."""
    checking_since: int = 0
    """When a check first moved the job's deadline after the latest landing, in milliseconds; 0: not yet."""


class TaskSet(Part, frozen=True, kw_only=True):
    """Tasks that land as one change. The rules are in `together`."""

    members: tuple[str, ...] = ()
    """The ids of the tasks that have not landed, including those that have failed."""
    failure: Answer | None = None
    """The gate's answer to the latest joint change, until members are sent back for it."""
    setbacks: int = 0
    """The number of joint changes that a conflict or an error has kept from being checked."""


class Following(Part, frozen=True, kw_only=True):
    """A job's progress in moving its result onto the tip of the user's branch.

    The rules are in `following` and `carrying`.
    """

    pending: tuple[CarriedChange, ...] = ()
    """The changes to carry that have no task yet."""
    unlisted: int = 0
    """The number of further changes, which the import had no room for."""
    wave: tuple[str, ...] = ()
    """The ids of the latest tasks that carry changes, in order; empty if the job has carried none."""
    needs_check: bool = False
    """The kept changes are still to be checked with the ref's new commits."""
    delays_start: bool = False
    """The job's own work waits until the kept changes are carried and checked."""
    imports: int = 0
    """The number of times that the ref was read again."""
    seen_changes: int = 0
    """The number of the job's changes when the ref was last read; -1 if it must be read again."""
    unavailable_roles: dict[str, str] = {}
    """The roles of earlier goals that get no worker, each with the reason."""


class InboxState(Part, frozen=True, kw_only=True):
    """The messages and questions that a job has yet to deal with. The rules are in `conversations`."""

    addressed: tuple[str, ...] = ()
    """The ids of the tasks that may need another round for a message."""
    has_questions: bool = False
    """If false, no task waits for an answer."""
    rules: tuple[UserMessage, ...] = ()
    """The rules that users have given to all agents of this job. See `user_rules`."""


class Membership(Part, frozen=True, kw_only=True):
    """A job's state as a member of a group, or in its owner's queue. The rules are in `membership`."""

    group: GroupSpec | None = None
    stated_at: int = 0
    """The time when the job's submission has set these limits; 0 if they are only a copy of the group's."""
    is_waiting: bool = False
    chooses_workspace: bool = False
    """The flag of the job's submission, kept for its import."""
    usd: float = 0.0
    """The group's budget when the job was admitted."""
    is_approved: bool = False
    """A producer has approved the group's pilot with the command `proceed` for this job."""
    old_copies: GroupCopies = GroupCopies()
    pull_request: PullRequestLink | None = None
    """The pull request that was opened after the job's end."""
    cause: StartCause | None = None
    version: int = 0
    """The `WantedVersion.number` whose options the job has."""
    planned_version: int = 0
    """The `WantedVersion.number` with which the group has planned the job."""
    request: TargetRequest = TargetRequest.NONE
    wanted: WantedVersion = WantedVersion()
    wanted_spec: JobSpec | None = None
    is_applied: bool = False
    problem: str = ""
    changes: int = 0
    """Counts the facts after which the fleet has to look at the group. Old logs have none."""
    settled: str = ""
    has_new_check: bool = False
    """Finished work has to pass a changed check, even if its base does not."""
    progress: IssueProgress = IssueProgress()
    shown_state: str = ""
    finished: FinishMark | None = None
    queued_at: int = 0
    """See `JobSubmitted.queued_at`."""

    @property
    def only_counts(self) -> bool:
        return self.cause is StartCause.COUNT


class PullNotes(Part, frozen=True, kw_only=True):
    """What one job's log holds about its pull request, such as the last report. See `pull_notes`."""

    link: PullRequestLink | None = None
    """The link after the latest `convoy publish`."""
    linked_at: int = 0
    upkeeps: tuple[Upkeep, ...] = ()
    ended_upkeeps: tuple[str, ...] = ()
    report: PullReport | None = None
    is_over: bool = False
    """The pull request has ended, and nothing was asked for since."""
    retest: Retest | None = None
    merge_wish: MergeWish | None = None
    merge_switch: CiSpec | None = None
    """The latest `TargetChanged.merge_switch`."""


class WorkPause(Part, frozen=True, kw_only=True):
    """A pause that a worker has reported."""

    reason: str = ""
    until: int = 0
    """The time when the pause ends unless it is reported again, by the worker's clock."""


class PauseState(Part, frozen=True, kw_only=True):
    """The time in which a job could not run. The rules are in `pauses`."""

    seen_at: int = 0
    """The time when the orchestrator last wrote about the job's deadlines, by its clock."""
    until: int = 0
    """The end of the latest pause that moved the deadlines, by the same clock."""
    total_ms: int = 0
    """The time by which pauses have moved the deadlines."""
    reported: WorkPause = WorkPause()
    """The latest pause of a worker. No rule of the fold reads it."""


class Closing(Part, frozen=True, kw_only=True):
    """The attempts to close a job. The rules are in `ending`."""

    attempts: int = 0
    deadline: int = NEVER
    """The time when the latest attempt is repeated. `NEVER`: no attempt waits for its answer."""
    is_done: bool = False
    """Nothing of the job lands any more."""
    remarks: tuple[str, ...] | None = None
    """The parts of the job's reason that follow the summary of its goals. None if it has no summary."""
    ceiling: str = ""
    """The operator's setting at whose limit the job ends, if any."""
    group_usd: float = 0.0
    """The amount of the group's budget, if the job ends at that. Old logs have 0."""


# Parts of a task ----------------------------------------------------------------------------------


class Dependencies(Part, frozen=True, kw_only=True):
    """A task's place in the order of its job. The rules are in `needs`."""

    needs: tuple[str, ...] = ()
    """The ids of the tasks that must be done first."""
    dependants: tuple[str, ...] = ()
    """The ids of the tasks that need this one."""
    is_blocked: bool = False
    """The task's needs have not been met, so it was never dispatched."""


class SetMember(Part, frozen=True, kw_only=True):
    """A task's state as a member of a set of tasks that land as one change. The rules are in `together`."""

    part: int | None = None
    """The offset of the task's latest part on `proposals`."""
    work: JoinWork | None = None
    """Set while the task carries the joint change."""
    task_ids: tuple[str, ...] = ()
    """The members whose parts are in `work`."""
    landed_in: str = ""
    """The id of the carrier's goal, if the part has landed in the change of that other goal."""


class WaitState(Part, frozen=True, kw_only=True):
    """What has happened while a task waits for a worker, a merge or the gate.

    These events can extend the task's deadline. The rules are in `deadlines`.
    """

    answered_before: int = 0
    """The role's count in `JobState.answered` when the deadline was set. If it grows, the queue moves."""
    reminders: int = 0
    """The number of deadlines that have passed during the wait for a merge or for the gate."""
    is_delayed: bool = False
    """A worker has begun the merge, and can't finish it now."""
    gate_delay: str = ""
    """Why the gate has put off the queued proposal; empty if it has not. No rule of the fold reads it."""

    def reminded(self) -> Self:
        """Return a copy that counts one more deadline which has passed during the wait."""
        return self.updated(reminders=self.reminders + 1)


class ChangeTimes(Part, frozen=True, kw_only=True):
    """The waits of a task's changes in a workspace with a gate. The rules are in `change_times`."""

    began_at: int = 0
    """When the author finished the change that is on its way; 0 if none is."""
    was_held: bool = False
    """That change has waited for its reviewers or its set, which is not the gate's delay."""
    queued_since: int = 0
    """When that change began to wait for the gate; 0 until it is queued. The time stays during a merge."""
    waits_ms: tuple[int, ...] = ()
    """The time from `began_at` to the landing, for each change that the task has landed."""


class ConflictState(Part, frozen=True, kw_only=True):
    """The resolution of a task's conflict. The rules are in `rounds`."""

    merge: MergeBegun | None = None
    """The latest merge of this round's proposal."""
    proposed_at: int = 0
    """The time when the first merge of that proposal began. No rule of the fold reads it."""
    strategy: Strategy | None = None
    """The strategy by which this round resolves a conflict of the previous round."""
    after_rework: tuple[Strategy, ...] = ()
    """The strategies that are left if the author can't resolve that conflict."""
    failed_resolution: int | None = None
    """The offset of the task's latest proposal, if that is a person's and has failed the check."""

    def cleared(self) -> Self:
        return self.updated(merge=None, strategy=None)


class PaidTurns(Part, frozen=True, kw_only=True):
    """The number of turns of a task's agent by reason, and the cause of its next turn. See `turn_counts`."""

    next_cause: TurnCause = TurnCause(TurnReason.FIRST)
    latest: str = ""
    """The id of the latest turn, whose fact may come twice."""
    reason: TurnReason | None = None
    """The reason for the latest turn; None if no coding agent has worked on the task."""
    latest_expiry: str = ""
    """The id of the latest expired cache, whose fact may come twice."""
    counts: Mapping[str, int] = {}
    """The number of turns, by `TurnReason`."""
    conflicts: tuple[str, ...] = ()
    """The first files whose conflicts have cost a turn."""


class TaskCost(Part, frozen=True, kw_only=True):
    """What a task has cost, and what is needed to count nothing twice. The rules are in `cost`."""

    usd: float = 0.0
    unreported_usd: float = 0.0
    """The part that is in the ledger, and that no round has reported yet."""
    reported_usd: float = 0.0
    """The cost that the latest proposal has reported."""

    def after_call(self, usd: float) -> Self:
        return self.updated(usd=self.usd + usd, unreported_usd=self.unreported_usd + usd)


class ClaimStatus(StrEnum):
    """The status of a task's claim."""

    RELEASED = "released"
    """The task holds no claim, and waits for none."""
    WAITING = "waiting"
    HOLDING = "holding"


class ClaimState(Part, frozen=True, kw_only=True):
    """A task's claim on the files in which others were quicker. The rules are in `claiming`."""

    paths: tuple[str, ...] = ()
    tests: tuple[str, ...] = ()
    """See `FilesClaimed.tests`."""
    overtaken: int = 0
    """The number of times that the task was sent back for these paths."""
    status: ClaimStatus = ClaimStatus.RELEASED
    round: int = 0
    """The latest round that has claimed them."""
    stage: str = ""
    """The `TaskStatus` that the holder has had from the time `since`."""
    since: int = 0
    began_at: int | None = None
    """The start of the running rework."""
    rework_ms: int = 0
    """The duration of the previous rework."""
    was_stacked: bool = False
    """A rework has begun on queued proposals. No further one does, so a task loses one turn at most."""


class Acceptance(Part, frozen=True, kw_only=True):
    """The progress of a held proposal. The rules are in `before_landing`."""

    held: HeldProposal
    round: int
    """The round in which the author made the edits."""
    tasks: tuple[str, ...] = ()
    """The tasks of the present stage: the tester, the run of its tests, or the reviewers and the arbiter."""
    approval: Approval | None = None
    is_reworked: bool = False
    """The approval is for the version before a conflict, and holds only if `held` has the same lines."""


class Discussion(Part, frozen=True, kw_only=True):
    """The earlier reviews of a task's change. The rules are in `earlier_votes`."""

    votes: tuple[Ballot, ...] = ()
    """The votes on earlier versions of the change, oldest first."""
    reply: str = ""
    """The agent's final message after the latest feedback."""
    approval: Approval | None = None
    """The approval of the latest held proposal, until that has landed."""


class ConversationState(Part, frozen=True, kw_only=True):
    """The exchange between a task's agent and the user. The rules are in `conversations`."""

    question: AgentQuestion | None = None
    """The agent's question, while it has no answer."""
    delivered: int = 0
    """The number of the last message that the agent has read."""


class TaskControl(Part, frozen=True, kw_only=True):
    """Whether a task was stopped, dropped or given to another role, and why.

    The rules are in `stopping` and `escalation`.
    """

    stop_reason: str = ""
    """Set from the request to stop the task until it is continued, unless it lands first."""
    nano_usd: int = 0
    """The cost of the task's calls since it was last continued, if the job limits the cost of a task."""
    escalated_from: str = ""
    """The role that has failed at the task."""
    dropped_round: int | None = None
    """The round after which a user has given the task up."""
    is_stop_requested: bool = False
    """The latest stop came from a user. Set only with `Switches.cancels_if_stopped`."""
    called: ModelCalled | None = None
    """What the task's agent has really called in its latest round."""
    is_withdrawn: bool = False
    """The task is a step that its planner no longer needs. It also counts as dropped."""


class ExtraRounds(Part, frozen=True, kw_only=True):
    """The rounds of a task that don't count against `max_rounds`. The rule is `Step.last_round`."""

    free: int = 0
    """Rounds that were granted, such as for a question or for the release of an accepted proposal."""
    overtaken: int = 0
    """Reviews and test runs whose file changed in the meantime; in old logs, reworks too."""
