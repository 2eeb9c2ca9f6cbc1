"""The JSON that each command prints, for docs/reference/json.md. The page lists the shapes in this order.

A shape with a `source` is a class that the product prints as it is. Its keys and types are read from that
class, and so is each meaning that is not given here. The other shapes describe dicts that a command builds.
A key that equals one of `CommonKeys` or of its shape's base is linked, and gets no row of its own.
tests/e2e/test_json_output.py compares all of them with real output.
"""

from __future__ import annotations

from typing import Literal, NotRequired

from codeconvoy.orchestrator.actions.applying import apply
from codeconvoy.orchestrator.actions.by_hand import take_over
from codeconvoy.orchestrator.admin.audit.report import Check
from codeconvoy.orchestrator.admin.migration.record_plan import MigrationSummary
from codeconvoy.orchestrator.admin.operations import findings as doctor_findings
from codeconvoy.orchestrator.admin.operations import rebuild, rights
from codeconvoy.orchestrator.views.groups.group import GroupView, TargetRow
from codeconvoy.orchestrator.views.jobs import campaign, plan, public_states
from codeconvoy.orchestrator.views.needs_person import decisions
from codeconvoy.orchestrator.views.needs_person.conflict_sides import Side
from codeconvoy.orchestrator.views.pull_requests import pull_status
from codeconvoy.orchestrator.views.tasks import waiting
from codeconvoy.schemas import dead_letters, events, job_facts, job_spec, job_updates, results
from codeconvoy.schemas import next_step as steps
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job import state
from codeconvoy.schemas.job.reviews.written_tests import KeptTests
from codeconvoy.schemas.job.state_parts import campaign_progress as progress
from codeconvoy.schemas.parts import (
    agent_choice,
    attachments,
    findings,
    gate_records,
    messages,
    plan_records,
    problems,
    project_setup,
    pull_records,
)
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.parts.votes import Ballot
from codeconvoy.schemas.roles import RoleKind
from codeconvoy.schemas.workspace import state as workspace_state
from codeconvoy.workers.llm import prompt_store, provider

SHAPES = []


class Shape:
    """A JSON object, or an enum. Each attribute is a key: its annotation the type, its value the meaning."""

    def __init_subclass__(cls, source=None, names_only=False):
        """`names_only` is for a shape whose keys need no explanation, or have it on another page."""
        cls.source_class = source
        cls.names_only = names_only
        SHAPES.append(cls)


Encoding = Literal["utf-8", "base64"]
Undone = Literal["undone", "partly undone"]


class CommonKeys(Shape):
    """Keys that many objects share. An object has only those that its section names."""

    job_id: str = "The job's id."
    task_id: str = "The task's id."
    round: int = "The round of the task."
    group: str = "The group's name."
    target: str = "The path or URL of a group's target."
    repository: str = "The path or URL of the repository."
    workspace: str = "The name of the workspace."
    path: str = "The file."
    diff: str = "The changes as `git diff` prints them."
    encoding: Encoding = "The encoding of the object's `diff` or `content`."


# Jobs


class Job(Shape):
    """A job at one moment."""

    job_id: str = CommonKeys.job_id
    status: JobStatus = "Whether the job is running, or how it has ended."
    undone: UndoneWork | None = "The work that `convoy undo` has taken back, if any."
    ended: bool = "Whether the status is final."
    reason: str = "Why the job has ended with this status."
    goal: str = "The goal of the whole job; empty if only its tasks have goals."
    repository: str = CommonKeys.repository
    workspace: str = CommonKeys.workspace
    directory: str = "The folder in which agents, `prepare` and the check start; empty for the root."
    preflight: CheckResult | None = "The run of `prepare` and the check before anything landed."
    last_check: CheckResult | None = "The latest check at the job's end. The gate's runs are not included."
    fresh_check: bool = "Whether the job succeeds only after `prepare` and the check pass from scratch."
    prepare_runs: list[PrepareRun] = "The latest runs of `prepare`."
    start: str = "A sentence on the commit and the branch that the job starts from."
    submitted_at: int = "The time of the submission."
    updated_at: int = "The time of the job's latest record."
    elapsed_seconds: float = "The time from the submission to the end, or to now."
    units: dict[state.Stage | Literal["given_up"], int] = (
        "The number of goals or files in each stage, such as `review` or `done`. `given_up` counts the "
        "unfinished ones that a user has stopped or dropped, or that a planner has withdrawn."
    )
    tasks: dict[str, dict[TaskStatus, int]] = "The number of tasks, by role and then by status."
    skipped: list[SkippedFile] = "The files that the job names but can't edit."
    conflicts: dict[str, events.Strategy] = "The strategy at work on each open conflict, by file or goal."
    changed: dict[str, int] = "The number of changed files, by role."
    new_files: list[str] = "The files that coding agents have created."
    dropped_output: list[str] = "The ignored paths whose new or changed files were not kept; globs if many."
    ignored_files: list[IgnoredFile] = "The files that agents have written, but git ignores."
    tests: TestCounts = "The test files that a job of bulk edits has asked for and kept."
    overlaps: list[TaskOverlap] = "The places in which an agent wrote over the work of others."
    troubles: list[Trouble] = "The causes that delay tasks, or made them fail."
    warnings: list[str] = "Warnings, such as requests that an agent's sandbox has refused."
    reports: list[GoalWithReport] = "The reports of its goals."
    answers: list[Answer] = "The final messages of agents that answered a goal or edited nothing."
    plan: list[PlannedTask] | None = "The tasks that the planner has made, if there is one."
    planning: Plan | None = "The plan as it is now, also one that waits for you; null if the job has none."
    questions: list[OpenQuestion] = "The agents' questions that wait for `convoy answer`."
    decisions: list[Decision] = "The changes that wait for `convoy approve` or `convoy reject`."
    owner: str = "Whom the job is for; empty if it has no owner."
    pool: str = "The pool whose workers run the job; empty if it has none."
    labels: dict[str, str] = "The values of its labels, by name."
    retry_of: str = "The id of the job that this one continues, if any."
    rules: list[str] = "The rules that users have given to all agents."
    budget: Budget | None = "The job's limits."
    spent: Spending | None = "The cost so far; null if the job has no budget and no logged call."
    tally: Tally = "Counts of changes, conflicts, reviews and tests."
    branch: str = "The result branch; empty until commits are published on it."
    commit: str = "The commit that has passed the job's check, or else the tip of the branch."
    base_commit: str = "The commit from which the branch starts."
    commits: int = "The number of commits on top of `base_commit`, including those of earlier jobs."
    red_branch: str = "The branch with landed changes that fail the check, if there is one."
    pull_request: PullRequest | None = "The pull request, once a job that has one has ended."
    pull_status: PullStatus | None = "What the pull request waits for. The job's `status` does not cover CI."
    commands: list[str] = "Commands that continue or publish the work of a job that has ended."
    left_in_queue: list[str] = "The ids of the tasks that were cancelled while they waited for the gate."
    weakened: list[TaskFinding] = "The tests, or parts of the check, that landed changes have weakened."
    changed_tests: list[str] = "The tests that agents have adapted to the code without weakening them."
    campaign: Campaign | None = "The progress of a campaign; null for other jobs."
    facts: int = "The number of the job's records on the log. It grows with every update."
    queued: bool = "The job waits for room among its owner's open jobs. Its `status` is `running`."
    paused: str = "Why the job can't run at present; empty if it can."
    paused_seconds: float = "The total time for which the job was paused."


