"""The records of the `proposals` log, which alone decide what a workspace holds.

Agents, git and people propose; merge workers answer with a merged proposal or with the reason why there
is none; the orchestrator ends rounds and jobs. One partition holds all records of a workspace, and
`workspace.landing.fold` decides them one after the other.

Contents are named as git names them: by the id of the blob and the mode.
"""

from collections.abc import Sequence
from enum import StrEnum

import msgspec

from codeconvoy.schemas.answers import Misfit, Refusal
from codeconvoy.schemas.events import Consistency, Entry, Strategy, Usage
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.parts.applied import AppliedChanges
from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.schemas.parts.campaign_records import Quota
from codeconvoy.schemas.parts.choices import GoalChoice
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.gate_records import CheckFailed, GateRecord, GateSettings, Stamp
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.parts.merge_rules import needs_check
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.reasons import FailedTests
from codeconvoy.schemas.parts.votes import Approval, HeldProposal
from codeconvoy.schemas.results import Result
from codeconvoy.schemas.text.excerpts import first_names

IN_GIT = -1
"""The offset of content that is in the repository instead of on the log."""
NOT_QUEUED = -1
"""The offset of the queued record if a proposal was never queued."""
UNKNOWN_START = -1
"""The starting snapshot of a proposal that has not recorded one."""
BRANCH_CHANGE = 0
"""The change number that stands for the difference from the workspace in which a draft was begun."""
IGNORED = "git ignores it"
"""The reason of a `LeftOut` that does not keep the other edits from being proposed."""
GIT_HEAD = ".git/HEAD"
"""The path of a `LeftOut` if the edits were made on an older commit, so that they undo later work."""
MAX_EDITS = 1_000
MAX_CONTESTED = 50
"""The most paths that a claim names. A reservation also covers the other files of its change."""
MAX_PROPOSAL_BYTES = 8_000_000
"""The limit of all contents of a proposal together. It leaves room in the record for the other fields."""


