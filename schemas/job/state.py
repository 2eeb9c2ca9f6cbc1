"""The state of a job: its tasks, its units, and what it waits for.

A job is cut into units, one a file, and one for each test that is written side by side with edits. A unit
goes through the stages of the pipeline; each stage is one or several tasks. The life of a task is the table
`TRANSITIONS`.

Tasks and units are kept so that a fact costs the same in a large job as in a small one. Each has a number,
under which it is stored.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum

import msgspec

from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.findings import CheckFinding
from codeconvoy.schemas.job.delay_causes import Trouble
from codeconvoy.schemas.job_facts import JobStatus, MergeBegun, Queued, Submission
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.messages import AgentQuestion, UserMessage
from codeconvoy.schemas.persistent_map import PersistentHeap, PersistentMap
from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.results import Imported, Overlap, Planned, Published, Result
from codeconvoy.schemas.tasks import EarlierProposal, Task
from codeconvoy.schemas.votes import PERSON, Approval, Ballot, HeldProposal

GIT_ROLE = "git"
RUNNER_ROLE = "runner"
MERGE_ROLE = "merge"
SERVICE_ROLES = (GIT_ROLE, MERGE_ROLE, RUNNER_ROLE)
"""Roles that need no agent: git in and out, merging, running tests."""
NO_TURN = -1
NEVER = 2**63 - 1
"""Later than any deadline."""


class TaskStatus(StrEnum):
    """Where a task stands."""

    DISPATCHED = "dispatched"
    """On its role's queue, or being worked on."""
    WAITING = "waiting"
    """Not dispatched yet: it needs other tasks, or as many agents are working as the job allows."""
    MERGING = "merging"
    """Files that it edits have changed since its snapshot: a worker merges its proposal."""
    QUEUED = "queued"
    """Its proposal waits for the gate's check."""
    HELD = "held"
    """Its proposal waits for the tester, the reviewers or the arbiter."""
    LAST_CALL = "last_call"
    """Its deadline has passed. A result that is stored already is still taken."""
    HUMAN = "human"
    """The round waits for a person."""
    ASKING = "asking"
    """Its agent has asked a question, and has ended until there is an answer."""
    VOIDED = "voided"
    """Its round was given up, which `proposals` has not answered yet."""
    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"
    SKIPPED = "skipped"
    """Never dispatched, because a task that it needs has failed."""

    @property
    def is_open(self) -> bool:
        """Whether the answer to its round is still to come."""
        return self not in _OVER


class TaskEvent(StrEnum):
    """What can happen to a task."""

    BLOCKED = "unmet needs, or no free agent"
    STARTED = "ready"
    SKIPPED = "a need has failed"
    MERGE_BEGUN = "merge begun"
    QUEUED = "proposal queued"
    LATE = "deadline passed"
    GIVEN_UP = "job gives up"
    LANDED = "landed"
    HELD = "proposal held"
    ACCEPTED = "accepted"
    NEXT_ROUND = "next round"
    NEEDS_PERSON = "next round, by a person"
    ASKED = "agent asks"
    FAILED = "no round left"
    CANCELLED = "job has given up"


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
"""How a task goes on when its round is answered, whatever it was waiting for."""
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
}
"""What is missing here is ignored: logs hold facts that come late or twice."""


class Stage(StrEnum):
    """Where a unit stands in the pipeline."""

    GENERATE = "generate"
    REVIEW = "review"
    TEST = "test"
    RUN = "run"
    REVERT = "revert"
    DONE = "done"
    FAILED = "failed"

    @property
    def ended(self) -> bool:
        """Whether the unit has come to its end."""
        return self is Stage.DONE or self is Stage.FAILED


def merge_role(terms: Terms, strategy: Strategy) -> str:
    """The role whose workers merge by a strategy."""
    return terms.merger if strategy is Strategy.SEMANTIC and terms.merger else MERGE_ROLE


class _State(msgspec.Struct, frozen=True, kw_only=True):
    """Base of the parts of a job's state: immutable, by keyword only."""


