"""The state of a job, its tasks and its units.

A job has one unit for each file or goal, and one for each test that is written side by side with edits. A
unit goes through stages, and each stage is one or several tasks. `TRANSITIONS` is the life cycle of a task.
The fields of optional features are grouped in `state_parts`.

Tasks and units are numbered and stored one by one, so that a fact costs the same in a job of any size.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state_parts import features
from codeconvoy.schemas.job.state_parts.campaign_progress import Campaign
from codeconvoy.schemas.job.state_parts.delay_causes import Trouble
from codeconvoy.schemas.job.state_parts.planning import Planning
from codeconvoy.schemas.job_facts import ApplyRefused, JobStatus, MergeBegun, Queued
from codeconvoy.schemas.job_purpose import JobPurpose
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.messages import AgentQuestion, UserMessage, new_rule
from codeconvoy.schemas.parts.paid_turns import TurnCosts
from codeconvoy.schemas.parts.project_setup import ProjectSetup
from codeconvoy.schemas.parts.reasons import CodedReason, Reason
from codeconvoy.schemas.parts.step_notes import StepNotes
from codeconvoy.schemas.parts.votes import PERSON
from codeconvoy.schemas.persistent_map import PersistentHeap, PersistentMap
from codeconvoy.schemas.proposals import MAX_CONTESTED, Terms
from codeconvoy.schemas.results import Imported, Overlap, Planned, Published, Result
from codeconvoy.schemas.tasks import EarlierProposal, Task

GIT_ROLE = "git"
RUNNER_ROLE = "runner"
MERGE_ROLE = "merge"
SERVICE_ROLES = (GIT_ROLE, MERGE_ROLE, RUNNER_ROLE)
"""Roles that need no agent: git in and out, merging, running tests."""
NO_ORDINAL = -1


class TaskStatus(StrEnum):
    """The status of a task."""

    DISPATCHED = "dispatched"
    """The task is on its role's queue, or a worker runs it."""
    WAITING = "waiting"
    """The task is not dispatched yet: it needs other tasks, a claim on some files, or a free agent."""
    MERGING = "merging"
    """A worker merges the task's proposal, because its files have changed since its snapshot."""
    QUEUED = "queued"
    """The task's proposal waits for the gate's check."""
    HELD = "held"
    """The task's proposal waits for the tester, the reviewers or the arbiter, or for the rest of its set."""
    LAST_CALL = "last_call"
    """The deadline has passed. A result that is stored already is still taken."""
    HUMAN = "human"
    """The round waits for a person."""
    ASKING = "asking"
    """The task's agent has asked a question, and has ended until there is an answer."""
    VOIDED = "voided"
    """The round was given up, and `proposals` has not confirmed that yet."""
    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"
    SKIPPED = "skipped"
    """The task was never dispatched, because a task that it needs has failed."""

    @property
    def is_open(self) -> bool:
        """Whether a task with this status has not ended yet."""
        return self not in _OVER

    @property
    def is_unfinished(self) -> bool:
        """Whether the task has ended without being done."""
        return self in _OVER and self is not TaskStatus.DONE


class TaskEvent(StrEnum):
    """An event that changes the status of a task. The value labels its arrows in the manual."""

    BLOCKED = "unmet needs, or no free agent"
    STARTED = "ready"
    SKIPPED = "a need has failed"
    MERGE_BEGUN = "merge begun"
    QUEUED = "proposal queued"
    LATE = "deadline passed"
    GIVEN_UP = "job gives up, or task is stopped"
    LANDED = "landed"
    HELD = "proposal held"
    ACCEPTED = "accepted"
    NEXT_ROUND = "next round"
    NEEDS_PERSON = "next round, by a person"
    ASKED = "agent asks"
    FAILED = "no round left"
    CANCELLED = "job has given up, or task was stopped"


