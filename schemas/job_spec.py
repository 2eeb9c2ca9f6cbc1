"""The job that a user asks for, in a job file or a record on the `jobs` log.

The field names are those of the YAML file. Values are checked by `orchestrator.job_file` when a
job is submitted and again when it is planned, since a record may come from any language.
"""

import re
from enum import Flag, StrEnum, auto
from functools import cached_property

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.job_purpose import JobPurpose
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.attachments import Attachment, joined
from codeconvoy.schemas.parts.campaign_records import Example, FailedTask
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.messages import TaskAnswer, UserMessage
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.plan_records import EarlierPlan
from codeconvoy.schemas.parts.project_setup import SetupRequest
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.schemas.parts.step_notes import StepNotes
from codeconvoy.schemas.parts.ticket_records import TicketIssue
from codeconvoy.schemas.parts.votes import PERSON

TASK_SECONDS = 600
"""The default deadline of a round, in seconds."""
CODING_AGENT_SECONDS = 3_600
"""The default deadline of a coding agent's round, in seconds."""
SETUP_SECONDS = 2 * CODING_AGENT_SECONDS
"""The default deadline of a setup's round. It includes all trials, and the next round would start over."""
JOB_SECONDS = 7_200
"""The default deadline of a job. It counts from the job's latest landing."""
CAMPAIGN_SECONDS = 365 * 86_400
"""The default deadline of a campaign, which ends by its budget or its lack of progress instead."""
MODEL_NAME = re.compile(r"\w[\w.:/@+\[\]-]{0,199}", re.ASCII)
"""Matches a model name that is safe in a program's arguments and settings: no leading dash, no quotes."""
MAX_PARALLEL = 1_000
MAX_PRIORITY = 1_000
MAX_ROUNDS = 100
MAX_SECONDS = 365 * 86_400
MAX_ISSUE_NUMBER = 2**31 - 1
DEFAULT_STRATEGIES = (Strategy.THREE_WAY, Strategy.STRUCTURAL, Strategy.REWORK, Strategy.HUMAN)
TEST_GLOBS = (
    *("test/", "tests/", "__tests__/", "spec/", "testdata/"),
    *("test_*", "*_test.*", "*_spec.*", "*.test.*", "*.spec.*", "*Test.*", "*Tests.*"),
    *("test.*", "tests.*", "conftest.py"),
)
"""Globs of the files of the common test frameworks."""