class Acceptance(_State, frozen=True, kw_only=True):
    """The progress of a held proposal."""

    held: HeldProposal
    round: int
    """The round in which the author made the edits."""
    tasks: tuple[str, ...] = ()
    """The tasks of the present step: the tester, the run of its tests, or the reviewers and the arbiter."""
    approval: Approval | None = None
    is_reworked: bool = False
    """The approval is of the version before a conflict, and holds only if `held` has the same lines."""


class TaskState(_State, frozen=True, kw_only=True):
    """A task, with its latest round."""

    number: int = -1
    """Of the task in its job, from 0."""
    task: Task
    unit: str
    """The unit that it works for; empty for the job's own (import, plan, check, publish)."""
    status: TaskStatus = TaskStatus.DISPATCHED
    deadline: int = 0
    """When the present wait ends, in milliseconds since the epoch; below 0 until a fact has set it."""
    mark: int = 0
    """Rounds of the role that were answered when the deadline was set. If there are more by then, the queue
    moves, and the task waits on."""
    merge: MergeBegun | None = None
    """The latest merge of this round's proposal."""
    is_delayed: bool = False
    """A worker has begun that merge, and can't make it now."""
    reminders: int = 0
    """Deadlines that have passed while that merge, or the gate, was waited for."""
    proposed_at: int = 0
    """When the proposal was made that is being merged, in milliseconds since the epoch. For people."""
    strategy: Strategy | None = None
    """How this round resolves a conflict of the one before."""
    after_rework: tuple[Strategy, ...] = ()
    """What that conflict leaves to try if its author can't resolve it."""
    overtaken: int = 0
    """Reviews, test runs and reworks that did not count, since their file changed meanwhile."""
    result: Result | None = None
    change: int = 0
    """The last change when its latest round landed, or that round's own."""
    changed: tuple[str, ...] = ()
    """All files that it has changed."""
    former: EarlierProposal | None = None
    """Its latest proposal."""
    troubles: tuple[Trouble, ...] = ()
    """What has kept it from being done, the latest at the end."""
    reason: str = ""
    """Why its latest round was given up, or did not land."""
    queued: Queued | None = None
    """The latest time that a proposal of this round has joined the gate's queue."""
    name: str = ""
    """The task's `id` in the job file or plan."""
    needs: tuple[str, ...] = ()
    """The task ids of the tasks that must be done first."""
    dependants: tuple[str, ...] = ()
    """The task ids of the tasks that need this one."""
    is_blocked: bool = False
    """The task's needs have not been met, so it was never dispatched."""
    acceptance: Acceptance | None = None
    """Set from the moment that its proposal is held until the agent works again."""
    author: str = ""
    """The task whose held proposal this task tests or reviews."""
    free_rounds: int = 0
    """Rounds that don't count against the job's `max_rounds`."""
    question: AgentQuestion | None = None
    """Its agent's question, while that has no answer."""
    delivered: int = 0
    """The number of the last message that its agent has read."""
    commands: Mapping[str, str] = {}
    """The digests of the users' commands that it has taken, by an id of their key."""
    turn: int = NO_TURN
    """Counts a role's tasks without a path, to choose their partitions. No rule of the fold looks at it."""
    usd: float = 0.0
    """The cost that its latest proposal reported, if the job has a pull request."""
    overlaps: tuple[Overlap, ...] = ()
    """Those of all its changes."""
    votes: tuple[Ballot, ...] = ()
    """The votes on earlier versions of its change, oldest first."""
    reply: str = ""
    """Its agent's final message after the latest feedback."""
    approval: Approval | None = None
    """The approval of its latest held proposal, until that has landed."""
    weakened: tuple[CheckFinding, ...] = ()
    """How its landed changes have weakened tests or the check."""

    @property
    def unread(self) -> tuple[UserMessage, ...]:
        """The messages that its agent had not read when its last round ended."""
        return tuple(one for one in self.task.messages if one.number > self.delivered)

    @property
    def waits_for_needs(self) -> bool:
        """Whether the task will start when its needs are met."""
        return self.is_blocked and self.status is TaskStatus.WAITING

    @property
    def waits_for_person(self) -> bool:
        """Whether the round waits for a person, or for the void that ends the wait for a resolution."""
        is_personal = self.strategy is Strategy.HUMAN or self.task.role == PERSON
        is_given_up = self.status is TaskStatus.VOIDED and is_personal
        return self.status in (TaskStatus.HUMAN, TaskStatus.ASKING) or is_given_up