class _Record(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of all parts of a record: immutable, by keyword only."""


class Listed(_Record, frozen=True, kw_only=True):
    """A path of the base tree."""

    path: str
    entry: Entry


class TreeListing(_Record, frozen=True, kw_only=True):
    """The offsets on `proposals` of a workspace's `WorkspaceOpened` records, which list its first files."""

    workspace: str
    offsets: tuple[int, ...]
    timestamp: int
    """The time of the first record, in milliseconds since the epoch. The latest listings are tried first."""


class WorkspaceOpened(
    _Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.WorkspaceOpened"
):
    """A workspace begins with the tree of a commit. A tree too large for one record comes in parts."""

    repository: str
    ref: str
    commit: str
    branch: str
    """The branch to which all changes are published."""
    check: ProjectCheck = ""
    """A command that decides whether the result is good; empty: none."""
    files: tuple[Listed, ...]
    part: int = 0
    parts: int = 1
    prepare: str | None = None
    """The `prepare` command of the job that opened the workspace. None: it was not recorded."""
    directory: str = ""
    """The directory in which that job runs its commands."""
    follows: str = ""
    """The workspace that this one replaces, for jobs that name none."""
    gate: GateSettings | None = None
    """The settings of the workspace's gate; None: it has no gate."""
    carried_by: str = ""
    """The job that has opened the workspace to carry the kept changes of `follows` into it."""
    owner: str | None = None
    """The owner of the job that opened the workspace. None: it is from before jobs had owners."""
    carries_from: str = ""
    """The oldest of the replaced workspaces that had kept changes or open jobs left; empty: any may have."""
    identity: BranchIdentity | None = None
    """None: the repository is at a URL, or the record is of an earlier version."""
    has_passed: bool = False
    """The result whose goals are carried here has passed the check, so nothing lands unchecked."""
    follows_folders: bool = False
    """A proposal is merged if it and a concurrent change may disagree on the name of a folder."""
    shares_tree: bool = False
    """The state keeps the offsets of these records, for readers of the base tree."""
    extends: TreeListing | None = None
    """A whole listing. If set, this is the only part, and `files` has only the files that differ."""
    removed: tuple[str, ...] = ()
    """The paths of `extends` that the base tree lacks."""
    is_for_forge: bool = False
    """The job that opened the workspace wants a pull request."""
    has_short_trailers: bool = False
    """Its commits get the one trailer `Convoy`, and not a line for each value."""


class BasePath(_Record, frozen=True, kw_only=True):
    """A file or a directory in the commit with which a workspace began."""

    path: str
    files: int
    """The number of files at or below the path."""
    entry: Entry | None
    """None: the path is a directory."""


class BaseName(_Record, frozen=True, kw_only=True):
    """The paths in a workspace's first commit that are equal apart from case and Unicode form.

    `paths` is empty if that commit has no such path.
    """

    key: str
    """The paths as `path_names.folded` returns them."""
    paths: tuple[BasePath, ...]


class BaseListed(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.BaseListed"):
    """Adds paths of a workspace's first commit to its state, before a proposal touches them.

    Only a workspace that shares another one's list of files needs this record: see `workspace.base_tree`.
    """

    commit: str
    names: tuple[BaseName, ...]


class WorkspaceAdopted(
    _Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.WorkspaceAdopted"
):
    """Gives an owner to a workspace from before jobs had owners. Only the first such record counts."""

    owner: str


class ChangesApplied(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ChangesApplied"):
    """The user's branch has received changes of the workspace, by `convoy apply` or by git."""

    applied: AppliedChanges


class ChangesChosen(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ChangesChosen"):
    """The user drops changes of the workspace, restores dropped ones, or wants to apply some first."""

    choice: GoalChoice
    changes: tuple[int, ...]


class WorkspaceMoved(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.WorkspaceMoved"):
    """The user has renamed the workspace's ref, or removed its worktree."""

    repository: str
    ref: str
    identity: BranchIdentity


class Edit(_Record, frozen=True, kw_only=True):
    """A proposal's edit of one path. A rename is a deletion and a new file."""

    path: str
    base: Entry | None
    """The file in the author's snapshot; None: there was no file."""
    result: Entry | None
    """The proposed file; None deletes it."""
    found_at: int = IN_GIT
    """Offset on `proposals` of the record that holds the content of `base`."""
    content: bytes | None = None
    """The bytes of the result; None if the base has the same, or if the proposal's commit holds them."""
    strategies: tuple[Strategy, ...] = ()
    """The strategies for a conflict of this file; empty: those in `Terms`."""
    is_shortened: bool = False
    """Code may have moved out of the file, so it needs a merge even if others have made the same edit."""


class Carried(_Record, frozen=True, kw_only=True):
    """The content of a file, put into a record for readers that have no access to the repository."""

    path: str
    content: bytes


class MergeTry(_Record, frozen=True, kw_only=True):
    """One try to merge a proposal with what has landed since its snapshot: its strategy and its number."""

    strategy: Strategy
    number: int
    """Counts the tries of a round, from 1."""


class Terms(_Record, frozen=True, kw_only=True):
    """The settings of a job that travel with each of its proposals, for the workspace's fold and workers."""

    consistency: Consistency = Consistency.EVENTUAL
    strategies: tuple[Strategy, ...] = ()
    """The strategies for a conflict, in the order in which they are tried."""
    merger: str = ""
    """The role that merges if the strategy is `semantic`."""
    goal: str = ""
    deadline_seconds: int = 600
    """The time limit of a merge."""
    budget: Budget = Budget()
    is_last_round: bool = False
    """The task can't be done again: instead of `rework` the strategy after it is tried."""
    is_gated: bool = False
    """If the workspace has a gate, the proposal joins its queue instead of landing unchecked."""
    hold: bool = False
    """Edits don't land: they are held until the job accepts them."""
    protect: tuple[str, ...] = ()
    """Globs of the files that no edit may create, change or delete."""
    has_failed_check: bool = False
    """The check has failed before this proposal. If that weakens tests, it is sent back."""
    was_questioned: bool = False
    """The task was sent back for weakened tests already, and is not sent back for that again."""
    quota: Quota | None = None
    """The gate's requirements for a campaign's change; None for other tasks."""
    may_be_slow: bool = False
    """The check gets its whole time limit: the author was asked about an overdue run, or can't be asked."""
    owner: str = ""
    """The job's owner, who also pays for merges."""
    has_ceilings: bool = False
    """The fleet had ceilings when the round was dispatched. Workers need this if Redis has lost them."""
    earlier_usd: float = 0.0
    """The cost of the jobs that this job continues."""
    group: str = ""
    group_usd: float = 0.0
    """The budget that the job shares with its group; 0: there is none."""
    account: str = ""
    """The first of the jobs that this job continues; empty if there is none."""
    account_usd: float = 0.0
    """The budget that the job shares with all jobs of its account; 0: there is none."""
    takes_turns: bool = False
    """The job claims contested files before a rework, and the proposal waits for reserved ones."""
    may_rework: bool = False
    """A rework costs no round, so `is_last_round` does not rule it out."""
    earlier_check_seconds: float | None = None
    """Set if the edits precede their job's preflight verdict: how long an earlier preflight took to pass."""
    together: str = ""
    """The task's set. Its edits are held as a part, and land in the set's joint change."""


class Judged(_Record, frozen=True, kw_only=True):
    """A file, with the snapshot in which an agent has read it, or in which it was reviewed or tested."""

    path: str
    snapshot: int


class Notice(_Record, frozen=True, kw_only=True):
    """Records that an agent was warned that its version of a file would undo a change of others."""

    path: str
    change: int


class QueuedRound(_Record, frozen=True, kw_only=True):
    """Names a proposal that had not landed yet when a rework, or a set's joint change, was built on it."""

    task_id: str
    round: int
    proposal: int
    """The offset of the queued record."""


class Proposed(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Proposed"):
    """The edits of an agent, git or a person, made on one snapshot; or a result without edits.

    Its edits land whole or not at all. It carries all that is needed to decide it.
    """

    snapshot: int
    """The number of the last change that the author saw."""
    edits: tuple[Edit, ...] = ()
    carried: tuple[Carried, ...] = ()
    reads: tuple[str, ...] = ()
    """Paths that the author has read by name, besides the edited ones."""
    earlier: tuple[Judged, ...] = ()
    """Files that the author read in an earlier snapshot, before its checkout was updated."""
    commit: str = ""
    """The commit that the proposal imports from git; empty for other proposals."""
    terms: Terms = Terms()
    merge: MergeTry | None = None
    """The try to merge that produced this proposal, if any."""
    result: Result
    """The result that is reported to the job."""
    agent_id: str = ""
    role: str = ""
    summary: str = ""
    usage: Usage | None = None
    seconds: float = 0.0
    message: str = ""
    """The whole commit message, whose title is `summary`. Empty: the message is made of role and summary."""
    taken_from: str = ""
    """The ref or result branch whose tip `commit` was."""
    dequeues: int = NOT_QUEUED
    """The offset of the queued record that the gate proposes again: with a stamp to land it, and without one
    because it no longer fits the head."""
    stamp: Stamp | None = None
    extends: HeldProposal | None = None
    """The held proposal to which a tester has added tests. This one has the edits of both, and is held."""
    approval: Approval | None = None
    """The votes by which the job has accepted these edits."""
    rules: tuple[str, ...] = ()
    """The rules that a structural merge has used."""
    began: int = UNKNOWN_START
    """The snapshot that the author's work began with: the oldest one whose files it may hold. Its edits undo
    no later change of others, except those in `notices` and `known_changes`."""
    notices: tuple[Notice, ...] = ()
    authors: tuple[str, ...] = ()
    """The ids of the author's task, in this job and in those that it continues. Their changes are its own."""
    keeps_own_lines: bool = False
    """The approval has survived a conflict only because the change still adds and removes the same lines."""
    weakened: tuple[CheckFinding, ...] = ()
    """The ways in which the edits weaken tests or the check."""
    reason: str = ""
    """The author's reason for weakening tests or the check. It also applies to the gate's findings."""
    early_test_edits: tuple[str, ...] = ()
    """Digests of the edits of tests and of the check that the author made before the check first failed."""
    changed_tests: tuple[str, ...] = ()
    """The tests that were adapted to the code before the check first failed. Their old versions fail."""
    early_check_edits: tuple[str, ...] = ()
    """The files of the check that the author has not edited again since the check first failed."""
    confirms_merges: bool = False
    """The author can be resumed, and so has to read a merge of its functions with others' changes."""
    merged_on: int = 0
    """The snapshot with which the edits were last merged; 0 if they were not."""
    is_stacked: bool = False
    """The edits build on proposals in the gate's queue. They land after those, and are never merged."""
    stacked_on: tuple[QueuedRound, ...] = ()
    """The proposals that the author had on top of `snapshot`. Once they land, this is an ordinary proposal.
    Until then, `notices`, `known_changes` and overlaps count them as the changes after `snapshot`."""
    known_changes: tuple[int, ...] = ()
    """The changes that the author has asked for, or was sent back with. Its edits may rewrite them."""
    meetings: tuple[Meeting, ...] = ()
    """The functions in which the edits were merged with other work, and which no agent has read since."""
    parts: tuple[QueuedRound, ...] = ()
    """The held proposals that were merged into this one, if it is the joint change of a set."""
    misfits: tuple[Misfit, ...] = ()
    """The tasks whose parts a joint change lacks. It is then held, so that they can build on it."""

    @property
    def is_part(self) -> bool:
        """Whether the proposal is one task's part of a set, and is held until the other parts are ready."""
        is_joint = bool(self.parts) or self.approval is not None
        return bool(self.terms.together and (self.edits or self.stacked_on)) and not is_joint

    @property
    def last_seen(self) -> int:
        """The number of the last change that the edits build on: their snapshot, or that of their merge."""
        return max(self.snapshot, self.merged_on)

    @property
    def start(self) -> int:
        """The snapshot that the work began with: `began` or, if that was not recorded, `snapshot`."""
        if self.began == UNKNOWN_START:
            return self.snapshot
        return self.began

    @property
    def needs_check(self) -> bool:
        """Whether the proposal was merged in a way that is only safe if the job's check passes on it."""
        return self.keeps_own_lines or needs_check(self.rules)


class Unmerged(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Unmerged"):
    """A try to merge a proposal failed: the next strategy is tried."""

    merge: MergeTry
    reason: str
    paths: tuple[str, ...] = ()
    """The first files that could not be merged; empty in old records."""
    to_confirm: bool = False
    """These files merge, but share functions. Instead of the next strategy, the author reads that merge."""


class Void(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Void"):
    """Gives up a round. Written by a worker that could not do it, or by the orchestrator, which repeats the
    record until the round is answered."""

    reason: str
    is_retryable: bool = False
    """Another round may help."""
    is_over_budget: bool = False
    """The job's budget is used up."""
    refusal: Refusal | None = None
    """The mistake in the job that keeps the round from being done."""
    usage: Usage | None = None
    """What the model calls of a failed round have cost."""
    check_cause: str = ""
    """The tests that fail, or the first error, if the round has failed because of the check."""
    failed_tests: FailedTests | None = None
    """The tests that `check_cause` names, if any."""
    ceiling: str = ""
    """The operator's setting because of which the round `is_over_budget`; empty if a budget is the cause."""
    failed_turns: int = 0
    """See `Worked.failed_turns`."""
    group_usd: float = 0.0
    """The amount of the group's budget, if the round `is_over_budget` because of that."""
    contested: tuple[str, ...] = ()
    """Only in old logs: the files in which the round's draft has conflicts. It counts as sent back."""


class Close(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.Close"):
    """The orchestrator asks that no further proposal of a job lands. It repeats that until it is answered.

    The job stays open if a file in `judged` has changed since it was reviewed or tested.
    """

    number: int
    """Counts the tries to end the job, from 1."""
    judged: tuple[Judged, ...] = ()
    tasks: tuple[str, ...] = ()
    """All tasks of the job: their rounds are forgotten."""


class ClaimKind(StrEnum):
    """What a task needs some files for."""

    REWORK = "rework"
    """No other rework of these files runs beside its own."""
    RESERVE = "reserve"
    """Besides, no other agent's change lands in any file that the task edits."""
    MERGE = "merge"
    """Its finished change only waits for the end of a reservation."""


class FilesClaimed(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.FilesClaimed"):
    """The orchestrator asks for a round's claim on some files. Repeated until it is granted."""

    paths: tuple[str, ...]
    """See `Answer.contested`."""
    kind: ClaimKind = ClaimKind.REWORK
    tests: tuple[str, ...] = ()
    """The first tests that a repair is for; empty if they are unknown, or if it is no repair."""
    title: str = ""
    """The task's name, its file or the start of its goal, which is shown for the tasks that wait for it."""
    is_repeat: bool = False
    may_stack: bool = False
    """The round can begin on top of its rivals' queued proposals."""


class FilesReleased(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.FilesReleased"):
    """The orchestrator ends a round's claim, or its wait for one."""


ProposalPayload = (
    WorkspaceOpened
    | Proposed
    | Unmerged
    | Void
    | Close
    | CheckFailed
    | GateRecord
    | WorkspaceAdopted
    | ChangesApplied
    | WorkspaceMoved
    | BaseListed
    | ChangesChosen
    | FilesClaimed
    | FilesReleased
)


class ProposalRecord(_Record, frozen=True, kw_only=True):
    """One record of the `proposals` log. Its key is the workspace."""

    workspace: str
    job_id: str
    task_id: str
    round: int
    source: str
    """The role and instance of the process that wrote the record."""
    timestamp: int
    """Milliseconds since the epoch. Information only: order is log order."""
    payload: ProposalPayload


class AgentSession(_Record, frozen=True, kw_only=True):
    """The conversation of a coding agent, from which another process can resume it."""

    session_id: str
    path: str
    """The path of the session file, relative to the agent's home."""
    content: bytes
    known: tuple[Carried, ...] = ()
    """The files of the agent's former workspace that differ in this one. Empty if a file did not exist."""


class LeftOut(_Record, frozen=True, kw_only=True):
    """A file that an agent has written, but that can't be proposed, for example because git ignores it."""

    path: str
    reason: str
    patch: bytes = b""
    """The edit as `git diff` prints it. Empty: it could not be kept."""


class DraftPart(_Record, frozen=True, kw_only=True):
    """One piece of an agent's draft or checkpoint, which is split so that it fits into Kafka records.

    Together, the pieces are a `StoredResult` in MessagePack, or a delta from an earlier draft.
    """

    sha256: str
    """The hash of the whole draft in MessagePack."""
    number: int
    """Counts the parts, from 0."""
    count: int
    content: bytes
    base: str = ""
    """If set, the parts hold a delta from the draft with this hash."""


class CommandRun(_Record, frozen=True, kw_only=True):
    """One run of a check or a test in the output of a round."""

    files: str
    """What was checked, such as `snapshot 2 with edits of a.py`."""
    result: str
    """The run's outcome, such as `passed`, `failed` or `timed out`."""
    ending: str
    """The result with its details, such as `failed with exit status 1`."""
    name: str = ""
    """The name of the command, if the check has several."""
    turn: int = 0
    """The agent's turn in its round, from 1; 0 if the run follows none."""
    start: int = 0
    """The position of the run's heading in the output. The run's output ends at the next run."""


SCRIPT_AUTHOR = "job-script"
"""The role of a proposal that a job's script has made without an agent."""


class ScriptRun(_Record, frozen=True, kw_only=True):
    """The run of a job's script with which a draft began."""

    command: str
    exit_code: int = 0
    output: str = ""
    """The last lines that the script has printed."""
    files: str = ""
    """The files that the script has changed, as they are listed to an agent."""
    needs_agent: bool = False
    """The script has failed halfway, or an agent has taken over."""


class StoredResult(_Record, frozen=True, kw_only=True):
    """A task's result on the `results` log, keyed by task. It is stored before it is proposed, so that it is
    paid for once: a worker that gets the task again repeats the proposal."""

    proposal: ProposalRecord
    is_draft: bool = False
    """The record holds the edits that a coding agent left in its checkout. Only a person proposes them."""
    session: AgentSession | None = None
    objection: str = ""
    """The reason why the draft could not be proposed, as a message to the agent that continues it."""
    left_out: tuple[LeftOut, ...] = ()
    """Files that the edits of the draft lack."""
    part: DraftPart | None = None
    """If set, this record holds only a part of a draft."""
    output: str = ""
    """If set, this record holds only the output of the commands that a round has run."""
    named_files: tuple[str, ...] = ()
    """The ignored or uncommitted files that a notice has named to the agent. None is named twice."""
    runs: tuple[CommandRun, ...] = ()
    """The runs in `output`."""
    edited_by: str = ""
    """The person who has edited this draft and handed it back. Its agent runs only if it has a fault."""
    is_unjudged: bool = False
    """The agent has finished its turn, but an outage or a cancellation came before the verdict."""
    script: ScriptRun | None = None
    began_at: int = 0
    """When the draft's worker began the round, in milliseconds since the epoch.

    A draft does not replace one of the same round whose worker began later. With 0, it always does.
    """
    attached: bytes | None = None
    """If set, this record holds only the content of an attachment."""
    is_uncorrected: bool = False
    """The round has failed with a fault that `objection` or the files' conflicts show."""
    users_message: str = ""
    """The messages of the commits that a person has handed back. No agent's message replaces them."""


def select_patches(left_out: Sequence[LeftOut]) -> list[LeftOut]:
    return [file for file in left_out if file.patch and file.reason != IGNORED]


def describe_unapplied(files: Sequence[LeftOut]) -> tuple[str, ...]:
    names = first_names(sorted({file.path for file in files}), 3)
    return (f"Earlier edits of {names} are left out: the agent did not apply them.",) if files else ()