_OVER = (TaskStatus.DONE, TaskStatus.FAILED, TaskStatus.CANCELLED, TaskStatus.SKIPPED)
_OPEN = tuple(status for status in TaskStatus if status.is_open)
_ANSWERED: Mapping[TaskEvent, TaskStatus] = {
    TaskEvent.LANDED: TaskStatus.DONE,
    TaskEvent.HELD: TaskStatus.HELD,
    TaskEvent.NEXT_ROUND: TaskStatus.DISPATCHED,
    TaskEvent.NEEDS_PERSON: TaskStatus.HUMAN,
    TaskEvent.ASKED: TaskStatus.ASKING,
    TaskEvent.FAILED: TaskStatus.FAILED,
    TaskEvent.CANCELLED: TaskStatus.CANCELLED,
}
"""The transitions that every open task can take when its round ends."""
TRANSITIONS: Mapping[tuple[TaskStatus, TaskEvent], TaskStatus] = {
    (TaskStatus.DISPATCHED, TaskEvent.BLOCKED): TaskStatus.WAITING,
    (TaskStatus.WAITING, TaskEvent.STARTED): TaskStatus.DISPATCHED,
    (TaskStatus.WAITING, TaskEvent.SKIPPED): TaskStatus.SKIPPED,
    (TaskStatus.DISPATCHED, TaskEvent.MERGE_BEGUN): TaskStatus.MERGING,
    (TaskStatus.MERGING, TaskEvent.MERGE_BEGUN): TaskStatus.MERGING,
    (TaskStatus.LAST_CALL, TaskEvent.MERGE_BEGUN): TaskStatus.MERGING,
    (TaskStatus.QUEUED, TaskEvent.MERGE_BEGUN): TaskStatus.MERGING,
    (TaskStatus.DISPATCHED, TaskEvent.QUEUED): TaskStatus.QUEUED,
    (TaskStatus.MERGING, TaskEvent.QUEUED): TaskStatus.QUEUED,
    (TaskStatus.QUEUED, TaskEvent.QUEUED): TaskStatus.QUEUED,
    (TaskStatus.LAST_CALL, TaskEvent.QUEUED): TaskStatus.QUEUED,
    (TaskStatus.HUMAN, TaskEvent.QUEUED): TaskStatus.QUEUED,
    (TaskStatus.QUEUED, TaskEvent.LATE): TaskStatus.QUEUED,
    (TaskStatus.HELD, TaskEvent.ACCEPTED): TaskStatus.MERGING,
    (TaskStatus.DISPATCHED, TaskEvent.LATE): TaskStatus.LAST_CALL,
    (TaskStatus.MERGING, TaskEvent.LATE): TaskStatus.MERGING,
    (TaskStatus.LAST_CALL, TaskEvent.LATE): TaskStatus.VOIDED,
    (TaskStatus.HUMAN, TaskEvent.LATE): TaskStatus.VOIDED,
    (TaskStatus.ASKING, TaskEvent.LATE): TaskStatus.DISPATCHED,
    (TaskStatus.VOIDED, TaskEvent.LATE): TaskStatus.VOIDED,
    **{
        (status, TaskEvent.GIVEN_UP): TaskStatus.VOIDED for status in _OPEN if status is not TaskStatus.VOIDED
    },
    **{(status, event): to for status in _OPEN for event, to in _ANSWERED.items()},
    (TaskStatus.DONE, TaskEvent.NEXT_ROUND): TaskStatus.DISPATCHED,
    (TaskStatus.FAILED, TaskEvent.NEXT_ROUND): TaskStatus.DISPATCHED,
    (TaskStatus.CANCELLED, TaskEvent.NEXT_ROUND): TaskStatus.DISPATCHED,
    (TaskStatus.CANCELLED, TaskEvent.BLOCKED): TaskStatus.WAITING,
    (TaskStatus.SKIPPED, TaskEvent.BLOCKED): TaskStatus.WAITING,
}
"""The next status after each event. Other events are ignored, since facts can come late or twice."""


class Stage(StrEnum):
    """The stage of a unit, or of the review of a held proposal."""

    GENERATE = "generate"
    REVIEW = "review"
    TEST = "test"
    RUN = "run"
    REVERT = "revert"
    DONE = "done"
    FAILED = "failed"

    @property
    def ended(self) -> bool:
        return self is Stage.DONE or self is Stage.FAILED


def preflight_id(job_id: str) -> str:
    return ids.task_id(job_id, "preflight", RUNNER_ROLE, "")