class Unit(_State, frozen=True, kw_only=True):
    """One file on its way through the pipeline, or one goal whose agent finds the files."""

    number: int = -1
    """Of the unit in its job, from 0."""
    unit_id: str
    path: str
    """Empty: a goal."""
    stage: Stage
    authors: tuple[str, ...] = ()
    """The generate tasks, in order."""
    tasks: tuple[str, ...] = ()
    """The tasks of the present stage."""
    test_path: str = ""
    tester: str = ""
    """The task that writes its tests."""
    left: tuple[str, ...] = ()
    """Tasks of rejected units that have edited its file, too: what they made of it is judged with it."""
    has_tests: bool = False
    """Whether there is a file at `test_path`."""
    untested: str = ""
    """Why no tests of it are kept, if they were asked for."""
    reviewed: int = -1
    """The change as of which its file was approved; -1: it was not."""
    tested: int = -1
    """The change as of which its tests were run; -1: they were not."""
    visits: int = 0
    """Counts the stages gone through: names their tasks."""
    is_test: bool = False
    """Whether it is a test that is written side by side with edits."""
    reason: str = ""


class Tally(_State, frozen=True, kw_only=True):
    """Counts of what happened, for people."""

    changes: int = 0
    """That have landed."""
    proposals: Mapping[str, int] = {}
    """Rounds of edits, by what became of them: an `AnswerKind`, `merged` or `unchanged`."""
    stale_reads: int = 0
    """Files that had changed after the author of a proposal had read them."""
    conflicts: int = 0
    """Proposals that edited files which had changed since their snapshot."""
    resolved: Mapping[str, int] = {}
    """Conflicts that were resolved, by strategy."""
    unresolved: Mapping[str, int] = {}
    """Tries to resolve one that failed, by strategy."""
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


class PrepareRun(_State, frozen=True, kw_only=True):
    """A run of the job's `prepare` command."""

    number: int
    """Counts the job's runs from 1."""
    task_id: str
    round: int
    reason: str
    """Why no stored result could be used."""


class WorkPause(_State, frozen=True, kw_only=True):
    """The latest pause that a worker has reported, for people."""

    reason: str = ""
    until: int = 0
    """When it ends unless it is reported again, in milliseconds since the epoch."""


