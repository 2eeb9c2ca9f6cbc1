"""The task: one unit of work on a role's queue.

It carries everything that its worker has to know besides the contents of files, which the worker reads as
one snapshot of the workspace.
"""

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.events import Tried
from codeconvoy.schemas.job_spec import OnMove, PullRequestSpec, StrategyOverride
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.attachments import Attachment, joined
from codeconvoy.schemas.parts.campaign_records import Demand, Example, Finder
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.parts.gate_records import MAX_CHECK_SECONDS, DirectoryCheck, GateSettings
from codeconvoy.schemas.parts.messages import TaskAnswer, UserMessage
from codeconvoy.schemas.parts.named_checks import ProjectCheck, shell_line
from codeconvoy.schemas.parts.plan_records import PlanProgress
from codeconvoy.schemas.parts.project_setup import SetupRequest
from codeconvoy.schemas.parts.pull_records import Retest
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.schemas.parts.step_notes import StepNote
from codeconvoy.schemas.parts.votes import Approval, Ballot, HeldProposal
from codeconvoy.schemas.proposals import MergeTry, Terms
from codeconvoy.schemas.results import UNKNOWN_SNAPSHOT


class _Part(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of the parts of a task: immutable, by keyword only."""


class EarlierProposal(_Part, frozen=True, kw_only=True):
    """A task's proposal from an earlier round."""

    proposal: int
    """Offset of the record on `proposals`."""
    has_landed: bool = False


class AddedTests(_Part, frozen=True, kw_only=True):
    """An author's edits together with the tests that a tester has added to them."""

    round: int
    """The author's round. Its later drafts contain the tests already."""
    held: HeldProposal
    writes: tuple[str, ...]
    """Globs of the tests, which the author may write from now on."""


class EditWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.EditWork"):
    """Edit `path` towards the goal; without one, whichever files the goal is about."""

    also: tuple[str, ...] = ()
    """Further paths that the task may write."""
    writes: tuple[str, ...] = ()
    """Globs of the files that a task without a path may write; empty: all."""
    prepare: str = ""
    """The job's `prepare` command, for the checkout of a coding agent."""
    feedback: tuple[str, ...] = ()
    """The reasons why earlier rounds were not accepted."""
    continues: tuple[str, ...] = ()
    """Tasks of earlier jobs whose work this one continues, the latest first."""
    tests: AddedTests | None = None
    messages: tuple[UserMessage, ...] = ()
    """The user's messages to the agent, the oldest first."""
    questions: int = 0
    """The number of questions that the agent has asked."""
    answers: tuple[TaskAnswer, ...] = ()
    """The answers of the tasks that this one needs."""
    confirmations: tuple[int, ...] = ()
    """The rounds in which the agent was to confirm or correct a merge."""
    was_overtaken: bool = False
    """The last feedback finds no fault with the work: others have changed its files in the meantime."""
    example: Example | None = None
    carried: CarriedChange | None = None
    """The author's earlier change, which conflicts with the user's branch or fails the check on it."""
    script: str = ""
    """The job's `script`, if this task begins with it."""
    report: AgentReport | None = None
    """The report on the goal so far. The result of each round replaces it."""
    stacked_on: tuple[int, ...] = ()
    """The offsets of the proposals on which this rework builds, as far as they are still queued.
    For the member of a set, it is the offset of the set's latest joint change."""
    plan: str = ""
    """The plan of which the task is a step, with its goal and contract. Set at each dispatch."""
    notes: tuple[StepNote, ...] = ()
    """The notes of the other steps' agents. Set at each dispatch."""


class CarryWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CarryWork"):
    """Merge a kept change into the newest snapshot, and propose it again."""

    carried: CarriedChange
    stacked_on: tuple[int, ...] = ()
    """The offsets of the queued proposals on which it builds, in their order."""


class ReviewWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ReviewWork"):
    """Vote on the job's changes to `path`, or on a held proposal."""

    since: int
    """The change that the job began on, which is the base of the reviewed diff."""
    lens: str = "correctness"
    held: HeldProposal | None = None
    ballots: tuple[Ballot, ...] = ()
    """The reviewers' split vote, if this is the arbiter's task."""
    prepare: str = ""
    """The job's `prepare` command, for the checkout of a coding agent."""
    earlier_votes: tuple[Ballot, ...] = ()
    """The votes on earlier versions of the change, oldest first."""
    reply: str = ""
    """The author's final message after it got those votes."""
    plan: str = ""
    """If the task concerns a step of a plan: that plan, with its goal and contract."""


class AddTestsWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.AddTestsWork"):
    """Add tests to a held proposal."""

    held: HeldProposal
    writes: tuple[str, ...]
    """Globs of the files that a coding agent may write."""
    test_directory: str
    """The folder in which a model or a program puts its one test file."""
    prepare: str = ""
    plan: str = ""
    """If the task concerns a step of a plan: that plan, with its goal and contract."""


class TrialWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TrialWork"):
    """Run the job's check on a held proposal to which tests were added."""

    held: HeldProposal
    untested: HeldProposal
    """The same proposal without those tests."""
    command: ProjectCheck
    prepare: str = ""


class ReleaseWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ReleaseWork"):
    """Propose an accepted proposal again, so that it lands."""

    approval: Approval
    reworked: HeldProposal | None = None
    """The proposal after a conflict was resolved by hand, which replaces the accepted one.

    It keeps the approval if it adds and removes the same lines. Otherwise it is held again.
    """


class TestWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TestWork"):
    """Write tests for `path` into `test_path`."""

    __test__ = False
    since: int
    """The change that the job began on."""
    test_path: str
    feedback: tuple[str, ...] = ()
    answers: tuple[TaskAnswer, ...] = ()
    """The answers of the tasks that this one needs."""
    was_overtaken: bool = False
    """The last feedback finds no fault with the work: others have changed its files in the meantime."""
    plan: str = ""
    """If the task concerns a step of a plan: that plan, with its goal and contract."""


class PlanWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.PlanWork"):
    """Plan the tasks of a job from its goal and these files."""

    files: tuple[str, ...]
    roles: tuple[str, ...]
    prepare: str = ""
    """The job's `prepare` command, for the checkout of a coding agent."""
    setup: SetupRequest | None = None
    """Find the project's settings instead of tasks."""
    setup_key: str = ""
    """Identifies the owner's earlier setups of the project."""
    search: Finder | None = None
    """A finder that needs no settings. If it lists nothing, none are looked for."""
    messages: tuple[UserMessage, ...] = ()
    """The user's answers to earlier versions of the plan."""
    continues: tuple[str, ...] = ()
    """The planner's earlier tasks, also those of earlier jobs, the latest first."""
    progress: PlanProgress | None = None
    """Set in a further turn, while the plan is being carried out."""


class ImportWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ImportWork"):
    """Open the workspace if it is new, take in what people have committed since, and put the contents of the
    job's files on the log."""

    repository: str
    ref: str
    branch: str
    check: ProjectCheck
    files: tuple[str, ...]
    """Globs of the job's files."""
    exclude: tuple[str, ...]
    paths: tuple[str, ...]
    """Exact paths, which may not exist yet."""
    test_directory: str = ""
    """The folder of the files' tests, whose existing files are imported as well. Empty: no tests."""
    chooses_workspace: bool = False
    """The job names no workspace. `Task.workspace` is only the first candidate."""
    prepare: str | None = None
    """The job's `prepare` command, if the workspace is chosen by it."""
    gate: GateSettings | None = None
    """The gate that a new workspace gets; None: no gate."""
    pull_request: PullRequestSpec | None = None
    """The job's `pull_request`, whose rights are checked now."""
    protect: tuple[str, ...] = ()
    """The job's `protect`, whose links are followed now."""
    needs_gate: bool = False
    """The job is a campaign, so it can't join a workspace without a gate."""
    follows_ref: bool = False
    """Kept changes that no longer fit the ref are listed, to be carried onto its tip."""
    is_again: bool = False
    """The job has entered `Task.workspace` before. It leaves it only if its work no longer fits the ref."""
    check_failure: str = ""
    """The output of the check, if `Task.workspace` fails it since the ref was merged in."""
    is_update: bool = False
    """The job has no goal of its own."""
    may_adopt: bool = False
    """The job's `has_default_owner`."""
    earlier_workspace: str = ""
    """The job's `retry.workspace`."""
    replaces_check: bool = False
    """The job's `retry.replaces_check`."""
    only_if_merged: bool = False
    """Do nothing, unless the workspace's pull request was merged without some work."""
    replaces_closed: bool = False
    """If the workspace's pull request is closed, carry its work into a new workspace."""
    reads_settings: bool = False
    """The job's `given.is_complete`."""


class RunWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RunWork"):
    """Run the test file `path` on the newest snapshot and on the base commit."""

    command: str
    subjects: tuple[str, ...]
    """The files under test."""
    prepare: str = ""
    """The job's `prepare` command."""


class CheckWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CheckWork"):
    """Run the check command on the newest snapshot."""

    command: ProjectCheck
    prepare: str = ""
    """The job's `prepare` command."""
    is_preflight: bool = False
    """Find out whether `prepare` and the command, which may be empty, can run at all."""
    check_report: str = ""
    """The job's `check_report`."""
    is_fresh: bool = False
    """Only a run that has reused nothing but downloads counts."""
    has_changes: bool = True
    """The job has landed changes. If not, a pass of the gate may be older than the job."""
    control: str = ""
    """The commit of the user's branch with which a failure is compared; empty: any failure counts."""
    may_excuse: bool = False
    """A snapshot that fails only as `control` does may be published, even after a green one."""
    shared: DirectoryCheck | None = None
    """The check of a shared result. It runs with its own settings, which differ from the job's."""
    other_checks: tuple[DirectoryCheck, ...] = ()
    """The checks of the other directories of a result that has no gate."""


class RevertWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RevertWork"):
    """Revert a job's changes to some files, in a new change."""

    job_id: str
    paths: tuple[str, ...]
    """The files to revert; empty: all files that the job has changed."""
    reason: str
    tasks: tuple[str, ...] = ()
    """The tasks whose changes are reverted, including those of retried jobs; empty: all of the job."""
    rescues: tuple[str, ...] = ()
    """The task ids of the job's drafts that a person has landed. They are reverted with all of the job."""

    def covers(self, job_id: str, task_id: str) -> bool:
        """Return whether the revert includes the change of this job and task."""
        if self.tasks:
            return task_id in self.tasks
        return job_id == self.job_id or task_id in self.rescues


class PublishWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.PublishWork"):
    """Write the changes of the workspace to its branch. With a gate, only those that have passed it."""

    is_interim: bool = False
    """The job is still running, and has landed changes through the gate."""
    checked: int = UNKNOWN_SNAPSHOT
    """The change whose snapshot has passed the job's check; -1: none."""
    pull_request: PullRequestSpec | None = None
    """The job's `pull_request`. An interim publication follows its rules, but does not update it."""
    skips_ref: bool = False
    """New commits of the ref are not taken in. After an undo, a squash of the work would bring it back."""


class MergeWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.MergeWork"):
    """Merge a proposal with what has landed since its snapshot."""

    proposal: int
    """Offset of the record on `proposals`."""
    merge: MergeTry
    files: tuple[str, ...]
    """The edited files that have changed since the proposal's snapshot."""
    tried: tuple[Tried, ...] = ()


class JoinWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.JoinWork"):
    """Merge the parts of a set onto the newest snapshot, and propose them as one change."""

    parts: tuple[int, ...]
    """The offset of each member's latest part on `proposals`."""


class GateWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.GateWork"):
    """Run the workspace's gate until the proposal of the task's round has left the queue."""

    proposal: int
    """Offset of the queued record on `proposals`."""


class FindWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.FindWork"):
    """Run a campaign's finder on the newest snapshot, and make tasks of its problems."""

    finder: Finder
    demand: Demand
    published: int = UNKNOWN_SNAPSHOT
    """The last change on the branch, if this is the final count. No earlier run is then reused."""
    groundwork: Example | None = None
    """The groundwork of an earlier job, if the snapshot is to be searched for it."""


class FollowWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.FollowWork"):
    """Take in a new commit of the ref while agents work, if it merges and passes the gate's check."""

    commit: str


class RetestWork(_Part, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.RetestWork"):
    """Run checks on the trial merge of a pull request. The task's job has ended."""

    retest: Retest
    checks: tuple[DirectoryCheck, ...]


Work = (
    EditWork
    | ReviewWork
    | TestWork
    | PlanWork
    | ImportWork
    | RunWork
    | CheckWork
    | RevertWork
    | PublishWork
    | MergeWork
    | GateWork
    | AddTestsWork
    | TrialWork
    | ReleaseWork
    | FindWork
    | CarryWork
    | FollowWork
    | RetestWork
    | JoinWork
)


class Task(_Part, frozen=True, kw_only=True):
    """One unit of work for a role."""

    task_id: str
    job_id: str
    workspace: str
    role: str
    path: str
    """The file that the task is about; tasks of a role on one file run one after the other. Empty: none."""
    round: int
    goal: str
    reads: tuple[str, ...] = ()
    """Further paths that the agent is shown by name."""
    after: int = 0
    """The change that the task's snapshot must include."""
    terms: Terms = Terms()
    overrides: tuple[StrategyOverride, ...] = ()
    """Strategies of the files that match a glob; the first match wins."""
    on_move: OnMove = OnMove.TELL
    deadline_seconds: int = 600
    priority: int = 0
    former: EarlierProposal | None = None
    """The proposal of an earlier round, from which the agent continues."""
    is_last_call: bool = False
    """The deadline has passed: propose a result that is stored already, and run no agent."""
    directory: str = ""
    """The folder in which a coding agent, `prepare` and the check start; empty: the top."""
    work: Work
    services: dict[str, ServiceSpec] = {}
    """The servers that run beside a coding agent, tests and the check."""
    hooks: str = ""
    """The job's `hooks`."""
    prepare_inputs: tuple[str, ...] = ()
    """The job's `prepare_inputs`."""
    fresh_check: bool = False
    """Only a run of the check that has reused nothing but downloads decides."""
    models: dict[str, str] = {}
    """The job's `models`, with the task's own. Another role may take the task over."""
    owner: str = ""
    """The job's `owner`."""
    watches_ref: bool = False
    """The worker reports new commits of the job's ref, before the agent starts and while it works."""
    commit_title: str = ""
    """The commit's message if the agent gives none. Default: the first sentence of the goal."""
    attachments: tuple[Attachment, ...] = ()
    """The attachments of the job and of the goal."""
    internet: bool = False
    """The job asks for access to the web. The worker decides."""
    awaits_preflight: bool = False
    """The job's preflight was still running. The agent may work, but no edit is judged before its verdict."""
    efforts: dict[str, str] = {}
    """The job's `efforts`, with the task's own."""
    from_file: tuple[str, ...] = ()
    """See `AgentChoice.from_file`."""
    switched_round: int = 0
    """The latest round that was cut off, because a user has chosen another agent, model or effort."""
    quiet_seconds: int = 0
    """If set, a check may outlast `deadline_seconds`, and is stopped after this long without progress."""

    @property
    def time_limit(self) -> int:
        """The seconds that a worker may spend on the task.

        If a check may run for as long as it makes progress, the limit is six times `MAX_CHECK_SECONDS`. A
        job's last check gets two thirds of the limit, which is then enough for four runs.
        """
        return 6 * MAX_CHECK_SECONDS if self.quiet_seconds else self.deadline_seconds

    @property
    def choice(self) -> AgentChoice:
        """The agent, the model and the effort that work on the task."""
        model = self.models.get(self.role, "")
        effort = self.efforts.get(self.role, "")
        return AgentChoice(agent=self.role, model=model, effort=effort, from_file=self.from_file)

    def with_choice(self, choice: AgentChoice) -> Task:
        models, efforts = choice.over(self.models, self.efforts)
        return msgspec.structs.replace(
            self, role=choice.agent, models=models, efforts=efforts, from_file=choice.from_file
        )

    @property
    def subject(self) -> str:
        """The file that the task changes or judges; empty if it has none, or its agent finds the files."""
        if isinstance(self.work, TestWork):
            return self.work.test_path
        return self.path

    @property
    def prepare(self) -> str:
        """The `prepare` command of the task's checkout; empty if it has none."""
        has_checkout = EditWork | ReviewWork | AddTestsWork | PlanWork | TrialWork | RunWork | CheckWork
        if isinstance(self.work, has_checkout):
            return self.work.prepare
        return ""

    @property
    def script(self) -> str:
        """The `script` that runs before the task's agent; empty if none does, or the task was done before."""
        has_landed = self.former is not None and self.former.has_landed
        was_finished = has_landed or any(message.is_follow_up for message in self.messages)
        if isinstance(self.work, EditWork) and not was_finished:
            return self.work.script
        return ""

    @property
    def import_work(self) -> ImportWork | None:
        """The task's `ImportWork`; None if the task does not import its job's repository."""
        return self.work if isinstance(self.work, ImportWork) else None

    @property
    def was_overtaken(self) -> bool:
        return isinstance(self.work, EditWork) and self.work.was_overtaken

    @property
    def feedback(self) -> tuple[str, ...]:
        """The reasons why an author's earlier rounds were not accepted, the latest last."""
        if isinstance(self.work, EditWork | TestWork):
            return self.work.feedback
        return ()

    @property
    def stacked_on(self) -> tuple[int, ...]:
        """The offsets of the queued proposals on which this round may build."""
        return self.work.stacked_on if isinstance(self.work, EditWork | CarryWork) else ()

    @property
    def is_on_joint_change(self) -> bool:
        """Whether this round starts from the merged edits of all tasks that must land together with it."""
        return bool(self.terms.together and self.stacked_on)

    @property
    def is_confirmation(self) -> bool:
        """Whether the author is to confirm or correct a merge in this round."""
        return isinstance(self.work, EditWork) and self.round in self.work.confirmations

    @property
    def continues(self) -> tuple[str, ...]:
        """The tasks of earlier jobs whose work this one continues, the latest first."""
        if isinstance(self.work, CarryWork):
            return self.work.carried.continues
        if isinstance(self.work, EditWork | PlanWork):
            return self.work.continues
        return ()

    @property
    def report(self) -> AgentReport | None:
        """The report on the task's goal so far; None if no agent has given one."""
        if isinstance(self.work, CarryWork):
            return self.work.carried.report
        if isinstance(self.work, EditWork):
            return self.work.report
        return None

    @property
    def goal_id(self) -> str:
        """The id that the task's goal keeps through follow-ups, retries and updates: its first task's."""
        if self.continues:
            return self.continues[-1]
        return self.task_id

    @property
    def origin_job_id(self) -> str:
        """The job whose work the task does or carries."""
        return self.carried.job_id if self.carried else self.job_id

    @property
    def rescue_id(self) -> str:
        """The task id that is used if a person lands this task's draft by hand. That change has no job."""
        return ids.derived("rescue", self.task_id, self.round)

    @property
    def carried(self) -> CarriedChange | None:
        """The kept change that the task carries onto the user's branch; None for any other task."""
        if isinstance(self.work, CarryWork | EditWork):
            return self.work.carried
        return None

    @property
    def also(self) -> tuple[str, ...]:
        """The files that an author is shown and may edit, besides the task's own."""
        if isinstance(self.work, EditWork):
            return self.work.also
        return ()

    @property
    def writes(self) -> tuple[str, ...]:
        """The globs of the further files that an author or a tester may write."""
        if isinstance(self.work, EditWork | AddTestsWork):
            return self.work.writes
        return ()

    @property
    def command(self) -> str:
        """The check or test command that the task runs; empty if it is an agent's or git's."""
        if isinstance(self.work, CheckWork | RunWork | TrialWork):
            return shell_line(self.work.command)
        return ""

    @property
    def review(self) -> ReviewWork | None:
        """What a reviewer or an arbiter is asked to judge; None for any other task."""
        if isinstance(self.work, ReviewWork):
            return self.work
        return None

    @property
    def messages(self) -> tuple[UserMessage, ...]:
        """The user's messages to the task's agent."""
        if isinstance(self.work, EditWork | PlanWork):
            return self.work.messages
        return ()

    @property
    def answers(self) -> tuple[TaskAnswer, ...]:
        """The answers of the tasks that this one needs."""
        if isinstance(self.work, EditWork | TestWork):
            return self.work.answers
        return ()

    @property
    def plan(self) -> str:
        """The plan whose step the task writes, tests or reviews; empty if there is none."""
        if isinstance(self.work, EditWork | TestWork | ReviewWork | AddTestsWork):
            return self.work.plan
        return ""

    @property
    def notes(self) -> tuple[StepNote, ...]:
        """The notes that the agents of other steps had written when this author was dispatched."""
        return self.work.notes if isinstance(self.work, EditWork) else ()

    @property
    def last_message(self) -> int:
        """The number of the latest message; 0: there is none."""
        if self.messages:
            return self.messages[-1].number
        return 0

    @property
    def amended_goal(self) -> str:
        """The goal, followed by the user's messages."""
        return "\n\n".join((self.goal, *map(str, self.messages)))

    @property
    def all_attachments(self) -> tuple[Attachment, ...]:
        """The task's attachments, followed by those of the user's messages."""
        return joined(self.attachments, *(message.attachments for message in self.messages))

    @property
    def pictures(self) -> tuple[Attachment, ...]:
        """The pictures in the agent's report."""
        return self.report.pictures if self.report else ()

    @property
    def stored_files(self) -> tuple[Attachment, ...]:
        """The attachments and the pictures of the task. They are stored and erased together with it."""
        return joined(self.all_attachments, self.pictures)

    @property
    def writable(self) -> tuple[str, ...]:
        """The files that an agent without a checkout may write."""
        if isinstance(self.work, EditWork):
            return (self.path, *self.work.also)
        if isinstance(self.work, TestWork | MergeWork):
            return (self.subject,)
        return ()

    @property
    def plan_scope(self) -> PlanWork | None:
        """The task's `PlanWork`, with the roles and files that a plan may name; None if it does not plan."""
        if isinstance(self.work, PlanWork):
            return self.work
        return None

    @property
    def merge(self) -> MergeTry | None:
        """The strategy and the number of the merge that this task is to try; None for any other task."""
        if isinstance(self.work, MergeWork):
            return self.work.merge
        return None

    @property
    def merge_number(self) -> int:
        """The number of the try to merge; 0 if the task is not a merge."""
        if self.merge:
            return self.merge.number
        return 0

    def in_first_round(self) -> Task:
        """Return the task in round 1, without its feedback and its earlier proposal."""
        work = self.work
        if isinstance(work, EditWork | TestWork):
            work = msgspec.structs.replace(work, feedback=())
        return msgspec.structs.replace(self, round=1, former=None, work=work)