def merge_role(terms: Terms, strategy: Strategy) -> str:
    if strategy is Strategy.SEMANTIC and terms.merger:
        return terms.merger
    return MERGE_ROLE


class _State(msgspec.Struct, frozen=True, kw_only=True):
    """Base of the structs of a job's state: immutable, by keyword only."""


class TaskState(_State, frozen=True, kw_only=True):
    """A task, with its latest round."""

    number: int = -1
    """The position of the task in its job, from 0."""
    task: Task
    name: str = ""
    """The task's `id` in the job file or plan."""
    unit: str
    """The id of the task's unit; empty for the job's own tasks (import, plan, check, publish)."""
    author: str = ""
    """The id of the task whose held proposal this task tests or reviews."""
    turn: int = NO_ORDINAL
    """Its ordinal among its role's tasks without a path, which chooses its partition. No rule reads it."""

    status: TaskStatus = TaskStatus.DISPATCHED
    suspended_by: TaskEvent | None = None
    """The event that has kept the present round from being dispatched: see `Step.suspend`."""
    deadline: int = 0
    """The end of the present wait, in milliseconds since the epoch; below 0 until a fact has set it."""
    queued: Queued | None = None
    """The latest entry of this round's proposal in the gate's queue."""
    troubles: tuple[Trouble, ...] = ()
    """The causes that have delayed the task, the latest last."""
    reason: str = ""
    """The reason why the latest round was given up, or did not land."""
    coded_reason: CodedReason | None = None
    """The code and values of `reason`, if it has any. `Step.move` sets both."""

    result: Result | None = None
    former: EarlierProposal | None = None
    """The task's latest proposal."""
    change: int = 0
    """The number of the latest round's change or, if it made none, of the last change when it landed."""
    changed: tuple[str, ...] = ()
    """All files that the task has changed."""
    overlaps: tuple[Overlap, ...] = ()
    """The overlaps of all its changes with those of other tasks."""
    weakened: tuple[CheckFinding, ...] = ()
    """The ways in which its landed changes have weakened tests or the check."""
    changed_tests: tuple[str, ...] = ()
    """The tests that the task's landed changes have adapted to the code. They are not findings."""
    cost: features.TaskCost = features.TaskCost()
    commands: Mapping[str, str] = {}
    """The digests of the users' commands that the task has taken, by an id of their key."""

    dependencies: features.Dependencies = features.Dependencies()
    wait: features.WaitState = features.WaitState()
    conflict: features.ConflictState = features.ConflictState()
    acceptance: features.Acceptance | None = None
    """Set from the moment that the task's proposal is held until its agent works again."""
    discussion: features.Discussion = features.Discussion()
    conversation: features.ConversationState = features.ConversationState()
    extra_rounds: features.ExtraRounds = features.ExtraRounds()
    control: features.TaskControl = features.TaskControl()
    paid_turns: features.PaidTurns = features.PaidTurns()
    claim: features.ClaimState = features.ClaimState()
    joint: features.SetMember = features.SetMember()
    times: features.ChangeTimes = features.ChangeTimes()

    @property
    def why(self) -> Reason:
        """Why the latest round has not landed: `coded_reason` if there is one, or else `reason`."""
        return self.coded_reason or self.reason

    @property
    def failed_turns(self) -> int:
        """The number of turns in the open round after which the check has sent the agent's edits back.

        It is as reported when the round's proposal was queued, or began to be merged.
        """
        facts = (fact for fact in (self.queued, self.merge) if fact and fact.round == self.task.round)
        return max((fact.failed_turns for fact in facts), default=0)

    @property
    def has_open_script(self) -> bool:
        """Whether the task begins with the job's script, and has landed nothing yet."""
        return bool(self.task.script) and not self.changed and self.status is not TaskStatus.DONE

    @property
    def is_stopped(self) -> bool:
        """Whether a person or the limit of cost has stopped the task. Its round may still be open."""
        return bool(self.control.stop_reason)

    @property
    def is_stopped_by_user(self) -> bool:
        return self.is_stopped and self.control.is_stop_requested

    @property
    def is_incomplete(self) -> bool:
        """Whether the task is done, but its agent's last report declares a part of the goal as missing."""
        if self.status is not TaskStatus.DONE or self.task.terms.quota:  # a finder hands out the rest
            return False
        return self.task.report is not None and self.task.report.is_incomplete

    @property
    def has_work_left(self) -> bool:
        """Whether the task has ended, and a user can continue it or drop it."""
        return self.status.is_unfinished or self.is_incomplete

    @property
    def is_dropped(self) -> bool:
        """Whether a user has given up the unfinished task, and has not continued it since."""
        return self.has_work_left and self.is_marked_dropped

    @property
    def is_marked_dropped(self) -> bool:
        """Whether a user has dropped the task, and it has had no round since.

        Unlike `is_dropped`, this can also hold for a task that is done, if that task is a step of a plan.
        """
        return self.control.dropped_round == self.task.round

    @property
    def needs(self) -> tuple[str, ...]:
        """The ids of the tasks that must be done first."""
        return self.dependencies.needs

    @property
    def is_blocked(self) -> bool:
        """Whether the task was never dispatched, because its needs have not been met."""
        return self.dependencies.is_blocked

    @property
    def merge(self) -> MergeBegun | None:
        """The latest merge of this round's proposal."""
        return self.conflict.merge

    @property
    def strategy(self) -> Strategy | None:
        """The strategy by which this round resolves a conflict of the previous round."""
        return self.conflict.strategy

    @property
    def question(self) -> AgentQuestion | None:
        """The agent's question, while it has no answer."""
        return self.conversation.question

    @property
    def open_question(self) -> AgentQuestion | None:
        """The question that the user is asked. A stopped task keeps its question only for its agent."""
        if self.is_stopped or (self.task.plan_scope and not self.waiting_plan):
            return None
        return self.question

    @property
    def waiting_plan(self) -> Planned | None:
        """The plan that the user is asked to accept."""
        return self.result if self.status is TaskStatus.ASKING and isinstance(self.result, Planned) else None

    @property
    def blocker(self) -> str:
        """The agent's explanation of why it can't go on without the user; empty if it is not blocked."""
        question = self.open_question
        if question is not None and question.is_blocker:
            return question.text
        return ""

    @property
    def delivered(self) -> int:
        """The number of the last message that the agent has read."""
        return self.conversation.delivered

    @property
    def unread(self) -> tuple[UserMessage, ...]:
        """The user's messages that the task's agent had not read when it last proposed a change or asked."""
        return tuple(message for message in self.task.messages if message.number > self.delivered)

    def with_delivered(self, number: int) -> TaskState:
        """Return the task after its agent has read the messages up to this number."""
        conversation = self.conversation.updated(delivered=max(number, self.delivered))
        return msgspec.structs.replace(self, conversation=conversation)

    @property
    def weakened_tests(self) -> tuple[CheckFinding, ...]:
        """The findings about tests and the check, without those about a campaign's finder."""
        return tuple(finding for finding in self.weakened if not finding.silences)

    @property
    def waits_for_needs(self) -> bool:
        """Whether the task will start when its needs are met."""
        return self.is_blocked and self.status is TaskStatus.WAITING

    @property
    def waits_for_set(self) -> bool:
        """Whether the task's part is finished, and waits to land with the other parts of its set."""
        return self.status is TaskStatus.HELD and self.joint.part is not None and self.joint.work is None

    @property
    def waits_for_turn(self) -> bool:
        """Whether the task waits for its claim, because another task on the same files goes first."""
        is_held_back = self.status in (TaskStatus.WAITING, TaskStatus.MERGING)
        has_asked = self.claim.status is features.ClaimStatus.WAITING and self.claim.round == self.task.round
        return is_held_back and has_asked

    @property
    def holds_turn(self) -> bool:
        """Whether the task holds a claim on its files, so that other reworks of these files have to wait."""
        return self.claim.status is features.ClaimStatus.HOLDING

    @property
    def priority(self) -> int:
        """The priority for a free agent. A planner, or a rework that others wait for, goes first."""
        return self.task.priority + 1 if self.holds_turn or self.task.plan_scope else self.task.priority

    @property
    def is_by_person(self) -> bool:
        """Whether a person does the present round instead of a worker."""
        return self.suspended_by is TaskEvent.NEEDS_PERSON or self.task.role == PERSON

    @property
    def waits_for_person(self) -> bool:
        """Whether the task waits for a person's answer, vote or resolution of a conflict.

        That still holds while a person's round is being voided.
        """
        is_given_up = self.status is TaskStatus.VOIDED and self.is_by_person
        return self.status in (TaskStatus.HUMAN, TaskStatus.ASKING) or is_given_up

    def with_contested(self, paths: tuple[str, ...], tests: tuple[str, ...] = ()) -> TaskState:
        """Return the task with `paths` added to the files that its next rounds claim.

        The task was sent back because other changes of these files have landed first.
        """
        claim = self.claim.updated(
            paths=tuple(dict.fromkeys((*paths, *self.claim.paths)))[:MAX_CONTESTED],
            tests=() if self.claim.paths else tests,
            overtaken=self.claim.overtaken + 1,
        )
        return msgspec.structs.replace(self, claim=claim)

    def with_free_round(self) -> TaskState:
        """Return the task with one more round that does not count against `max_rounds`."""
        extra = self.extra_rounds
        return msgspec.structs.replace(self, extra_rounds=extra.updated(free=extra.free + 1))