class JobState(_State, frozen=True, kw_only=True):
    """A job, as its log has it. Mappings are never changed in place."""

    job_id: str
    spec: JobSpec | None = None
    status: JobStatus = JobStatus.RUNNING
    submitted_at: int = 0
    deadline: int = 0
    """Of the job as a whole, while it runs. As in a task's state."""
    passed: int = 0
    """The latest deadline that has passed. Later waits end later, also by a clock that is behind."""
    ends_as: JobStatus | None = None
    """The status that the job will end with, once that is decided."""
    reason: str = ""
    closes: int = 0
    """Tries to close the job."""
    close_deadline: int = NEVER
    """When the latest of them is repeated, if it has not been answered."""
    is_closed: bool = False
    """Nothing of the job lands any more."""
    since: int = 0
    """The change that the job began on."""
    change: int = 0
    """The last change that the job has heard of: what its tasks must see."""
    imported: Imported | None = None
    planned: Planned | None = None
    published: Published | None = None
    tasks: PersistentMap[TaskState] = msgspec.field(default_factory=PersistentMap)
    """By id."""
    units: PersistentMap[Unit] = msgspec.field(default_factory=PersistentMap)
    """By id."""
    answered: Mapping[str, int] = {}
    """Rounds that workers have answered, by role."""
    obstacles: Mapping[str, int] = {}
    """Causes that kept tests from running, with the number of runs."""
    open_tasks: int = 0
    open_units: int = 0
    tally: Tally = Tally()
    ledger: Ledger = Ledger()
    facts: int = 0
    updated_at: int = 0
    deadlines: PersistentHeap = msgspec.field(default_factory=PersistentHeap)
    """Of open tasks, with their ids. Follows from the tasks; later entries may be out of date."""
    submission: Submission = Submission()
    """The one that made the job."""
    waiting: tuple[Submission, ...] = ()
    """Submissions of this job that are not answered yet."""
    refusal: Refusal | None = None
    """What is wrong with the job, if it could not begin."""
    has_preflight: bool = False
    working: tuple[str, ...] = ()
    """If the job limits its agents: the tasks that occupy one."""
    queue: tuple[str, ...] = ()
    """The tasks that wait for an agent, in order."""
    trace: str = ""
    """The W3C `traceparent` of its submission. No rule of the fold looks at it."""
    is_cancel_requested: bool = False
    """Also set if its end was decided before. For the git worker: no rule of the fold looks at it."""
    wants_gate: bool = False
    """The job's proposals go through the gate, if its workspace has one."""
    publishing: str = ""
    """The id of the latest task that publishes while the job runs."""
    is_publish_due: bool = False
    """A change has landed through the gate since that task was dispatched."""
    addressed: tuple[str, ...] = ()
    """Tasks that may need another round for a message."""
    has_questions: bool = False
    """If false, no task waits for an answer."""
    turns: Mapping[str, int] | None = None
    """The next turn of each role. None: the job's tasks take no turns."""
    usd: float = 0.0
    """The cost that proposals have reported, if the job has a pull request. Failed rounds report none."""
    remembers_votes: bool = False
    """Reviewers get earlier votes, a person's rejection holds, and an approval can survive a rework."""
    prepare_runs: tuple[PrepareRun, ...] = ()
    """The latest runs of `prepare`. No rule of the fold looks at them."""
    has_pauses: bool = False
    """If false, the job gets no heartbeats, and nothing moves its deadlines."""
    seen_at: int = 0
    """When the orchestrator last wrote about the job's deadlines, by its clock."""
    paused_until: int = 0
    """The end of the latest pause by which the deadlines were moved, by the same clock."""
    paused_ms: int = 0
    """By how much pauses have moved the deadlines."""
    pause: WorkPause = WorkPause()

    def pause_reason(self, now: int) -> str:
        """Why a worker waits at this time; empty if none does."""
        return self.pause.reason if now < self.pause.until and not self.ended else ""

    @property
    def ended(self) -> bool:
        """Whether nothing that comes later changes the job."""
        return self.status.ended

    @property
    def has_gate(self) -> bool:
        """Whether the job's workspace has a gate."""
        return self.imported is not None and self.imported.has_gate

    @property
    def is_gated(self) -> bool:
        """Whether the job's proposals go through a gate."""
        return self.wants_gate and self.has_gate

    @property
    def own_deadline(self) -> int:
        """That of the job itself, besides those of its tasks."""
        return self.deadline if self.status is JobStatus.RUNNING else self.close_deadline


def is_current(state: TaskState, deadline: int) -> bool:
    """Whether the task still waits until then."""
    return state.status.is_open and state.deadline == deadline


def restored(job: JobState, tasks: Iterable[TaskState], units: Iterable[Unit]) -> JobState:
    """A job from its parts as they were stored, each kind in the order of its numbers."""
    by_id = {state.task.task_id: state for state in tasks}
    return msgspec.structs.replace(
        job,
        tasks=PersistentMap(by_id),
        units=PersistentMap({unit.unit_id: unit for unit in units}),
        deadlines=PersistentHeap(
            (state.deadline, task_id) for task_id, state in by_id.items() if state.status.is_open
        ),
    )