class WatchedJob(Job):
    """A job that a command follows."""

    gate: Gate | None = "The state of the gate; null if the job has none."
    next_step: NextStep | None = "What to do next with the job's result; null until the job ends."


class JobStatus(Shape, source=job_facts.JobStatus):
    """The status of a job. All values but the first two are final."""

    RUNNING = "The job is at work."
    ENDING = "No more work starts. The job is finishing, for example by publishing its branch."
    SUCCEEDED = "All work is done and on the branch, except goals that you gave up, and the checks pass."
    PARTIAL = "A goal has failed or is incomplete, or a check could not start. The rest is done."
    FAILED = "The job has failed; its reason says why."
    CANCELLED = "A user has cancelled the job, or has stopped all of its goals."
    BUDGET_EXHAUSTED = "The budget was used up before the work was done."
    TIMED_OUT = "The job's deadline has passed."


class UndoneWork(Shape):
    """The changes of a job that `convoy undo` has taken back."""

    status: Undone = "Whether all changes were taken back, and no unfinished goal is left."
    files: list[str] = "The files in which changes were taken back."
    left: list[str] = "The files that still have changes of the job."
    tasks: dict[str, Undone] = "The same status for each affected task, by its id."


class CheckResult(Shape, source=results.Checked):
    """A run of the job's check, in the preflight or at the job's end."""

    passed = "Whether the check has passed."
    executed = "Whether the command could be run at all."
    exit_code = "The command's exit code."
    detail = "The end of the command's output."
    reason = "The verdict of a preflight, or the cause of a failed final check."
    remedy = "What to do if the preflight has failed."
    snapshot = "The number of the change whose files were checked; -1 if it was not recorded."
    is_red = "Whether the preflight's check ran to its end and failed."
    checks_nothing = "Whether the check failed without naming tests, so it can't show what a change breaks."
    seconds = "The duration of the preflight's check."
    is_remembered = "Whether the run was skipped because the same files have passed before."
    earlier_failure = "If the check has passed, but failed on the same files before: the cause."
    cause = "One line on why the preflight's check has failed."
    needs_report = "Whether the remedy asks for a test report, because the check has left no usable one."


class PrepareRun(Shape, source=state.PrepareRun):
    number = "The number of the run within the job, from 1."
    task_id = "The task for which it ran."
    round = CommonKeys.round


class CheckWrites(Shape, source=project_setup.CheckWrites):
    """The files that the check writes without any edit, except those that git ignores."""

    rewritten = "The new entry of each committed file that it has changed; null if it has deleted the file."


class CheckCounts(Shape, source=project_setup.CheckCounts, names_only=True):
    """The numbers of tests in a check's report."""


class UncountedCheck(Shape, source=gate_records.UncountedCheck, names_only=True):
    """Another folder's check that could not start, or that fails without the result too."""


class SkippedFile(Shape, names_only=True):
    """A file that a job names but can't edit."""

    path: str
    reason: str


class IgnoredFile(Shape, names_only=True):
    """A file that an agent has written and git ignores. It is in the task's draft, but not on the branch."""

    task_id: str
    path: str


class TestCounts(Shape, source=KeptTests, names_only=True):
    """The numbers of a job's test files. The missing ones are counted by cause."""


class Overlap(Shape, source=results.Overlap):
    """A change that landed while an agent worked, and that the agent's version of a file lacked."""

    path = CommonKeys.path
    change = "The number of the change that was missing."
    is_undone = "True if the agent knew the work, and it is gone; false only in old logs."


class TaskOverlap(Overlap):
    """An overlap with its task."""

    task_id: str = "The task whose agent wrote over the change."


class Trouble(Shape, source=waiting.RoleTrouble, names_only=True):
    """A cause that delays some tasks of a role, or made them fail. Open ones are tried again."""


class CommentAnswer(Shape, names_only=True):
    """An agent's answer in Markdown to the numbered comment of a review."""

    number: int
    text: str


class Attachment(Shape, source=attachments.Attachment):
    name = "The path or the link by which the user or the agent has named the file."
    sha256 = "The hash of its content."
    size = "Its size in bytes."
    picture_format = "`png`, `jpeg`, `gif` or `webp`; empty for any other file."
    is_optional = "A text on a forge links to it, so a role that can't open files works without it."


class Report(Shape):
    """A coding agent's [report](../guides/agents.md#read-its-report) on its goal, over all its jobs."""

    did: str = "What the agent did."
    tested: str = "How it tested that."
    pr_title: str = "The title that it has written for the pull request, if any."
    pr_description: str = "The description that it has written for the pull request, if any."
    caveats: list[str] = "What it guessed or left undone, and has not resolved since."
    notes: list[str] = "The parts of the agent's message that fit no other key. They may contain caveats."
    answers: list[CommentAnswer] = "Its answers to the comments of the latest review."
    is_incomplete: bool = "Whether it has declared that a part of the goal is missing."
    further_work: list[str] = "Work that no step of its plan covers, until the planner has acted on that."
    earlier: list[str] = "The texts that later reports have replaced, the newest first."
    pictures: list[Attachment] = "The pictures that it has shown since the latest follow-up began."
    memory: dict[str, str] = "The files that it has written to [its memory](agents.md#memory), by name."


class GoalWithReport(Report):
    """The report of one goal of a job."""

    goal_id: str = "The id that the goal keeps for life."
    title: str = "The goal's first line of prose as plain text, or its file."


class Answer(Shape, names_only=True):
    """The final message of a coding agent that has answered its goal, or explains why it edited nothing."""

    task_id: str
    goal: str
    answer: str


class PlannedTask(Shape, source=job_spec.TaskSpec, names_only=True):
    """A task with the [fields of a job file](job-file.md#tasks)."""