class Unit(_State, frozen=True, kw_only=True):
    """One file or one goal of a job, with its present stage, such as writing, review or tests."""

    number: int = -1
    """The position of the unit in its job, from 0."""
    unit_id: str
    path: str
    """The unit's file; empty for a goal."""
    stage: Stage
    authors: tuple[str, ...] = ()
    """The generate tasks, in order."""
    tasks: tuple[str, ...] = ()
    """The tasks of the present stage."""
    test_path: str = ""
    tester: str = ""
    """The task that writes its tests."""
    left: tuple[str, ...] = ()
    """Tasks of rejected units that have also edited this file. Their edits are reviewed with this unit."""
    has_tests: bool = False
    """Whether there is a file at `test_path`."""
    untested: str = ""
    """The reason why no tests are kept, if they were asked for."""
    reviewed: int = -1
    """The change at which the unit's file was approved; -1 if it was not approved."""
    tested: int = -1
    """The change at which the unit's tests were run; -1 if they were not run."""
    visits: int = 0
    """The number of stages entered so far, which is part of the ids of their tasks."""
    is_test: bool = False
    """Whether the unit is a test that is written side by side with edits."""
    reason: str = ""


class Tally(_State, frozen=True, kw_only=True):
    """Counts of a job's events, for reports."""

    changes: int = 0
    """Changes that have landed."""
    proposals: Mapping[str, int] = {}
    """Rounds of edits, by what became of them: an `AnswerKind`, `merged` or `unchanged`."""
    stale_reads: int = 0
    """Files that had changed after the author of a proposal had read them."""
    conflicts: int = 0
    """Proposals that edited files which had changed since their snapshot."""
    resolved: Mapping[str, int] = {}
    """Conflicts that were resolved, by strategy."""
    unresolved: Mapping[str, int] = {}
    """Failed attempts to resolve a conflict, by strategy."""
    approvals: int = 0
    rejections: int = 0
    tests_written: int = 0
    tests_run: int = 0
    stale: int = 0
    """Reviews and tests that were repeated, since their file had changed."""
    reworks: int = 0
    """Rounds after the first."""
    failed_checks: int = 0
    """Proposals that the gate has sent back."""
    rules: tuple[str, ...] = ()
    """The rules that structural merges have used."""
    failed_turns: int = 0
    """Edits that the check has sent back within a round."""
    turns: Mapping[str, int] = {}
    """Turns of coding agents, by reason."""
    turns_by_file: Mapping[str, int] = {}
    """Turns that were needed because agents met in a file, for the 100 most costly files."""