class _Spec(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base of the parts of a job file: unknown fields are an error, not ignored."""


class Pipeline(_Spec, frozen=True, kw_only=True):
    """The roles of each stage. An empty stage is skipped."""

    generate: tuple[str, ...] = ("generator",)
    """Roles that edit each file, side by side."""
    review: tuple[str, ...] = ("reviewer",)
    """Roles that vote on the file as the generate stage left it."""
    test: tuple[str, ...] = ("tester",)
    """The role (at most one) that writes tests for the file. The tests are then run."""
    quorum: int = 1
    """Approvals that a file needs to leave the review stage."""
    merge: str = "merger"
    """The role that merges if the strategy is `semantic`."""


class AcceptSpec(_Spec, frozen=True, kw_only=True):
    """The roles that test and review each whole change before it lands."""

    tester: str = ""
    """The role that adds tests to the change."""
    reviewers: tuple[str, ...] = ()
    """The roles that vote on the change, independently of each other."""
    quorum: int = 0
    """The approvals that a change needs; 0: one from each reviewer."""
    arbiter: str = ""
    """The role that decides a split vote, also one of `pipeline.review`; `human`: a person."""
    tests: tuple[str, ...] = TEST_GLOBS
    """Globs of the files that a coding agent may write as the tester."""

    @property
    def holds(self) -> bool:
        """Whether changes wait for a tester or for reviewers."""
        return bool(self.tester or self.reviewers)

    @property
    def roles(self) -> tuple[str, ...]:
        """The tester, the reviewers and the arbiter, except for a person. Each of them needs a worker."""
        return tuple(
            role for role in (self.tester, *self.reviewers, self.arbiter) if role not in ("", PERSON)
        )

    @property
    def approvals_needed(self) -> int:
        """The number of approvals that a change needs: `quorum`, or else one from each reviewer."""
        return self.quorum or len(self.reviewers)


class TaskKind(StrEnum):
    """What an explicit task does with its path."""

    EDIT = "edit"
    TEST = "test"
    """Writes tests for the path, at the same time as others edit it."""


class TaskSpec(_Spec, frozen=True, kw_only=True):
    """One task given explicitly, instead of by globs."""

    role: str
    path: str = ""
    """The file to work on. Without one a coding agent finds the files that its goal is about."""
    kind: TaskKind = TaskKind.EDIT
    goal: str = ""
    also: tuple[str, ...] = ()
    """Further paths that the task may write."""
    writes: tuple[str, ...] = ()
    """Globs of the files that a task without a path may write; empty: all."""
    reads: tuple[str, ...] = ()
    """Further paths that the agent is shown."""
    id: str = ""
    """The name by which other tasks of the job need this one."""
    needs: tuple[str, ...] = ()
    """The ids of the tasks that must be done before this one starts."""
    priority: int | None = None
    """Replaces the job's priority."""
    attachments: tuple[Attachment, ...] = ()
    """The files for this task's agent, besides the job's. Filled in by `convoy`."""
    model: str | None = None
    """Replaces the model that the job has for the role; empty: the agent's own default."""
    effort: str | None = None
    """Replaces the effort that the job has for the role; empty: the agent's own default."""
    fixed: tuple[str, ...] = ()
    """The names in the job's `given.from_file` that this task does not follow. Filled in by `convoy`."""
    together: str = ""
    """Names a set of tasks that only work together. The gate lands all of them, or none."""


class OnMove(StrEnum):
    """What happens to a running agent if another change lands in a file that the agent was shown."""

    TELL = "tell"
    """The agent continues. A coding agent is offered the new version. A model can't be reached during a
    call, so its edit is merged, or sent back with the changes."""
    RESTART = "restart"
    """A model's call is cancelled and repeated on the new version. After a few restarts, and for coding
    agents, `tell` applies."""
    IGNORE = "ignore"
    """The agent continues with the old files. Its edit is merged like any other."""


class StrategyOverride(_Spec, frozen=True, kw_only=True):
    """Strategies for the files that match a glob; the first match wins."""

    glob: str
    strategies: tuple[Strategy, ...]


class HumanSpec(_Spec, frozen=True, kw_only=True):
    """How long a conflict waits for a person, and the strategy that applies if nobody answers."""

    deadline_seconds: int = 86_400
    default: Strategy = Strategy.FIRST_WRITER_WINS
    wait_for_answers: bool | None = None
    """Whether the job waits for answers to its agents' questions. Default: only with `at_terminal`."""
    at_terminal: bool = False
    """The job was started at a terminal. Filled in by `convoy`."""
    confirms_unchecked: bool = False
    """End the job if the preflight finds that nothing would be checked. `convoy run` sets it, and asks."""

    @property
    def waits(self) -> bool:
        """Whether the job waits for answers."""
        if self.wait_for_answers is None:
            return self.at_terminal
        return self.wait_for_answers


class Budget(_Spec, frozen=True, kw_only=True):
    """Caps of a job; 0 means no cap."""

    usd: float = 0.0
    tokens: int = 0
    seconds: int = 0
    task_usd: float = 0.0
    """A task that has cost this much is stopped before its next model call, and the job goes on."""
    is_unlimited: bool = False
    """The user has set `usd` to 0, so the job does not get the default budget."""
    is_default: bool = False
    """`usd` is the default budget. Set by the fleet."""

    def with_usd(self, usd: float | None) -> Budget:
        """Return the caps with the dollars that a user has chosen: 0 for no limit, None for no choice."""
        return msgspec.structs.replace(self, usd=usd or 0.0, is_unlimited=usd == 0, is_default=False)


class RetriedTask(_Spec, frozen=True, kw_only=True):
    """How far earlier jobs got with a task."""

    index: int
    """The task's position in the job's `tasks`, from 0."""
    continues: tuple[str, ...] = ()
    """The task's ids in those jobs, the latest first."""
    changed: tuple[str, ...] = ()
    """Files in which the task's edits have landed, and which still need reviews and tests."""
    is_done: bool = False
    """The agent has finished, and runs again only if a review or test sends the work back."""
    feedback: str = ""
    """The reason why the task's work was last sent back."""
    messages: tuple[UserMessage, ...] = ()
    """The user's messages to its agent."""
    rejected_by: str = ""
    """The person who has rejected a version of its change, which therefore needs a person's approval."""
    rejection: str = ""
    """The reason that the person in `rejected_by` gave."""
    is_carrying: bool = False
    """The agent has stopped while it adapted its earlier work to the user's branch."""
    has_script: bool = False
    """The task begins with the job's script, whose edits have not landed."""
    report: AgentReport | None = None
    """The report of the task's agent so far."""
    delivered: int = 0
    """The number of the last of `messages` that the agent has read."""


class CarriedAnswer(_Spec, frozen=True, kw_only=True):
    """The answer of a task in an earlier job, for the tasks of this job that need that task."""

    answer: TaskAnswer
    tasks: tuple[int, ...]
    """The positions in the job's `tasks` of the tasks that need this answer, from 0."""


class Retry(_Spec, frozen=True, kw_only=True):
    """The ended job that a job continues. Filled in by `convoy retry`."""

    job: str = ""
    since: int = -1
    """The change that reviews and tests compare with; -1: the one that this job begins on."""
    tasks: tuple[RetriedTask, ...] = ()
    follow_up: str = ""
    """The key under which the job is submitted, if it takes messages to finished agents."""
    answers: tuple[CarriedAnswer, ...] = ()
    rules: tuple[str, ...] = ()
    """The rules that users have given to all agents of the earlier job."""
    finder: str = ""
    """The finder of the campaign from which the tasks come. Its rules still bind their changes."""
    silenced: int = 0
    """The number of places in which the earlier jobs of a campaign have silenced its finder."""
    failed: tuple[FailedTask, ...] = ()
    """The tasks of the earlier jobs that have failed to fix their problems, the oldest first."""
    causes: tuple[int, ...] = ()
    """Digests of the messages whose common cause the earlier jobs have looked for."""
    example: Example | None = None
    """The groundwork or the pilot of the earlier jobs."""
    is_update: bool = False
    """The job has no tasks, and only brings the result up to the tip of its ref."""
    spent_usd: float = 0.0
    """The cost of the earlier jobs. It counts against the ceiling for a job if `account` lacks them."""
    workspace: str = ""
    """The workspace of the earlier job. It finds a result without an owner, or with a renamed branch."""
    account: str = ""
    """The first of the earlier jobs, if any. All jobs that continue it share its ceiling."""
    account_usd: float = 0.0
    """No call of this job takes the cost of all those jobs above this amount; 0: only the ceiling applies."""
    replaces_check: bool = False
    """The job's check is the one that convoy.toml has now. It replaces that of the job's workspace."""
    upkeep: str = ""
    """The id of the upkeep for which the fleet has started this job. It counts against its limits."""
    cause: tuple[str, ...] = ()
    """The cause of an update that the fleet has started: the head, and any tip of the base that it lacks."""
    deducted: Budget = Budget()
    """The tokens and seconds that earlier jobs of the upkeep have used, and that this job's budget lacks."""
    other_checks: tuple[DirectoryCheck, ...] = ()
    """The checks of the result's other directories, as clients before 0.6.0 have read them."""
    resumes_target: bool = False
    """A user retries this target of a group. If its pull request is closed, the work gets a new one."""
    pulled_settings: tuple[str, ...] = ()
    """The settings that a client before 0.6.0 has taken from the pull request's base."""
    planner: RetriedTask | None = None
    """The planner of the earlier job, if its plan was not accepted."""
    notes: StepNotes = StepNotes()
    """What the steps of the earlier jobs have shared."""
    plan: EarlierPlan | None = None
    """The plan of which the job's tasks are the unfinished steps. Its planner gets further turns."""


class IssueLink(_Spec, frozen=True, kw_only=True):
    """An issue that a pull request closes once its work has landed."""

    issue: int
    task: str = ""
    """The `id` of the task that resolves the issue; empty: the whole job must succeed."""


class SentFeedback(_Spec, frozen=True, kw_only=True):
    """A review comment or a failed CI result that was sent to an agent."""

    key: str
    task_id: str
    title: str = ""
    """One line that names it in the reply."""
    number: int = 0
    """The number under which the agent answers it; 0 for a CI result."""
    objector: str = ""
    """The login of its author, if that reviewer had requested changes."""
    missing_log: str = ""
    """The reason why the agent got no log of the failed check."""


class CiSpec(_Spec, frozen=True, kw_only=True):
    """CI is the last check, and the fleet looks after the pull request until it is merged or closed."""

    checks: tuple[str, ...] = ()
    """The names of the required checks. Default: those that the forge requires, or else all that report."""
    deadline_seconds: int = 3_600
    """The wait for the verdict on one commit. After it, a person is asked to look."""
    rounds: int = 5
    """The most jobs that the fleet starts for conflicts, red checks and comments."""
    trust: tuple[str, ...] = ()
    """Logins whose comments start work, besides the users with write access."""
    merge: bool = False
    """The fleet merges the pull request once a person has accepted it, and it has passed on its base."""
    merge_method: str = ""
    """`squash`, `merge` or `rebase`. Default: the forge's default, or else another that the base allows."""


class PullRequestSpec(_Spec, frozen=True, kw_only=True):
    """Where a job's branch is pushed, and what its pull request may hold."""

    remote: str = ""
    """The repository that gets the pull request: a remote's name or, if `repository` is a URL, a URL.
    Default: the remote that the ref tracks, else `origin`; for a URL, that repository itself."""
    fork: str = ""
    """The name of the remote that the branch is pushed to. Default: git's push remote, else `remote`."""
    base: str = ""
    """The branch that the pull request is to be merged into. Default: that of the job's ref."""
    title: str = ""
    """The title, also of commits that no agent describes. Default: the agent writes it."""
    closes: tuple[IssueLink, ...] = ()
    allow_ci_changes: bool = False
    """Push also if the branch changes CI configuration, which may run with the repository's secrets."""
    allow_uncommitted: bool = False
    """Push also if the branch holds the commit that `--include-uncommitted` has made."""
    feedback: tuple[SentFeedback, ...] = ()
    """The review comments and CI failures that the job is to fix. Filled in by the fleet."""
    ci: CiSpec | None = None
    """Keep the pull request a draft until CI has passed, and let the fleet fix it."""
    body: str = ""
    """Markdown that goes above the generated text."""
    labels: tuple[str, ...] = ()
    """The labels on the forge."""
    reviewers: tuple[str, ...] = ()
    """The logins, or teams as `ORG/TEAM`, whose review is requested."""
    joins: bool = True
    """Without a `workspace`, new goals join the last pull request of their ref, if open and unapproved."""


class GroupSpec(_Spec, frozen=True, kw_only=True):
    """A group: the jobs of one owner that share a name and its limits. The latest limits apply to all."""

    name: str
    usd: float = 0.0
    """The budget of all the group's jobs together, in dollars; 0 keeps the current budget, if any."""
    max_targets: int = 4
    """The most jobs that work at once."""
    max_pull_requests: int = 25
    """The most pull requests that are open at once; 0: no limit."""
    pilot: int = 0
    """The number of targets after which the others wait for a person's approval; 0: they don't wait."""
    rules: tuple[str, ...] = ()
    """Rules for the agents of all jobs that start from now on."""
    asked_usd: float | None = None
    """The `--budget` with which `convoy tickets` was last started; 0: none. Only that command sets it."""


class UncommittedSettings(_Spec, frozen=True, kw_only=True):
    """The uncommitted version of a convoy.toml in the user's working tree."""

    folder: str
    base: str = ""
    """The blob of the committed file; empty if there is none."""
    text: str = ""
    is_deleted: bool = False
    problem: str = ""
    """The reason why the file is invalid. It then has a `remedy`, and no `text`."""
    remedy: str = ""


class GoalDetails(_Spec, frozen=True, kw_only=True):
    """The id and the attachments of one of a job's `goals`. The goal's task gets them."""

    id: str = ""
    attachments: tuple[Attachment, ...] = ()


class GivenSettings(_Spec, frozen=True, kw_only=True):
    """The settings that come from a job's options or its job file, and not from convoy.toml."""

    names: tuple[str, ...] = ()
    uncommitted: tuple[UncommittedSettings, ...] = ()
    is_complete: bool = False
    """These are all overrides, so the git worker reads the other settings from the job's commit."""
    fleet_agents: dict[str, bool] = {}
    """The coding agents that convoy.toml may name, and whether each takes a model. Set by the fleet."""
    is_from_command: bool = False
    """The goals come from `convoy run` or the like, so they need no check. It is cleared when the
    settings have been read."""
    goal_details: tuple[GoalDetails, ...] = ()
    """One for each of the job's `goals`, or none. They move to the tasks."""
    from_file: tuple[str, ...] = ()
    """Which of `agent`, `model` and `effort` have come from convoy.toml. Set when that has been read."""
    awaits_file: bool = False
    """The job names its coding agents itself, and has yet to take the rest from convoy.toml."""


class JobMode(Flag):
    """The kinds of tasks that a job has. A job that lists its tasks can have both."""

    FILES = auto()
    """Tasks with a path. Their edits land at once, and `pipeline` reviews and tests each file afterwards."""
    GOALS = auto()
    """Tasks without a path, for coding agents. `pipeline` does not apply to them."""


class JobSpec(_Spec, frozen=True, kw_only=True, dict=True):
    """A job: what to do to which files of which repository, by whom, and within which limits."""

    repository: str
    """A path of a local git repository, or a URL that git can clone."""
    ref: str = "HEAD"
    workspace: str = ""
    """Jobs of one workspace build on each other; derived from repository and ref if empty."""
    branch: str = ""
    """The branch that the workspace is published to; `convoy/<workspace>` if empty."""
    goal: str = ""
    """The instruction for the agents. Not needed if each task has a goal of its own."""
    files: tuple[str, ...] = ()
    """Globs of the files to work on. One of goals, files, tasks, planner or until is needed."""
    exclude: tuple[str, ...] = ()
    tasks: tuple[TaskSpec, ...] = ()
    planner: str = ""
    """A role that plans the tasks from the goal and the files."""
    pipeline: Pipeline = Pipeline()
    on_move: OnMove = OnMove.TELL
    consistency: Consistency = Consistency.EVENTUAL
    strategies: tuple[Strategy, ...] = DEFAULT_STRATEGIES
    overrides: tuple[StrategyOverride, ...] = ()
    human: HumanSpec = HumanSpec()
    prepare: str = ""
    """A shell command that installs what the project depends on. It runs with the internet and without keys,
    once for each content of `prepare_inputs`. Coding agents, tests and the check find its results in their
    checkouts."""
    check: ProjectCheck = ""
    """A shell command, run on the final tree in the sandbox; its exit status decides the job. Or a
    mapping of names to commands, which run side by side."""
    test_command: str = "{python} -m unittest {path}"
    """The command that runs one test file; `{python}` and `{path}` are filled in."""
    test_directory: str = "tests/convoy"
    """The folder in which testers put the test files that they write."""
    max_rounds: int = 3
    """Rounds of one task's work, the first included."""
    task_deadline_seconds: int = 0
    """The time limit of a round; 0: 600, or 3,600 if a task has no path, since coding agents take long."""
    deadline_seconds: int = JOB_SECONDS
    budget: Budget = Budget()
    priority: int = 0
    """A worker's next free slot goes to the waiting task with the highest priority."""
    retry: Retry = Retry()
    directory: str = ""
    """The folder of the repository in which coding agents, `prepare` and the check start; empty: the top."""
    parallel: int = 0
    """The most agents that work for the job at once; 0: as many as the workers run."""
    preflight: bool = True
    """Run `prepare` and start the check before anything lands, and end the job if either can't run."""
    gate: bool = True
    """Land changes only after they have passed the check together. Applies if no task has a path."""
    plan_only: bool = False
    """End the job when its planner has answered, and run none of the tasks."""
    plans_goals: bool = False
    """The planner is a coding agent, so the tasks will have no path. Set when the job is submitted."""
    accept: AcceptSpec = AcceptSpec()
    check_report: str = ""
    """A glob of the JUnit XML files that the check writes, from `directory`. If tests fail already, the gate
    then blames a change only for new failures."""
    recheck: str = ""
    """A shell command that runs the tests in its arguments, and writes `check_report`. The gate uses it to
    find the change that broke them."""
    pull_request: PullRequestSpec | None = None
    """Push the branch when the job ends, and open or update the workspace's pull request."""
    protect: tuple[str, ...] = ()
    """Globs of the files that no agent may create, change or delete."""
    services: dict[str, ServiceSpec] = {}
    """The servers that the tests need, by name. They start in this order, in each sandbox."""
    hooks: str = ""
    """The project's pre-commit hook: `pre-commit`, `husky`, `lefthook` or a shell command. It runs in a
    sandbox on the files that a coding agent has changed."""
    until: str = ""
    """A shell command that lists problems: the finder. It makes the job a campaign, in which the coding
    agents of `pipeline.generate` work until no problem is left."""
    pilot: int = 0
    """The number of tasks after which a campaign waits for a person's approval; 0: it does not wait."""
    forbid_silencing: bool = False
    """A campaign's change never lands if it silences the finder, changes its settings or deletes a file."""
    escalate: str = ""
    """The role that takes over an author's task if that fails, with its draft and the reason."""
    prepare_inputs: tuple[str, ...] = ()
    """Globs of the files on which the result of `prepare` depends, from `directory`. Default: manifests and
    lock files if `convoy init` knows the command, else all files."""
    fresh_check: bool = True
    """Before the job succeeds, `prepare` and the check run on its last commit, and reuse only downloads."""
    groundwork: str = ""
    """The goal of a campaign's first task, such as a shared helper. The other tasks wait for it."""
    models: dict[str, str] = {}
    """The model of a coding agent in this job, by its role. Default: the role's, or else the program's."""
    owner: str = ""
    """The person or program that the job is for. The submitter claims it, and nothing verifies it."""
    labels: dict[str, str] = {}
    """Names and values by which jobs are found, such as `team: payments`."""
    has_default_owner: bool = False
    """A client has filled in `owner`. The job may continue a result from before jobs had owners."""
    group: GroupSpec | None = None
    """The job waits to start in this group, and its coding agents write only in `directory`."""
    given: GivenSettings | None = None
    """The settings of the check that the user has chosen. Later work on the result reads the others from
    convoy.toml again. None: it was not recorded."""
    script: str = ""
    """A shell command that makes the change. It runs once, and an agent only does what it leaves."""
    target: str = ""
    """Identifies a group's target in any clone or spelling: the repository on its server, or without a pull
    request a clone's git directory, and then the folder."""
    lock_files: tuple[str, ...] = ()
    """The lock files above `directory` that a group's agents may also write, from the repository's top."""
    setup: SetupRequest | None = None
    """The job only finds the project's settings. In a group, the next job does its work with them."""
    attachments: tuple[Attachment, ...] = ()
    """The files for all agents of the job. Filled in by `convoy`."""
    internet: bool = False
    """Coding agents may reach public web servers, if their workers allow that."""
    goals: tuple[str, ...] = ()
    """Each of these gets a coding agent: the job's `agent`, or else that of its convoy.toml."""
    agent: tuple[str, ...] = ()
    """The coding agents that get the `goals` one after the other. A single name needs no list."""
    model: str = ""
    """The model of the agent of `goals`."""
    ticket: str = ""
    """A key such as `12` or `SHOP-12`. In a group, the jobs with one repository and key are a target of their
    own, with its own goal, branch and pull request. They share the first one's budget."""
    issue: TicketIssue | None = None
    """The issue of a ticket. Filled in by `convoy tickets`."""
    is_deadline_given: bool = False
    """The user has set `deadline_seconds` to exactly its default. Filled in when the job is read."""
    effort: str = ""
    """The effort of the agents of `goals`: low, medium, high, xhigh or max."""
    efforts: dict[str, str] = {}
    """The effort of a coding agent in this job, by its role. Default: that of the agent's own settings."""
    added_roles: tuple[str, ...] = ()
    """The roles to which goals have moved while the job ran. Filled in by the fleet."""
    outline: tuple[str, ...] = ()
    """A line for each step of `goal`, also for those that earlier jobs have done. Filled in by the fleet."""
    contract: str = ""
    """The text that every step of `goal` gets, such as the interfaces between the steps."""

    def choice_of(self, task: TaskSpec) -> AgentChoice:
        """Return the agent, the model and the effort of a task: its own values, or else the job's."""
        from_file = self.given.from_file if self.given else ()
        return AgentChoice(
            agent=task.role,
            model=self.models.get(task.role, "") if task.model is None else task.model,
            effort=self.efforts.get(task.role, "") if task.effort is None else task.effort,
            from_file=tuple(name for name in from_file if name not in task.fixed),
        )

    def choices_for(self, role: str) -> list[AgentChoice]:
        """Return the different choices of a role's tasks, or the job's own if it lists none."""
        tasks = [task for task in self.tasks if task.role == role] or [TaskSpec(role=role)]
        return list(dict.fromkeys(map(self.choice_of, tasks)))

    def assign(self, task: TaskSpec, choice: AgentChoice) -> TaskSpec:
        """Return `task` with the agent, the model and the effort of `choice`.

        The task names a model or an effort only if that differs from the job's value for the agent.
        """
        usual = self.choice_of(TaskSpec(role=choice.agent))
        return msgspec.structs.replace(
            task,
            role=choice.agent,
            model=None if choice.model == usual.model else choice.model,
            effort=None if choice.effort == usual.effort else choice.effort,
            fixed=tuple(name for name in usual.from_file if name not in choice.from_file),
        )

    def with_default_choice(self, choice: AgentChoice) -> JobSpec:
        """Return the job in which an agent has this model and effort, unless a task names others."""
        models, efforts = choice.over(self.models, self.efforts)
        return msgspec.structs.replace(self, models=models, efforts=efforts)

    @property
    def awaits_settings(self) -> bool:
        """Whether the job's convoy.toml has not been read yet, and may still set its check and its limits."""
        return bool(self.goals) or (self.given is not None and self.given.awaits_file)

    @property
    def authors(self) -> tuple[str, ...]:
        """The roles of the job's planner and of the agents that edit files, each once."""
        planner = self.planner or self.owning_planner
        edits = self.pipeline.generate if self.files or planner or self.until else ()
        return tuple(dict.fromkeys(filter(None, (planner, *edits, *(task.role for task in self.tasks)))))

    @property
    def has_default_deadline(self) -> bool:
        """Whether the user has set no time limit, so that each landing extends the job's."""
        return self.deadline_seconds == JOB_SECONDS and not self.is_deadline_given

    @property
    def changes_nothing(self) -> bool:
        """Whether the job ends with a plan or with settings, and has no branch."""
        return self.plan_only or self.setup is not None

    @property
    def owning_planner(self) -> str:
        """The coding agent that plans the job and then follows its steps; empty if there is none."""
        if self.retry.plan is not None:
            return self.retry.plan.planner
        return self.planner if self.plans_goals and not self.changes_nothing else ""

    @property
    def plan_waits(self) -> bool:
        """Whether a coding agent plans the job, and its user is there to accept the plan."""
        return self.plans_goals and self.human.at_terminal and self.human.waits and not self.changes_nothing

    @property
    def all_attachments(self) -> tuple[Attachment, ...]:
        """The attachments of the job and of its goals."""
        of_goals = (details.attachments for details in self.goal_details)
        return joined(self.attachments, *(task.attachments for task in self.tasks), *of_goals)

    @property
    def goal_details(self) -> tuple[GoalDetails, ...]:
        """The id and the attachments of each of the job's `goals`, in the same order."""
        if self.given and self.given.goal_details:
            return self.given.goal_details
        return (GoalDetails(),) * len(self.goals)

    @property
    def first_agent(self) -> str:
        """The role that plans the job, or else has its first task."""
        roles = (self.planner, *(task.role for task in self.tasks), *self.pipeline.generate)
        return next(filter(None, roles), "")

    @cached_property  # the fold asks for each task
    def mode(self) -> JobMode:
        """Whether the job works on named files, on goals, or on both."""
        mode = JobMode.FILES if self.files or (self.planner and not self.plans_goals) else JobMode(0)
        for task in self.tasks:
            mode |= JobMode.FILES if task.path else JobMode.GOALS
        if self.goals:
            mode |= JobMode.GOALS
        if self.plans_goals or self.until or self.purpose.is_update:
            return mode | JobMode.GOALS
        return mode

    @cached_property
    def purpose(self) -> JobPurpose:
        """Why the job was started."""
        return JobPurpose(
            is_retry=bool(self.retry.job),
            is_follow_up=bool(self.retry.follow_up),
            is_update=self.retry.is_update,
            is_upkeep=bool(self.retry.upkeep),
            is_resumption=self.retry.resumes_target,
        )

    @property
    def finder(self) -> str:
        """The command that lists a campaign's problems: `until`, or that of the continued campaign."""
        return self.until or self.retry.finder

    @property
    def renewed_budget(self) -> Budget:
        """The job's budget, plus the tokens and seconds that were deducted for earlier jobs of its upkeep.

        A job with which a user continues this one gets that full budget.
        """
        deducted = self.retry.deducted
        return msgspec.structs.replace(
            self.budget,
            tokens=self.budget.tokens + deducted.tokens,
            seconds=self.budget.seconds + deducted.seconds,
        )

    @property
    def round_seconds(self) -> int:
        """The time limit of one round of a task, in seconds: the user's, or else the default."""
        if self.setup is not None:
            return self.task_deadline_seconds or SETUP_SECONDS
        return self.task_deadline_seconds or (
            CODING_AGENT_SECONDS if JobMode.GOALS in self.mode else TASK_SECONDS
        )

    @property
    def quiet_seconds(self) -> int:
        """The seconds without progress after which a check is stopped; 0 if the user has limited a round."""
        return 0 if self.task_deadline_seconds else self.round_seconds * 2 // 3


def complete(spec: JobSpec) -> JobSpec:
    """Return the spec with a workspace: its own, or one derived from repository and ref.

    By default a campaign waits for no person to resolve a conflict, since it hands the problems out again.
    """
    if spec.until and spec.strategies == DEFAULT_STRATEGIES:
        spec = msgspec.structs.replace(spec, strategies=DEFAULT_STRATEGIES[:-1])
    if spec.workspace:
        return spec
    return msgspec.structs.replace(spec, workspace=workspace_for(spec.repository, spec.ref))


def parse_label(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not (name and separator):
        raise BadInput("--label", f"{text!r} is not NAME=VALUE", "For example: --label team=payments")
    return name, value


def workspace_for(repository: str, ref: str) -> str:
    """Derive a readable and unique workspace name from a repository and a ref."""
    spelled = repository.rstrip("/").removesuffix(".git").rstrip("/")
    slugs = (_slug(re.split(r"[/:]", spelled)[-1], 40), _slug(ref, 20))
    digest = ids.sha256(f"{spelled}\0{ref}".encode())[:8]
    return "-".join((*(slug for slug in slugs if slug), digest))


def workspace_of_owner(workspace: str, owner: str) -> str:
    """Derive the name of an owner's workspace from one that belongs to somebody else."""
    return "-".join(filter(None, (workspace, _slug(owner, 12), ids.sha256(owner.encode())[:6])))


def _slug(text: str, limit: int) -> str:
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")[:limit].rstrip("-")