class Plan(Shape, source=plan.PlanView):
    """The plan of a planner, or the tasks of a job file that share a `contract`."""


class PlanStep(Shape, source=plan_records.StepStatus):
    """A step of a plan."""

    id = "The step's `id` in the plan. A step without one has its number, as in `#3`."
    title = "The start of the step's goal."
    state = "The step's state."
    needs = "The ids of the steps that must be done first."
    together = "The name of the step's set; empty if it lands alone."
    detail = "In the update `step_ended`, the agent's report or the reason for a failure. Otherwise empty."
    is_earlier = "Whether the step has no task in this job: you have removed it, or an earlier job had it."


class StepState(Shape, source=plan_records.StepState):
    """The state of a step of a plan."""

    RUNNING = "The step's agent works, or its change is being checked."
    DONE = "The step has landed, or needed no change."
    FAILED = "The step has failed, or has reached a limit."


class PlanRevision(Shape, source=plan_records.PlanRevision):
    added = "The new steps."
    rewritten = "The steps that had not started, and have got another goal or other needs."
    withdrawn = "The steps that the planner has given up."


class PlanVerdict(Shape, source=plan_records.PlanVerdict):
    """The planner's conclusion on the whole request."""


class OpenQuestion(Shape, names_only=True):
    """A question that waits for `convoy answer`. `question` is its number within the task, from 1. With
    `is_blocker`, the agent is blocked, and the text explains why.
    """

    task_id: str
    question: int
    text: str
    is_blocker: bool


class Decision(Shape, source=decisions.OpenDecision):
    job_id = CommonKeys.job_id
    path = "The file, if the vote is about one file."
    goal = "The author's goal."
    ballots = "The reviewers' votes."
    deadline = "The time at which the change is rejected if nobody has decided; 0 if it is not set yet."


class Vote(Shape, source=Ballot):
    approved = "The vote; null if the voter has failed."
    comments = "The voter's comments, or the reason for its failure."
    is_arbiter = "Whether the voter has decided a split vote."
    task_id = "The task in which the vote was cast."


class Budget(Shape, source=job_spec.Budget, names_only=True):
    """The [budget of a job file](job-file.md#limits)."""


class Spending(Shape):
    """The model calls of a job. A call adds its cost when it ends, or an estimate if the job ends first."""

    usd: float = "The cost in dollars."
    tokens: int = "The tokens, input and output; counted only if the job has a budget."
    seconds: float = "The total duration of the calls; counted only if the job has a budget."
    calls: int = "The number of calls; counted only if the job has a budget."
    assumed_usd: float = "The part of `usd` that is assumed, because a price or the usage was unknown."
    turns_usd: dict[str, float] = (
        "The part of `usd` that coding agents have spent, by the reason for the turn."
    )
    further_turns_usd: float = (
        "The cost of all turns except `first`, `message` and `helper`, without `expired_caches_usd`."
    )
    expired_caches_usd: float = (
        "The part of `usd` that was paid because caches expired while the fleet waited."
    )


class Tally(Shape, source=state.Tally):
    """Counts of what has happened in a job."""

    proposals = "Proposals by outcome, such as `landed`, `merged`, `unchanged`, `sent_back` or `refused`."
    approvals = "Reviews that approved."
    rejections = "Reviews that rejected."
    tests_written = "Test files that testers have written."
    tests_run = "Runs of those tests."


class PullRequest(Shape, source=results.PullRequestLink):
    """The pushed branch of a workspace, and its pull request."""

    settings = "The remotes and the base branch."
    number = "The pull request's number; 0 if there is none yet, or the host is not a known forge."
    is_draft = "Whether codeconvoy has last set it to be a draft. A person may have changed that since."
    jobs = "The ids of the jobs that its description covers."
    note = "A note, for example on a part of the description that was not updated."
    problem = "Why the latest job could not push or update the pull request, with the remedy."


class PullStatus(Shape, source=pull_status.PullStatus):
    """The fleet's latest report on a pull request."""


class PullTurn(Shape, source=pull_status.PullActor):
    """Who has to act next on a pull request."""


class PullStage(Shape, source=pull_records.PullStage):
    UNKNOWN = "The fleet has not looked yet, or the forge has not answered."
    CI = "It waits for checks."
    FIX = "It waits for the fix of a red check or a comment."
    CONFLICT = "It needs the new commits of its base."
    CHANGES_REQUESTED = "A reviewer has requested changes."
    REVIEW = "It waits for a review."
    MERGE = "It waits only for the merge."
    PERSON = "The fleet can't go on without a person."
    MERGED = "It was merged."
    CLOSED = "It was closed without a merge."


class PullOutcome(Shape, source=job_updates.PullOutcome, names_only=True):
    """The [state of a pull request whose last check is CI](../guides/submitting.md#wait-for-ci)."""


class PullRequestSettings(Shape, source=job_spec.PullRequestSpec, names_only=True):
    """The [fields of a job file](job-file.md#pull-request) with which a pull request was last updated."""


class CiSettings(Shape, source=job_spec.CiSpec, names_only=True):
    """The [settings of CI as the last check](job-file.md#pull-request)."""


class IssueLink(Shape, source=job_spec.IssueLink, names_only=True):
    """An [issue that a pull request closes](job-file.md#pull-request)."""


class Feedback(Shape, source=job_spec.SentFeedback):
    key = "The identifier of the comment or CI result."
    task_id = "The task that is to fix it."


class Finding(Shape, source=findings.CheckFinding):
    kind = "How it was weakened."
    name = "The test, file or line."
    reason = "The reason that the agent gave; empty if it gave none."


class TaskFinding(Finding):
    """A finding with its task."""

    task_id: str = "The task that made the change."


class FindingKind(Shape, source=findings.FindingKind):
    """The way in which a change weakens a test, the check or a campaign's finder."""

    SKIPPED = "The test is now skipped."


class Gate(Shape):
    """The state of a workspace's [gate](../guides/gate.md)."""

    queue: list[QueuedProposal] = "The proposals that wait for the check, the oldest first."
    running: list[RunningCheck] = "The checks that are running."
    green: int | None = "The number of the last change whose snapshot has passed the check."
    red: int | None = "The number of the last change whose snapshot has failed, unless one has passed since."
    red_counts: CheckCounts | None = "The tests of that failed run, if the check writes a report."
    runs: int = "The number of finished runs of the check."
    flaky: int = "The number of times that the same files have failed and then passed."
    flaky_tests: list[str] = "The tests that failed the last such time, if the check writes a report."
    is_warm: bool = "Whether `green` has passed only with caches, and still needs a run from scratch."