class PrepareRun(_State, frozen=True, kw_only=True):
    """A run of the job's `prepare` command."""

    number: int
    """Counts the job's runs from 1."""
    task_id: str
    round: int
    reason: str
    """The reason why no stored result could be used."""
    started_at: int = 0
    """The time of its start, in milliseconds since the epoch; 0 in old logs."""
    is_gate: bool = False
    """Whether the gate has run it, while the task's change was queued."""


class JobState(_State, frozen=True, kw_only=True):
    """A job, as folded from its log. Mappings are never changed in place."""

    job_id: str
    spec: JobSpec | None = None
    submitted_at: int = 0
    updated_at: int = 0
    facts: int = 0
    trace: str = ""
    """The W3C `traceparent` of the job's submission. No rule of the fold reads it."""
    pool: str = ""
    """See `JobSubmitted.pool`. It never changes, so no round is on two queues."""

    status: JobStatus = JobStatus.RUNNING
    ends_as: JobStatus | None = None
    """The status that the job will end with, once that is decided."""
    reason: str = ""
    is_cancel_requested: bool = False
    """A user has cancelled the job, perhaps after its end was decided."""

    since: int = 0
    """The change that the job began on."""
    change: int = 0
    """The last change that was reported to the job. The snapshots of its tasks must include it."""
    imported: Imported | None = None
    planned: Planned | None = None
    published: Published | None = None

    tasks: PersistentMap[TaskState] = msgspec.field(default_factory=PersistentMap)
    """The tasks, by id."""
    units: PersistentMap[Unit] = msgspec.field(default_factory=PersistentMap)
    """The units, by id."""
    open_tasks: int = 0
    open_units: int = 0
    turns: Mapping[str, int] | None = None
    """The next ordinal of each role: see `TaskState.turn`. None: the job's tasks get no ordinals."""

    deadline: int = 0
    """The deadline of the running job, in milliseconds since the epoch; below 0 until a fact has set it."""
    deadlines: PersistentHeap = msgspec.field(default_factory=PersistentHeap)
    """The deadlines of open tasks, with their ids. Entries after the first may be out of date."""
    passed: int = 0
    """The latest deadline that has passed. New deadlines are later, even if a clock is behind."""
    answered: Mapping[str, int] = {}
    """By role: the rounds that workers have answered, plus their reports that tasks wait for a slot."""

    tally: Tally = Tally()
    ledger: Ledger = Ledger()
    turn_costs: TurnCosts = TurnCosts()
    unlogged_usd: float = 0.0
    """The cost that rounds have reported beyond the ledger, if the job has no budget."""
    forgotten_usd: Mapping[str, float] = {}
    """The costs of erased jobs that shared this job's ceiling, by their ids."""
    obstacles: Mapping[str, int] = {}
    """Causes that kept tests from running, with the number of runs."""
    prepare_runs: tuple[PrepareRun, ...] = ()
    """The latest runs of `prepare`. No rule of the fold reads them."""

    switches: features.Switches = features.Switches()
    submissions: features.SubmissionState = features.SubmissionState()
    slots: features.AgentSlots = features.AgentSlots()
    gate: features.GateUse = features.GateUse()
    following: features.Following = features.Following()
    inbox: features.InboxState = features.InboxState()
    pauses: features.PauseState = features.PauseState()
    closing: features.Closing = features.Closing()
    campaign: Campaign = Campaign()
    membership: features.Membership = features.Membership()
    pull: features.PullNotes = features.PullNotes()
    apply_refusal: ApplyRefused | None = None
    """The latest refusal of `convoy apply`. No rule of the fold reads it."""
    claims: features.JobClaims = features.JobClaims()
    has_dropped_unstarted: bool = False
    """The user has given up the goals that never got a task. No rule of the fold reads it."""
    sets: Mapping[str, features.TaskSet] = {}
    """The sets of tasks that land together, by name."""
    notes: StepNotes = StepNotes()
    """What the steps of the plan have shared, also in the jobs that this one continues."""
    planning: Planning = Planning()

    @property
    def planner(self) -> str:
        """The role that gets further turns while the job's plan is carried out; empty if none does."""
        return self.spec.owning_planner if self.spec and self.switches.continues_plans else ""

    @property
    def listed_tasks(self) -> tuple[TaskSpec, ...]:
        """The tasks of the job's plan or of its spec, with those that were added since."""
        if self.planned is not None:
            return self.planned.tasks
        return self.spec.tasks if self.spec else ()

    @property
    def setup(self) -> ProjectSetup | None:
        """The settings that the job has found, if it was asked for them."""
        return self.planned.setup if self.planned else None

    @property
    def waiting_planner(self) -> TaskState | None:
        """The task whose plan waits for the user."""
        states = self.tasks.values() if self.planned is None and self.spec and self.spec.planner else ()
        return next((state for state in states if state.waiting_plan), None)

    @property
    def awaits_admission(self) -> bool:
        return self.membership.is_waiting and self.status is JobStatus.RUNNING and self.ends_as is None

    @property
    def waits_for_group(self) -> bool:
        return self.awaits_admission and self.membership.group is not None

    @property
    def is_queued(self) -> bool:
        """Whether the job waits, outside any group, for room among its owner's open jobs."""
        return self.awaits_admission and self.membership.group is None

    def pause_reason(self, now: int) -> str:
        """Return why a worker waits at this time; empty if none does."""
        if self.waits_for_group and (group := self.membership.group):
            return f"waiting to start in a group: convoy status {group.name}"
        if self.is_queued:
            return "queued, because its owner has reached CONVOY_MAX_OPEN_JOBS"
        pause = self.pauses.reported
        if now < pause.until and not self.ended:
            return pause.reason
        return ""

    @property
    def branch_identity(self) -> BranchIdentity | None:
        """The facts that identify the user's branch after a rename; None if the job names its workspace."""
        if self.imported is None or self.imported.choice is None:
            return None
        return self.imported.choice.identity

    @property
    def owner(self) -> str:
        if self.spec:
            return self.spec.owner
        return ""

    @property
    def refusal(self) -> Refusal | None:
        """The reason why the job could not begin."""
        return self.submissions.refusal

    @property
    def rules(self) -> tuple[UserMessage, ...]:
        """The rules for all agents, with those of the job that this one continues."""
        earlier = self.spec.retry.rules if self.spec else ()
        return (*map(new_rule, earlier), *self.inbox.rules)

    @property
    def purpose(self) -> JobPurpose:
        return self.spec.purpose if self.spec else JobPurpose()

    @property
    def rule_texts(self) -> tuple[str, ...]:
        return tuple(rule.text for rule in self.rules)

    @property
    def is_closed(self) -> bool:
        """Whether the workspace has closed the job, so that none of its proposals lands any more."""
        return self.closing.is_done

    @property
    def ended(self) -> bool:
        """Whether nothing that comes later changes the job."""
        return self.status.ended

    @property
    def has_gate(self) -> bool:
        return self.imported is not None and self.imported.has_gate

    @property
    def is_gated(self) -> bool:
        """Whether the job's proposals go through a gate."""
        return self.gate.is_wanted and self.has_gate

    @property
    def watches_ref(self) -> bool:
        """Whether new commits of the user's branch land in the workspace while the job's agents work.

        A job with a check or a `prepare` needs a gate for that, to keep out a commit that breaks them.
        """
        if self.spec is None or not self.switches.watches_ref:
            return False
        return self.is_gated or not (self.has_gate or self.spec.check or self.spec.prepare)

    @property
    def own_deadline(self) -> int:
        """The job's deadline while it runs, and afterwards the deadline of its attempt to close."""
        if self.status is JobStatus.RUNNING:
            return self.deadline
        return self.closing.deadline


def is_current(state: TaskState, deadline: int) -> bool:
    return state.status.is_open and state.deadline == deadline


def restored(job: JobState, tasks: Iterable[TaskState], units: Iterable[Unit]) -> JobState:
    """Assemble a job from its stored tasks and units, which must be in the order of their numbers."""
    by_id = {state.task.task_id: state for state in tasks}
    return msgspec.structs.replace(
        job,
        tasks=PersistentMap(by_id),
        units=PersistentMap({unit.unit_id: unit for unit in units}),
        deadlines=PersistentHeap(
            (state.deadline, task_id) for task_id, state in by_id.items() if state.status.is_open
        ),
    )
