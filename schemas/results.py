"""Results of tasks: one type for each kind of work."""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.job_settings import JobSettings
from codeconvoy.schemas.job_spec import PullRequestSpec, TaskSpec
from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.schemas.parts.campaign_records import LeftProblem, Share
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.parts.gate_records import DirectoryCheck, UncountedCheck
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.plan_records import PlanChanges
from codeconvoy.schemas.parts.project_setup import CheckCounts, CheckWrites, ProjectSetup
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.parts.votes import HeldProposal

MAX_ANSWER_CHARS = 100_000
"""The length of a coding agent's final message that is kept."""
UNKNOWN_SNAPSHOT = -1
MAX_OVERLAPS = 200
"""The most overlaps that one result lists. Those that undo work come first."""


class _Result(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of all results: immutable, by keyword only."""


class Overlap(_Result, frozen=True, kw_only=True):
    """A change of others that landed while an agent worked, and that the agent's copy of a file lacked."""

    path: str
    change: int
    title: str
    """The title of that change."""
    is_undone: bool
    """The agent has removed the others' work despite a notice. False only in old logs: it was merged back."""


class Worked(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Worked"):
    """An agent, git or a person edited files, or found nothing to edit."""

    is_test: bool = False
    """The edited files are tests that a tester wrote."""
    reverts: str = ""
    """The job whose changes were reverted."""
    stayed: tuple[str, ...] = ()
    """Files that were not reverted, because later changes build on them."""
    summary: str = ""
    """A coding agent's final message, if it is an answer or explains why nothing was edited."""
    delivered: int = 0
    """The number of the last message of the user that the agent has read."""
    overlaps: tuple[Overlap, ...] = ()
    warnings: tuple[str, ...] = ()
    """Requests of a coding agent that its sandbox has refused, and hooks that could not run."""
    reply: str = ""
    """The agent's final message in a round with feedback, for its reviewers."""
    new_files: tuple[str, ...] = ()
    """The files that a coding agent has created, in this round and in earlier ones."""
    ignored_files: tuple[str, ...] = ()
    """The files that a coding agent has written and git ignores. Only its draft holds them."""
    reverted_tasks: tuple[str, ...] = ()
    """The tasks whose changes were reverted; empty: all of the job that `reverts` names."""
    dropped_output: tuple[str, ...] = ()
    """The ignored paths with new files that were taken for output, and not kept. A folder ends with `/`."""
    report: AgentReport | None = None
    """A coding agent's report on the whole goal, including earlier rounds and jobs."""
    failed_turns: int = 0
    """The turns of this round after which the check has sent the edits back to their agent."""
    refused_requests: tuple[str, ...] = ()
    """Those of `warnings` that are about the agent's own requests to the web."""
    agent_ended_at: int = 0
    """When a coding agent's last turn ended, in milliseconds since the epoch; 0: unknown. For metrics."""


class Reviewed(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Reviewed"):
    """A reviewer's vote on one file, or on a held proposal."""

    approved: bool
    lens: str
    comments: tuple[str, ...] = ()
    held: HeldProposal | None = None
    """The proposal that the vote is about. It counts for no other."""
    person: str = ""
    """The voter's name, if the voter is a person."""


class Tested(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Tested"):
    """The tests in one file were run."""

    __test__ = False
    outcome: str
    """One of the values of `TestExecuted.outcome`."""
    detail: str = ""
    cause: str = ""
    """The reason why the tests did not pass, in a few words."""


class Effect(StrEnum):
    """How a result that fails the check compares with the user's branch alone."""

    NONE = "none"
    """The check has passed, or there was no control run."""
    WORSE = "worse"
    """The result breaks something that passes without it."""
    NO_WORSE = "no_worse"
    """Each test or named command that fails with the result also fails without it."""
    HIDDEN = "hidden"
    """The branch fails as a whole, which hides what the result breaks."""


class Checked(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Checked"):
    """The job's check command was run on the final tree, or in the preflight."""

    passed: bool
    executed: bool
    exit_code: int
    detail: str = ""
    reason: str = ""
    """The problem that a preflight has found, or the cause of a failed final check."""
    remedy: str = ""
    """The advice for the user if `prepare` or the check has failed in a preflight."""
    snapshot: int = UNKNOWN_SNAPSHOT
    """The change whose files were checked; -1: it was not recorded."""
    is_red: bool = False
    """A preflight's check has run to its end, and has failed."""
    checks_nothing: bool = False
    """A preflight's check has failed without naming failed tests, so it can't show what a change breaks."""
    seconds: float = 0.0
    """The time that a preflight's check takes, also if an earlier pass has replaced its run."""
    is_remembered: bool = False
    """Nothing was run: the same files have passed before."""
    earlier_failure: str = ""
    """The cause of an earlier failure on the same files, if the check has passed now."""
    cause: str = ""
    """One line that explains why a preflight's check `is_red`."""
    durations: dict[str, float] = {}
    """The seconds that each command of a preflight's check takes with caches, by its name, if known."""
    scratch_seconds: float = 0.0
    """The time that `prepare` and that check take from scratch; 0: it is not known."""
    needs_report: bool = False
    """A preflight's check has left no usable test report, and the remedy asks for one."""
    effect: Effect = Effect.NONE
    """How a failure compares with a run of the user's branch alone, as in an update."""
    is_ref_red: bool = False
    """The user's branch has failed that run."""
    needs_pass: bool = False
    """The workspace has been green, so this snapshot is published only if it passes."""
    hooks_install: str = ""
    """The command with which a preflight has installed the tools of the hooks, if that has worked."""
    counts: CheckCounts | None = None
    """The tests in the check's report, if it has one."""
    timed_out: bool = False
    """A preflight's check was stopped at its time limit. False in old logs."""
    writes: CheckWrites | None = None
    """What a preflight's check writes without any edit."""
    has_failed_prepare: bool = False
    """A preflight has not come as far as the check, because `prepare` has failed."""
    uncounted: tuple[UncountedCheck, ...] = ()
    """The checks of other folders that a last check has passed without."""

    @property
    def split_scratch_seconds(self) -> float:
        """The seconds that `prepare` and the check take from scratch, if the check is split into shards.

        That is `scratch_seconds`, minus the time that the preflight's shards have saved.
        """
        whole_seconds = max(self.durations.values(), default=0.0)
        saved_by_shards = whole_seconds - self.seconds if 0 < self.seconds < whole_seconds else 0.0
        return self.scratch_seconds - saved_by_shards


class Planned(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Planned"):
    """A planner's tasks, or a project's settings."""

    tasks: tuple[TaskSpec, ...]
    setup: ProjectSetup | None = None
    summary: str = ""
    """The last message of a coding agent that plans, with its doubts."""
    delivered: int = 0
    """The number of the last message of the user that the agent has read."""
    contract: str = ""
    """See `JobSpec.contract`. Empty in a further turn: the contract stays as it is."""
    changes: PlanChanges | None = None
    """Set in a further turn, in which `tasks` are only the steps that are new or rewritten."""


class SkippedFile(_Result, frozen=True, kw_only=True):
    """A file that the job named and that can't be edited, with the reason."""

    path: str
    reason: str


class WorkspaceChoice(_Result, frozen=True, kw_only=True):
    """The workspace that the git worker has chosen for a job that names none."""

    workspace: str
    ref: str
    """The job's ref, with `HEAD` resolved to its branch."""
    change: int
    """The last change of that workspace."""
    identity: BranchIdentity | None = None
    """None: the repository is at a URL, or the record is of an earlier version."""
    is_after_merge: bool = False
    """The job's pull request was merged without some work. This workspace gets that, on another branch."""


class Imported(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Imported"):
    """The repository was read, and the contents of the job's files are on the log."""

    commit: str
    """The commit that the job's ref pointed to."""
    files: tuple[str, ...]
    absent: tuple[str, ...] = ()
    """Paths that the job names and that hold no file yet."""
    skipped: tuple[SkippedFile, ...] = ()
    start: str = ""
    """A description for the user of the commit that the job starts from, and why."""
    choice: WorkspaceChoice | None = None
    """The chosen workspace; None if the job names its own."""
    has_gate: bool = False
    """The job's workspace has a gate."""
    protected: tuple[str, ...] = ()
    """Globs of the files to which protected links lead. They are protected too."""
    carried: tuple[CarriedChange, ...] = ()
    """The kept changes that the workspace lacks, in the order in which they are to be carried."""
    unlisted: int = 0
    """The number of further such changes, for which the record has no room."""
    needs_check: bool = False
    """The workspace holds kept changes that have passed the check, but not yet with the ref's new commits."""
    behind: str = ""
    """A sentence for the user if the ref is behind its fetched upstream."""
    inherited_check: ProjectCheck = ""
    """The check that the job takes on, because it shares a result that has this check."""
    is_control: bool = False
    """If kept work fails the check, it is compared with `commit` alone. False in old logs."""
    has_pull_request: bool = False
    """The workspace has a pull request already, which people may merge while the job works."""
    left_out: tuple[str, ...] = ()
    """Sentences for the user on earlier goals and changed checks that the job lacks, each with its remedy."""
    shared_check: DirectoryCheck | None = None
    """The check of a result that the job shares, with its settings. None in old logs."""
    other_checks: tuple[DirectoryCheck, ...] = ()
    """The checks of the other directories of the result. In old logs, only if it has no gate."""
    settings: JobSettings | None = None
    """The settings that the job takes from its repository; None if it has brought all of them."""
    has_open_reset: bool = False
    """The workspace was set to a new base alone, and its branch has not got that yet."""
    has_waiting_goals: bool = False
    """Kept goals are not carried, since their authors wait for the user. `left_out` names them."""
    ref: str = ""
    """The ref that the workspace follows. A job that names its workspace keeps `HEAD` as its own."""
    unusable_checks: tuple[str, ...] = ()
    """For each other folder whose convoy.toml is invalid, why its check can't run."""


class PullRequestLink(_Result, frozen=True, kw_only=True):
    """The commit that a workspace has last pushed, with the number, URL and settings of its pull request."""

    repository: str = ""
    """The URL of the repository that gets the pull request."""
    settings: PullRequestSpec = PullRequestSpec()
    """The latest settings, without `closes`, `feedback` and the `allow_` ones."""
    commit: str = ""
    """The commit that was pushed last."""
    number: int = 0
    """The number of the pull request; 0: there is none yet, or the host is not a known forge."""
    url: str = ""
    """The page of the pull request. Without a number: the link that the remote printed, if any."""
    is_draft: bool = False
    """Whether the work is unfinished. A finished pull request may still be a draft, as until CI passes."""
    jobs: tuple[str, ...] = ()
    """The jobs that the text describes."""
    note: str = ""
    """A notice for the latest job's user, such as a part of the text that was not updated."""
    problem: str = ""
    """The reason why the latest job could not push the branch or update the pull request, and the remedy."""
    title: str = ""
    """The title that was written last. Any other one is a person's."""
    has_body: bool = False
    """Whether the user's text was written. If it is missing now, a person has removed it."""
    labels: tuple[str, ...] = ()
    """The labels that were added. None is added twice, since a person may have removed it."""
    reviewers: tuple[str, ...] = ()
    """The reviewers that were requested, each only once."""


class Published(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Published"):
    """The workspace's changes are on its branch."""

    branch: str
    commit: str
    base_commit: str
    commits: int
    """The number of commits on top of the base commit."""
    change: int
    """The last change that is on the branch."""
    rewritten: int = 0
    """The last change in the part of the branch that people have rewritten.

    Changes up to this one may have no commit of their own.
    """
    checked_commit: str = ""
    """The commit on the branch that holds the snapshot `PublishWork.checked`; empty: there is none."""
    needs_check: bool = False
    """Checking the head and publishing again may put more on the branch."""
    withheld: int = 0
    """The number of changes that have landed, and that the gate keeps off the branch."""
    red_branch: str = ""
    """The branch that holds those changes, if they fail the check."""
    is_unchecked: bool = False
    """The workspace has a gate, but has never passed its check, or fails it as the user's branch does."""
    pull_request: PullRequestLink | None = None
    """The workspace's pull request; None if no job of the workspace has asked for one."""
    awaits_update: bool = False
    """The branch stays as it was, since some of its work is not yet carried onto its new base."""
    is_warm: bool = False
    """`GateState.is_warm_at` has held for `change`, so this commit must not be pushed."""

    @property
    def job_commit(self) -> str:
        """The commit that a job names as its result: the one that has passed its check, or else the tip."""
        return self.checked_commit or self.commit


class Asked(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Asked"):
    """A coding agent needs an answer from the user. Its edits stay in its draft."""

    question: str
    delivered: int = 0
    """The number of the last message of the user that the agent has read."""
    preamble: str = ""
    """The text of the agent's message before the question."""
    is_blocker: bool = False
    """The agent is blocked, and the text explains why. No job waits for the answer."""
    report: AgentReport | None = None
    """The agent's report on its work so far."""
    failed_turns: int = 0
    """See `Worked.failed_turns`."""


class Found(_Result, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Found"):
    """A campaign's finder has listed the problems of a snapshot."""

    snapshot: int
    count: int
    shares: tuple[Share, ...] = ()
    """The tasks to start."""
    has_more: bool = False
    """Further tasks could be made."""
    resisting: int = 0
    """The number of problems on which tasks have failed."""
    examples: tuple[LeftProblem, ...] = ()
    """The first problems, beginning with those on which tasks have failed."""
    settled: tuple[str, ...] = ()
    """The ids of the failed tasks whose problems are gone, or have had a later attempt."""
    stop: int = 0
    """A digest of the problems if the finder has stopped early, so that `count` is unreliable; else 0."""
    own_total: int | None = None
    """The total that the finder has printed, if it differs from `count`."""
    accepted: int = 0
    """The number of problems that users have accepted. `count` leaves them out."""
    has_groundwork: bool = False
    """The snapshot holds `FindWork.groundwork`."""
    digest: int = 0
    """A digest of the list of problems; 0 in old logs."""
    has_failed: bool = False
    """The finder's exit status was not 0. False in old logs."""
    unparsed: tuple[str, ...] = ()
    """The first files with a syntax error that the finder's filter drops."""


Result = Worked | Reviewed | Tested | Checked | Planned | Imported | Published | Asked | Found