class QueuedProposal(Shape, source=workspace_state.QueueEntry):
    job_id = CommonKeys.job_id
    task_id = CommonKeys.task_id
    round = CommonKeys.round
    since = "The time at which it was proposed."
    edited = "The files that it edits, if its task may claim files."


class RunningCheck(Shape, names_only=True):
    """A run of the gate's check that has not ended. It tests the proposals of `tasks` on top of the change
    with the number `head`.
    """

    head: int
    tasks: list[str]
    since: int


class Campaign(Shape):
    """The progress of a [campaign](../guides/campaigns.md)."""

    until: str = "The finder's command."
    start: int | None = "The number of problems at the start; null until the finder has run."
    left: int | None = "The number of problems now; null until the finder has run."
    revealed: int = "The sum of all rises of that number, as when a fix reveals further problems."
    curve: list[CountPoint] = "The number of problems over time, in at most 200 points."
    usd_per_problem: float | None = "The cost of one fix; null until the number has fallen."
    forecast: Forecast | None = "The estimate for the rest; null before the first fix and after the last."
    pilot: progress.Pilot = "The stage of the pilot. While it is `waiting`, `convoy approve` continues."
    resisting: int = "The number of problems on which tasks have failed."
    resisted: list[ResistingProblem] = "The first of those problems."
    miscount: Miscount | None = "Set if the finder prints a total that differs from the problems read."
    accepted: int = "The number of problems that users have accepted. No other count includes them."
    silenced: list[TaskFinding] = "The places in which landed changes hide problems."


class CountPoint(Shape, source=progress.CountPoint, names_only=True):
    """The number of problems at one time."""


class Forecast(Shape, source=campaign.Forecast, names_only=True):
    """An estimate for the remaining problems, if they are as hard as the fixed ones."""


class ResistingProblem(Shape, source=campaign.Resisted, names_only=True):
    """A problem on which a task has failed, perhaps in an earlier job. `accept` is the line that accepts
    it as a false positive.
    """


class Problem(Shape, source=problems.Problem):
    path = "The file, from the root of the repository; empty if the finder names none."
    line = "The line; 0 if the finder names none."
    column = "The column; 0 if the finder names none."


class Miscount(Shape, source=progress.Miscount, names_only=True):
    """The total that a finder has printed, and the differing count of problems in its output."""


# Starting and steering jobs


class SubmittedJob(Shape):
    """A job that has been handed to the fleet."""

    job_id: str = CommonKeys.job_id
    workspace: str = CommonKeys.workspace
    workspace_is_final: bool = "False if the fleet may still choose another workspace."
    tasks: int = "The number of tasks; 0 if a planner or a finder is still to make them."


class Preview(Shape):
    """The work that a job would do."""

    repository: str = CommonKeys.repository
    commit: str = "The commit that the job's `ref` points to."
    workspace: str = "The workspace that the job names. If it names none, the fleet may choose another."
    files: list[str] = "The files that the job selects."
    absent: list[str] = "The named files that don't exist yet, and may be created."
    skipped: list[SkippedFile] = "The files that the job names but can't edit."
    tasks: list[PlannedTask] = "The tasks."
    agents: list[ChosenAgent] = "Who would work on each task."
    planner: str = "The role that would plan the tasks, if any."


class ChosenAgent(Shape, source=agent_choice.AgentChoice, names_only=True):
    """Who works on a task. `from_file` names the values that follow convoy.toml."""


class CampaignPreview(Shape):
    """The problems that a campaign would work on."""

    repository: str = CommonKeys.repository
    commit: str = "The commit that the job's `ref` points to."
    workspace: str = CommonKeys.workspace
    problems: list[Problem] = "All problems that the finder lists."
    accepted: int = "The number of further problems that users have accepted."
    is_partial: bool = "Whether the finder has stopped early, so that there may be more problems."
    own_total: int | None = "The total that the finder has printed, if it differs from the problems read."
    tasks: list[CampaignTask] = "The tasks into which the problems would be split."


class CampaignTask(Shape, names_only=True):
    """A task that a campaign would start. If the task is to find the common cause of problems with the same
    message, `equal` is the number of those problems, and otherwise 0.
    """

    title: str
    problems: list[Problem]
    equal: int


class SavedPlan(Shape, names_only=True):
    """A plan that a job has made, and the absolute path of its job file."""

    job_id: str
    file: str
    plan: list[PlannedTask]


class FleetStatus(Shape):
    """The fleet of this directory, and its jobs."""

    fleet: Literal["on_demand", "standing", "external", "stopped"] = (
        "`standing` is a fleet of `convoy up`; `external` is set by `CONVOY_KAFKA` and `CONVOY_REDIS`."
    )
    stops_in_seconds: float | None = "The time until an idle fleet on demand stops."
    pid: int | None = "The process id of a local fleet."
    board: str | None = "The link to the board, with its token, if one is running."
    jobs: list[Job] = "The open jobs, and the latest ended ones."
    result: BranchResult | None = "The result of the current branch; null if no job has worked for it."
    other_results: list[BranchResult] = "The results of other branches that wait for something."


class BranchResult(Shape):
    """The result of one of your branches."""

    repository: str = CommonKeys.repository
    branch: str = "Your branch."
    owner: str = "The owner of the result; empty if it has none."
    result_branch: str = "The branch that holds the result; empty until it is chosen."
    goals: list[ResultGoal] = (
        "The goals that are pending, and the others of the latest workspace. Once those are applied, also "
        "the applied goals of the 24 hours before the latest job."
    )
    pull_requests: list[PullStatus] = "The open pull requests, and those of these goals."
    problem: str = "Why the latest job has not succeeded, if none of its goals shows that."
    left_out: str = "A sentence on goals with their own pull request or workspace, which need an id to apply."
    next: str = "The command that comes next; empty if nothing is left to do."
    before_next: str = "What a person must do before that command can help, such as raising a ceiling."
    next_step: NextStep = "The same step, with its kind."


class NextStep(Shape, source=steps.NextStep):
    """The [next step](../guides/results.md#follow-the-next-step) of a result."""


class StepKind(Shape, source=steps.StepKind):
    """The kind of action that a result needs next. Later versions may add kinds."""


class Goal(Shape):
    """A goal as it is now, after later jobs and on your branch."""

    id: str = "The id that the goal keeps for life; empty until its first task exists."
    title: str = "Its first line of prose as plain text, or its file."
    state: ResultState = "Whether the goal is ready, applied, or waits for something."
    detail: str = "The state in words for people."
    report: Report | None = "Its agent's report, if there is one."
    blocker: str = "If the goal's agent is blocked, its explanation."


class ResultGoal(Goal):
    """A goal of a result."""

    job_id: str = "The last job that has worked on it."


class ResultState(Shape, source=public_states.ResultState):
    """The state of a goal in a result: whether it is ready, applied, or waits for something."""


class ListedJob(Job):
    """A job in a list."""

    goals: list[Goal] = "Its goals."


class Recipient(Shape):
    """The running job that has received a message, a rule or a retry."""

    job_id: str = CommonKeys.job_id
    task_id: NotRequired[str] = "The task. The key is absent for a rule, which goes to all agents."


class StoppedTask(Shape):
    """The outcome of cancelling one task."""

    job_id: str = CommonKeys.job_id
    task_id: str = CommonKeys.task_id
    status: TaskStatus = "The task's status now."
    is_stopped: bool = "True if it is stopped, or will be unless it lands first; false if it ended otherwise."


class CastVote(Shape, names_only=True):
    """A person's decision on a split vote or on a campaign's pilot. For a split vote, `task_id` is the
    arbiter's task. For a pilot, it is empty.
    """

    job_id: str
    task_id: str
    approved: bool


# Tasks


class Task(Shape):
    """A task at one moment."""

    task_id: str = CommonKeys.task_id
    goal_id: str = "The id of the first of the tasks that it continues, or else its own."
    job_id: str = CommonKeys.job_id
    workspace: str = CommonKeys.workspace
    job_status: JobStatus = "The status of the job."
    role: str = "The role that does the task."
    model: str = "The model that its agent calls, if known."
    effort: str = "The effort of that model, if known."
    path: str = "The file to work on; empty if a coding agent finds the files."
    goal: str = "The task's goal."
    id: str = "The task's `id` in the job file or the plan, if it has one."
    needs: list[str] = "The `id` of each task that must be done first."
    priority: int = "The task's priority."
    round: int = "The present round, from 1."
    status: TaskStatus = "What the task waits for, or how it has ended."
    undone: str = "`undone` or `partly undone` after `convoy undo`; otherwise empty."
    reason: str = "Why the task has this status, for example why it has failed."
    is_stopped: bool = "Whether this one task was stopped, for example by `convoy cancel`."
    escalated_from: str = "The role that failed at the task before this one took over, if any."
    trouble: str = "The last failure that kept the task from being done, or its tests from passing."
    changed: list[str] = "The files that its landed changes have edited."
    answer: str = "The agent's final message, if it answers the goal or explains why nothing was edited."
    report: Report | None = "The report on the task's whole goal, if there is one."
    question: Question | None = "The agent's question, while it has no answer."
    messages: list[Message] = "The users' messages to the agent, the oldest first."
    delivered: int = "The number of the last message that the agent has read."
    deadline: int = "The time at which the present wait ends; 0 if there is none."


class ListedTask(Task):
    """A task in a list."""

    waiting: str = "What the task waits for, such as another task or the gate, if `trouble` doesn't say it."


class TaskDetails(Task):
    """A task with its history."""

    votes: list[Vote] = "All votes on the task's proposals, the oldest first."
    calls: list[ModelCall] = "The model calls that are still stored."


class TaskStatus(Shape, source=state.TaskStatus):
    """The status of a task. The last four values mean that it has ended."""

    DONE = "The task has succeeded."
    FAILED = "The task has failed."
    CANCELLED = "The task was stopped, or its job has ended first."
    VOIDED = "The round was given up, and the detector has not confirmed that yet."


class Question(Shape, source=messages.AgentQuestion):
    number = "The number of the question within the task, from 1."
    text = "The question."


class ReviewComment(Shape, source=messages.ReviewComment):
    text = "The comment, in Markdown."
    workspace = "The workspace of the result that the reviewer has read."


class Message(Shape, source=messages.UserMessage):
    number = "The number of the message, from 1. The count continues in retries and follow-ups."
    text = "The message."
    by = "The sender."
    is_follow_up = "Whether the task was already done when the message arrived."
    is_rule = "Whether the message went to all agents of the job, or is relayed."


class ModelCall(Shape, source=prompt_store.KeptCall):
    at = "The time at which the call ended."
    round = CommonKeys.round
    provider = "The provider."
    model = "The model."
    prompt = "The SHA-256 of the prompt as it was sent."
    outcome = "Why the reply ended, or the kind of failure, or `cancelled`."
    reason = "Why the call has failed, if it has."
    usage = "The tokens and the cost."
    usage_estimated = "Whether the usage is an estimate."
    request_id = "The id that the model's server gave the request."
    seconds = "The duration."
    recorded = "Whether the reply to an earlier, equal prompt was reused at no cost."
    kept: bool = "Whether the prompt is still stored."
    asked: NotRequired[Prompt | None] = "The prompt. The key is present only with `--prompts` or `--prompt`."
    answered: NotRequired[str | None] = "The reply. The key is present only together with `asked`."


class Usage(Shape, source=events.Usage, names_only=True):
    """The tokens and the cost of one or more model calls. `tokens_cached` are input from the cache."""


class Prompt(Shape, source=prompt_store.KeptPrompt, names_only=True):
    """A prompt as it was sent to a model. Settings that were not sent are null."""


class PromptMessage(Shape, source=provider.Message, names_only=True):
    """One message of a prompt, by the `user` or the `assistant`."""


class TranscriptEntry(Shape):
    """One text in the conversation of a coding agent."""

    at: int = "The time."
    round: int = CommonKeys.round
    kind: Literal[*(kind.value for kind in prompt_store.EntryKind), "status"] = (
        "A message to or from the agent, a tool call, its output or edit, or a new status of the task."
    )
    text: str = "The text."


class TaskPatch(Shape, names_only=True):
    """The edits of one task's agent. `missing` has the edited files that the diff lacks, with the
    reasons.
    """

    task_id: str
    encoding: Encoding
    diff: str
    missing: dict[str, str]


class CommandOutput(Shape, names_only=True):
    """The output of `prepare`, the check or tests in one round of a task. `about` is the task's file
    or goal, or the word `check`.
    """

    task_id: str
    round: int
    role: str
    about: str
    output: str


class Resolution(Shape):
    """The outcome of a proposal that a person has made."""

    answer: AnswerKind = "`landed` if the proposal has landed."
    change: int = "The number of the change that has landed, or else of the workspace's latest change."
    reason: str = "Why the proposal has not landed."
    published: str = "A sentence on where the result is, or why it is not published; may be empty."


class Rescue(Resolution):
    """The outcome of proposing a task's draft."""

    task_id: str = CommonKeys.task_id
    check_output: str = "The end of the check's output, if the draft has failed at the gate."
    weakened: list[Finding] = "The tests, or parts of the check, that the draft weakens."
    missing: dict[str, str] = "The edited files that the proposal lacks, each with the reason."


# Results


class Diff(Shape):
    """The changes of a job or of one goal, with those of its retries and follow-ups."""

    job_id: str = "The last of the jobs that made the changes."
    task_id: str = "A task of the goal; empty for the diff of a whole job."
    files: list[str] = "The changed files."
    is_undone: bool = "Whether `convoy undo` has taken all of the changes back."
    encoding: Encoding = CommonKeys.encoding
    diff: str = CommonKeys.diff
    notes: list[str] = "Sentences on anything that the diff lacks, or includes in addition."
    apply_also_brings: list[str] = "A phrase for each piece of other work that `convoy apply` would merge."
    other_jobs: list[str] = "The ids of the jobs that this other work is from."
    drafts: list[Draft] = "The edits of agents that have not landed."


class Draft(Shape):
    """The edits of a task that have not landed."""

    task_id: str = CommonKeys.task_id
    is_current: bool = "False if the agent may have made further edits since."
    encoding: Encoding = CommonKeys.encoding
    diff: str = CommonKeys.diff


class Applied(Shape, source=apply.Applied):
    """The outcome of merging a job's result into the current branch."""

    job_id = CommonKeys.job_id
    outcome = "After `conflicts`, the working tree has conflict markers, and nothing is committed."
    conflicts = "The files with conflicts."
    summary = "A sentence on the outcome."
    notes = "Sentences on work that was left out or merged in addition, and on the next step."
    other_jobs = "The ids of the other jobs whose work was merged too."


class Worktree(Shape, source=take_over.Opened):
    """A git worktree with the result of a job, or with the draft of a task."""


class Undo(Shape):
    """The outcome of taking back a job or a goal."""

    change: int = "The number of the change that takes the work back."
    summary: str = "The title of that change."
    published: str = "A sentence on where the result is, or why it is not published."
    still_on: str = "Your current branch, if it still has the work. `convoy apply` then takes it out."


class Publication(Shape):
    """The outcome of publishing a job again."""

    published: str = "A sentence on where the result is, or why it is not published."


class TargetPublication(Shape, names_only=True):
    """The outcome of publishing one target of a group. `name` is that of its row, and `published` a
    sentence.
    """

    target: str
    name: str
    published: str


class GroupPublication(Shape, names_only=True):
    """The outcome of publishing a group."""

    group: str
    targets: list[TargetPublication]


class TargetDiff(Shape, names_only=True):
    """The changes of one target of a group; null if it has no job, or if they can't be read."""

    target: str
    name: str
    changes: Diff | None
    error: str


class GroupDiff(Shape, names_only=True):
    """The changes of a group."""

    group: str
    targets: list[TargetDiff]


class PullRequestFix(Shape):
    """The outcome of working on the feedback of a pull request."""

    pull_request: str = "The URL of the pull request."
    state: PullRequestState = "The state of the pull request."
    rounds: int = "The number of jobs that were started."
    replies: int = "The number of replies that were posted."
    spent_usd: float | None = "The cost in dollars; null if there is no budget."
    stopped: str = "Why the command has stopped early; empty if it has not."
    unsent_replies: int = "The number of replies that could not be posted."
    skipped: list[str] = "A line for each source of feedback that could not be read, or is not for an agent."


class Conflict(Shape):
    """A conflict that waits for a person."""

    workspace: str = CommonKeys.workspace
    job_id: str = "The job; empty for a commit or a rescued draft."
    task_id: str = CommonKeys.task_id
    round: int = CommonKeys.round
    path: str = "The task's file; empty for a commit, and if a coding agent has found the files."
    files: list[str] = "The files that a coding agent has edited."
    deadline: int = "The time at which the wait ends; 0 for never."
    reason: str = "Why the conflict could not be resolved automatically."


class ConflictDetails(Conflict):
    """A conflict with both of its sides."""

    summary: str = "The title of the proposal."
    files: list[ConflictingFile] = "The conflicting files, as objects instead of paths."


class ConflictingFile(Shape, names_only=True):
    """A file that can't be merged. `diffs` has the lines of each side: `ours`, which is the workspace,
    and `theirs`.
    """

    path: str
    reason: str
    diffs: dict[Side, list[str]]


# Groups


class Group(Shape, source=GroupView):
    """A [group](../guides/groups.md) of jobs."""

    group = CommonKeys.group
    owner = "The owner of its jobs."
    spent_usd = "The cost of all its jobs."
    budget_usd = "Its budget; 0: none."
    is_working = "Whether a target works or is about to. Otherwise the group waits for a person or for CI."
    next = "The command that continues the group, if there is one."
    before_next = "What a person must do before `next` can help; usually empty."
    warning = "Why the state of a pull request could not be read."
    targets = "A row for each target."
    is_finished = "Whether the fleet has done all that was asked for. People may still have to merge."
    merged = "The number of merged targets."
    problems = "The problems on the bases that were counted, without dropped targets; null if none was."
    earlier_tickets = "The number of finished tickets that are no longer in `targets`, by state."
    awaits_approval = "Whether the pilot has succeeded, and the other targets wait for its approval."


class GroupTarget(Shape, source=TargetRow):
    """A repository, folder or ticket of a group."""

    target = CommonKeys.target
    name = "The part of `target` that differs from the other targets."
    state = "One of the [states of a target](groups.md#states)."
    reason = "What it waits for, or why it has not succeeded."
    job_id = "Its current job; empty if it has none."
    problems = "The number of problems on the target's base; null if the finder has not run."
    ticket = "Its key, if it is a ticket."
    title = "The start of a ticket's goal."
    question = "The question with which a ticket's agent has stopped; empty if there is none."
    budget_usd = "The amount for all jobs of a ticket; 0 if it has none, or has not read its settings."
    branch_problems = "The number of problems that the finder lists with the target's changes."
    turn = "The party that has to act next."
    next = "The command that continues it, if its work has stopped or waits for the user."
    before_next = "What a person must do before `next` can help; usually empty."
    failure = "A text that is equal for targets that have failed in the same way; empty without a failure."
    spent_usd = "The cost of its jobs."
    branch = "The branch with its changes, if any."
    pull_request = "The URL of its pull request, if any."
    pull_status = "What its pull request waits for."


class TriedTarget(Shape):
    """A target in a dry run."""

    target: str = CommonKeys.target
    name: str = "The part of `target` that differs from the other targets."
    check: str = "Its check."
    state: Literal["ready", "clean", "red", "unusable", "setup"] = (
        "Agents would work if it is `ready`. With `setup`, its settings would be looked for first."
    )
    problems: int | None = "The number of problems that the finder lists; null if it has not run."
    reason: str = "Why it is red or unusable."


class GroupPreview(Shape, names_only=True):
    """The dry run of a group."""

    group: str
    targets: list[TriedTarget]


# History


class Explanation(Shape):
    """The origin of one line."""

    path: str = CommonKeys.path
    line: int = "The line's number, from 1."
    text: str = "The line."
    change: Change = "The change that wrote the line."
    goal: str = "The goal of the task that made the change."
    job_status: JobStatus | None = "The status of its job; null if it belongs to none."
    reads: list[str] = "The other files that the author had read."
    overlaps: list[Overlap] = "The concurrent work that the author had written over."
    usage: Usage | None = "The cost of the change."
    before: list[Change] = "The earlier changes of the file that it builds on, the latest first."
    reviews: list[Event] = "The reviews of the file that cover the change."
    votes: list[Vote] = "The votes by which the change was accepted."
    earlier_votes: list[Vote] = "The votes on earlier versions of the change."
    tests: list[Event] = "The test runs of versions that include the change."
    calls: list[ModelCall] = "The model calls that are still stored."


class Change(Shape):
    """A proposal that has landed."""

    number: int = "The number of the change in its workspace, from 1."
    job_id: str = "The job; empty if the change belongs to none."
    task_id: str = CommonKeys.task_id
    round: int = CommonKeys.round
    role: str = "The author's role."
    agent_id: str = "The worker or person that made the change."
    summary: str = "The title."
    timestamp: int = "The time of the change."
    snapshot: int = "The number of the last change that the author had seen."
    commit: str = "The commit, if the change was imported from git."
    merged_by: events.Strategy | None = "The strategy that resolved its conflict, if it had one."
    rules: list[str] = "The rules that a structural merge has used."


class FileState(Shape):
    """A file as one change left it."""

    workspace: str = CommonKeys.workspace
    path: str = CommonKeys.path
    change: int = "The number of the last change of the file; 0 if it is as in the base commit."
    deleted: bool = "Whether the file was deleted."
    blob: str | None = "The id that git gives the content."
    mode: events.Mode | None = "The kind of file."
    encoding: Encoding = CommonKeys.encoding
    content: str | None = "The content."


class Event(Shape, source=events.Event):
    """A fact about one file."""

    event_id = "The event's id."
    event_type = "What has happened."
    workspace = CommonKeys.workspace
    file_path = "The file."
    job_id = "The job; empty if the event belongs to none."
    task_id = CommonKeys.task_id
    round = CommonKeys.round
    agent_id = "The worker or person that made the proposal."
    role = "The author's role."
    timestamp = "The time. Order events by `proposal`, because clocks differ."
    summary = "The title of the proposal."
    usage = "The cost of the proposal."
    payload = "The details, which depend on `event_type`."


class EventType(Shape, source=events.EventType):
    """The kind of an event."""

    CODE_GENERATED = "A change has created the file."
    CODE_MODIFIED = "A change has edited the file."
    FILE_DELETED = "A change has deleted the file."
    TEST_WRITTEN = "A tester has written the file."
    CODE_REVERTED = "Earlier edits of the file were taken back."
    FILE_IMPORTED = "A person has committed the file with git."
    CONFLICT_DETECTED = "A proposal edits the file, which has changed since the proposal's snapshot."
    RESOLUTION_FAILED = "That proposal could not be merged."
    CONFLICT_RESOLVED = "That proposal was merged, and has landed."
    REVIEW_SUBMITTED = "A reviewer has voted on the file."
    TEST_EXECUTED = "The tests in the file were run."
    CONTEXT_STALE = "The file has changed after the author of another change had read it."


class FileChanged(Shape, source=events.FileChanged):
    """The payload of an event that creates, edits or deletes a file."""

    before = "The file before the change; null if it did not exist."
    after = "The file after the change; null if it was deleted."


class ConflictDetected(Shape, source=events.ConflictDetected):
    strategy = "The strategy that is tried now."
    number = "The number of this attempt, from 1."
    tried = "The strategies that have failed."


class ResolutionFailed(Shape, source=events.ResolutionFailed):
    reason = "Why it could not be merged."
    tried = "The strategies that have failed."


class ConflictResolved(FileChanged, source=events.ConflictResolved):
    before = FileChanged.before
    after = FileChanged.after
    strategy = "The strategy that has succeeded."
    tried = "The strategies that have failed."


class ReviewSubmitted(Shape, source=events.ReviewSubmitted):
    approved = "The vote."
    lens = "The aspect that the reviewer was asked to look at."
    comments = "The reviewer's comments."


class TestExecuted(Shape, source=events.TestExecuted):
    outcome = "`passed`, `regressed` (fails here, passes on the base), `failed` (on both) or `not_executed`."
    detail = "The end of the output."


class ContextStale(Shape, source=events.ContextStale):
    reader = "The number of the change whose author had read the older version."


class TreeEntry(Shape, source=events.Entry, names_only=True):
    """A version of a file, as in a git tree."""


class Strategy(Shape, source=events.Strategy, names_only=True):
    """A way to [resolve a conflict](../guides/conflicts.md)."""


class FailedStrategy(Shape, source=events.Tried, names_only=True):
    """A strategy that could not resolve a conflict."""


# Operations


class Audit(Shape):
    """The result of comparing all files, events, jobs and commits with the log of proposals."""

    clean: bool = "Whether nothing differs."
    counts: AuditCounts = "How much was compared."
    differences: dict[Check, int] = "The number of differences, by [comparison](#comparison)."
    first: list[Difference] = "The first 1,000 differences."


class AuditCounts(Shape, names_only=True):
    """How much an audit has read. `files` counts changed files, and `answers` the recorded outcomes of rounds
    and of jobs' ends. `events` are counted by type, without the `repeated` ones, and `jobs` by status.
    """

    workspaces: int
    changes: int
    files: int
    events: dict[str, int]
    repeated: int
    answers: int
    jobs: dict[JobStatus, int]
    tasks: int
    commits: int
    projection_fields: int
    dead_letters: int


class Difference(Shape, names_only=True):
    """A difference that an audit has found in a file, a job or a partition."""

    check: Check
    where: str
    what: str


class Comparison(Shape, source=Check):
    """A comparison that an audit makes. It reports a difference if the statement is false."""


class Diagnosis(Shape, source=doctor_findings.Finding):
    """The result of one check of `convoy doctor`."""

    what = "The thing that was checked."
    grade = "`bad` keeps a fleet from working; `note` limits only what it can do."
    says = "The result."
    remedy = "What to do about it."


class ModelState(Shape, source=doctor_findings.ModelState):
    breaker = "The state of the circuit breaker: `closed`, `open` or `half_open`."
    requests_per_minute = "The present limit on requests; 0 if there is none."
    tokens_per_minute = "The present limit on tokens; 0 if there is none."


class Role(Shape, names_only=True):
    """A role as in [the roles file](roles.md#fields), and whether it can run on this machine, or why not."""

    name: str
    kind: RoleKind
    provider: str
    model: str
    description: str
    concurrency: int
    can_run: bool
    reason: str
    remedy: str


class Grant(Shape, source=rights.Grant, names_only=True):
    """The rights that one process needs as its Kafka user."""


class Right(Shape, source=rights.Right, names_only=True):
    """One operation on one topic or group, or on all that share a prefix."""


class DeadLetter(Shape):
    """A record that could not be handled."""

    id: str = "`PARTITION/OFFSET` on the topic of dead letters."
    key: str = "The record's key."
    retried_to: str = "The topic to which it was written back; empty if it was not retried."
    letter: DeadLetterOrigin = "The record's origin, and why it was given up."


class DeadLetterDetails(DeadLetter):
    """A dead letter with its content."""

    value: str = "The record's bytes, in base64."


class DeadLetterOrigin(Shape, source=dead_letters.DeadLetter, names_only=True):
    """The origin of a record that a `service` gave up. `reason` is a code for the flaw, such as `poison`
    for a task that kept killing its worker or could not be done.
    """


class Rebuild(Shape, names_only=True):
    """The result of rebuilding the state in Redis from the logs. `equal` is true if the old state was
    right.
    """

    equal: bool
    partitions: list[RebuiltPartition]


class RebuiltPartition(Shape, source=rebuild.Rebuilt):
    projection = "The name of the projection."
    partition = "The partition."
    offset = "The offset up to which the new state has read the log."
    compared = "False if there was no previous state to compare with."
    differences = "The number of fields that differed."
    fields = "The first of those fields."


class Migration(Shape, source=MigrationSummary):
    """The data that a migration has carried over or left out."""

    prefix = "The prefix of the new topics."
    workspaces = "The number of workspaces."
    changes = "The number of changes."
    jobs = "The number of jobs."
    notes = "Notes for the operator."
    left_out = "A line for each thing that could not be carried over."
    has_newer_data = "Whether a later version has also stored data under the old prefix."


class DiskUse(Shape, names_only=True):
    """One kind of data on disk. `bytes` is its size now, and `removed_bytes` is 0 with `--dry-run`."""

    name: str
    paths: list[str]
    removed_bytes: int
    bytes: int


class KeptWorkspace(Shape, names_only=True):
    """A workspace that is not pruned, whatever its age."""

    workspace: str
    reason: str


class HeldRecords(Shape, names_only=True):
    """A number of records that Kafka can't delete yet. `by` names what holds them back."""

    topic: str
    records: int
    by: str
    remedy: str


class Pruning(Shape):
    """The result of [deleting old data](../guides/retention.md)."""

    dry_run: bool = "Whether this is only a plan."
    workspaces: list[str] = "The names of the deleted workspaces."
    jobs: int = "The number of deleted jobs."
    records: dict[str, int] = "The number of deleted records, by topic."
    kept: list[KeptWorkspace] = "The workspaces that are still needed."
    held_back: list[HeldRecords] = "The records that Kafka can't delete, because an older one is needed."
    given_up: list[str] = "The branch and the repository of each pending result that `--give-up` takes."


class Erasure(Shape, names_only=True):
    """The result of erasing a workspace: the counts by kind, and each place in which data remains."""

    workspace: str
    erased: dict[str, int]
    left: list[str]


OUTPUTS = (
    (("run", "watch"), "a line for each update", WatchedJob),
    (("retry", "update", "tell", "answer", "plan", "pr fix"), "while it follows a job", WatchedJob),
    (("cancel", "status"), "for a job", WatchedJob),
    (("submit",), "", SubmittedJob),
    (("run",), "with `--detach`", SubmittedJob),
    (("run", "submit"), "with `--dry-run`", Preview),
    (("run", "submit"), "with `--dry-run`, for a campaign", CampaignPreview),
    (("plan",), "as its last line", SavedPlan),
    (("status",), "", FleetStatus),
    (("run", "status", "tell", "approve", "retry", "update", "cancel", "pr fix"), "for a group", Group),
    (("pr merge", "pr close"), "for a group", Group),
    (("pr merge", "pr close"), "for a job in no group", PullStatus),
    (("run",), "with `--each --dry-run`", GroupPreview),
    (("jobs",), "", list[ListedJob]),
    (("retry", "tell", "answer"), "if a running job takes the request", Recipient),
    (("cancel",), "for a task", StoppedTask),
    (("approve", "reject"), "", CastVote),
    (("tasks",), "", list[ListedTask]),
    (("task show",), "", TaskDetails),
    (("task show",), "with `--follow`, a line for each entry", TranscriptEntry),
    (("task show",), "with `--diff`", TaskPatch),
    (("task rescue",), "", Rescue),
    (("output",), "a line for each round", CommandOutput),
    (("diff",), "", Diff),
    (("diff",), "for a group", GroupDiff),
    (("apply",), "", Applied),
    (("open",), "", Worktree),
    (("undo",), "", Undo),
    (("publish",), "", Publication),
    (("publish",), "for a group", GroupPublication),
    (("pr fix",), "as its last line", PullRequestFix),
    (("conflicts list",), "", list[Conflict]),
    (("conflicts show",), "", ConflictDetails),
    (("conflicts resolve",), "", Resolution),
    (("why",), "", Explanation),
    (("state",), "", FileState),
    (("log",), "", list[Event]),
    (("audit",), "", Audit),
    (("doctor",), "", list[Diagnosis]),
    (("roles",), "", list[Role]),
    (("acl",), "", list[Grant]),
    (("dlq list",), "", list[DeadLetter]),
    (("dlq show",), "", DeadLetterDetails),
    (("rebuild",), "", Rebuild),
    (("migrate",), "", Migration),
    (("clean",), "", list[DiskUse]),
    (("prune",), "", Pruning),
    (("forget",), "", Erasure),
)
"""The commands, the condition under which they print a value, and the value's type."""
