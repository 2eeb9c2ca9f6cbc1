"""The state of a workspace: its files after the last change, and the answers to its rounds and jobs."""

import msgspec

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.events import Entry, Strategy, Tried
from codeconvoy.schemas.parts.applied import NOTHING_APPLIED, AppliedChanges
from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.schemas.parts.choices import NO_CHOICES, Choices
from codeconvoy.schemas.parts.gate_records import GateSettings
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.schemas.proposals import IN_GIT, NOT_QUEUED, ClaimKind, MergeTry, Terms, TreeListing
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.workspace.path_names import Spelling


class _State(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """Base of the parts of the state: immutable, by keyword only."""


class File(_State, frozen=True, kw_only=True):
    """The current version of a path. A deleted file is kept, without an entry."""

    entry: Entry | None
    change: int
    """The last change of the file; 0: it is as in the base tree."""
    offset: int = IN_GIT
    """The offset of the record on `proposals` that holds the content."""
    versions: int = 0
    """The number of earlier versions of the path."""


class Conflict(_State, frozen=True, kw_only=True):
    """A proposal that edits files which have changed since its snapshot, while it is being merged."""

    proposal: int
    """The offset of the proposal on `proposals`."""
    merge: MergeTry
    """The try that is under way."""
    after: int = 0
    """The last change when the try began. The merge worker must see it."""
    files: tuple[str, ...]
    """The files that have changed since the proposal's snapshot. The first one is the merge task's lane."""
    next: tuple[Strategy, ...]
    """The strategies that follow if the current one fails."""
    terms: Terms
    """The proposal's terms, for the merge task."""
    overtaken: int = 0
    """The number of merges that were out of date when they arrived."""
    tried: tuple[Tried, ...] = ()
    is_deferred: bool = False
    """See `MergeBegun.is_deferred`."""


class Round(_State, frozen=True, kw_only=True):
    """The latest round of a task. Records of earlier ones are ignored."""

    job_id: str
    number: int
    answer: Answer | None = None
    conflict: Conflict | None = None
    queued: int = NOT_QUEUED
    """The offset of the round's proposal while it is in the gate's queue. A `conflict` is merged by then."""
    edited: tuple[str, ...] = ()
    """The `claims.list_edited` of the task's last proposal, if it may claim files and has not landed."""


class Claim(_State, frozen=True, kw_only=True):
    """A task's claim on some files, or its place in line: see `FilesClaimed`."""

    job_id: str
    task_id: str
    round: int
    title: str
    kind: ClaimKind
    paths: tuple[str, ...]
    edited: tuple[str, ...]
    """The `paths`, and all others that the task's change edits."""
    tests: tuple[str, ...]
    held_since: int | None = None
    """The offset since which no rival can get the paths; None while the claim waits for a rival."""
    is_granted: bool = False
    may_stack: bool = False
    stacked_on: tuple[int, ...] = ()
    """The offsets of the proposals on which the rework builds, and which have not landed."""
    is_overtaken: bool = False
    """Another change of its files has landed while it held the claim."""


class JobEnd(_State, frozen=True, kw_only=True):
    """The progress of closing a job. It is kept for ever, so that nothing lands after the close."""

    number: int
    """The latest try to close the job."""
    answer: Answer | None = None
    """The answer that closed the job; None while the job is open."""


class Base(_State, frozen=True, kw_only=True):
    """The commit and the settings with which a workspace was opened."""

    repository: str
    ref: str
    commit: str
    branch: str
    check: ProjectCheck
    missing: int
    """The number of parts of the base tree that have not arrived. Nothing lands until it is 0."""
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
    adopted_by: str = ""
    """The owner who has claimed a workspace from before jobs had owners."""
    carries_from: str = ""
    """The oldest of the replaced workspaces that had kept changes or open jobs left; empty: any may have."""
    identity: BranchIdentity | None = None
    """None: the repository is at a URL, or the record is of an earlier version."""
    has_passed: bool = False
    """The result whose goals are carried here has passed the check, so nothing lands unchecked."""
    follows_folders: bool = False
    """A proposal is merged if it and a concurrent change may disagree on the name of a folder."""
    listing: TreeListing | None = None
    """The records that have opened the workspace; None if it shares no tree."""
    extends: TreeListing | None = None
    """The listing with the rest of the base tree. If set, the state has only some paths: see `base_tree`."""
    is_for_forge: bool = False
    """The job that opened the workspace wants a pull request."""
    has_short_trailers: bool = False
    """Its commits get the one trailer `Convoy`, and not a line for each value."""

    @property
    def whole_listing(self) -> TreeListing | None:
        """The records that list all of the workspace's first files, for others to share; else None."""
        if self.missing or self.extends is not None:
            return None
        return self.listing

    @property
    def included(self) -> str:
        """The commit that holds the user's uncommitted changes, if the result began with them; else empty."""
        return self.identity.included if self.identity else ""


class QueueEntry(_State, frozen=True, kw_only=True):
    """A proposal that waits for the gate."""

    job_id: str
    task_id: str
    round: int
    proposal: int
    """The offset of the proposal on `proposals`."""
    since: int
    """The timestamp of that record, in milliseconds since the epoch. Information only."""
    edited: tuple[str, ...] = ()
    """See `Round.edited`."""


class NextInBatch(_State, frozen=True, kw_only=True):
    """The position in the gate's batch that has to land next, and the change on which it may land."""

    batch: str
    position: int
    head: int


class RunningCheck(_State, frozen=True, kw_only=True):
    """A run of the check that has begun and not ended: see `CheckBegun`."""

    run_id: str
    head: int
    tasks: tuple[str, ...]
    since: int
    """The run's start time, in milliseconds since the epoch."""
    step: str = ""
    commands: tuple[str, ...] = ()
    commit: str = ""


class GateState(_State, frozen=True, kw_only=True):
    """The queue of a workspace's gate, and the results of its checks."""

    queue: tuple[QueueEntry, ...] = ()
    """The waiting proposals, the oldest first."""
    next_in_batch: NextInBatch | None = None
    green: int | None = None
    """The last change whose snapshot has passed the check; None: none has."""
    red: int | None = None
    """The last change whose snapshot has failed the check, unless that or a later one has passed since."""
    red_output: str = ""
    """The end of that check's output."""
    running: tuple[RunningCheck, ...] = ()
    runs: int = 0
    """The number of runs that have ended with a result."""
    reused_passes: int = 0
    """The number of runs that were not needed, since the same files had passed, such as after a turn."""
    flaky: int = 0
    """The number of trees that have passed after failing."""
    flaky_tests: tuple[str, ...] = ()
    """The tests that had failed on the last such tree, if the check writes a report."""
    fresh: int | None = None
    """The last change whose snapshot has passed a run that reused nothing but downloads."""
    red_cause: str = ""
    """One line that explains `red_output`; empty in old logs."""
    usual_seconds: float = 0.0
    """The longest time of a whole run that has passed, with `prepare`; 0: none has."""
    misled_jobs: tuple[str, ...] = ()
    """The latest jobs that have stopped trusting the caches: see `CacheMisled`."""
    excused: int = 0
    """The last change whose snapshot has failed only as the user's branch does; 0: none."""
    first_warm: int | None = None
    """The first change that has landed after a run with caches, although verdicts are from scratch."""
    distrusts_caches: bool = False
    """A snapshot of the result has passed with caches, and has then failed."""
    red_counts: CheckCounts | None = None
    """The tests in the report of the run that has failed on `red`, if it has one."""
    latest_seconds: float = 0.0
    """Like `usual_seconds`, but of the latest such run. Only screens use it, so no answer depends on it."""

    @property
    def publishable(self) -> int | None:
        """The last change that may be written to the result branch; None: any, since none has passed."""
        if self.green is None:
            return None
        return max(self.green, self.excused)

    @property
    def pushable(self) -> int | None:
        """The last change that may be pushed to a remote.

        That is `publishable`, unless that change has passed the check only with caches.
        """
        if self.publishable is not None and self.is_warm_at(self.publishable):
            return max(self.fresh or 0, self.excused)
        return self.publishable

    def is_warm_at(self, change: int) -> bool:
        """Return whether a snapshot may hold work that has passed only with caches, and not from scratch."""
        if self.first_warm is None or change < self.first_warm:
            return False
        return change not in (0, self.fresh, self.excused)

    def trusts_caches(self, job_id: str) -> bool:
        return not self.distrusts_caches and job_id not in self.misled_jobs

    def is_green_at(self, change: int) -> bool:
        """Return whether this is the last change that has passed the check, and it has not failed since."""
        return self.green == change and self.red != change


NEW_GATE = GateState()
NO_FILE = File(entry=None, change=0)
NO_ROUND = Round(job_id="", number=0)
OPEN = JobEnd(number=0)


class Workspace(_State, frozen=True, kw_only=True):
    """The state of a workspace: a sequence of changes on top of one commit, numbered from 1 without gaps."""

    name: str
    base: Base | None = None
    changes: int = 0
    """The number of the last change."""
    files: PersistentMap[File] = msgspec.field(default_factory=PersistentMap)
    """The files, by path."""
    names: PersistentMap[tuple[Spelling, ...]] = msgspec.field(default_factory=PersistentMap)
    """The names that the files occupy: see `path_names`."""
    rounds: PersistentMap[Round] = msgspec.field(default_factory=PersistentMap)
    """The latest round of each task of an open job, by task id."""
    jobs: PersistentMap[JobEnd] = msgspec.field(default_factory=PersistentMap)
    """The jobs that have asked to close, by id."""
    published: Published | None = None
    """The latest known publication. The branch may be ahead of it."""
    gate: GateState = NEW_GATE
    applied: AppliedChanges = NOTHING_APPLIED
    choices: Choices = NO_CHOICES
    claims: tuple[Claim, ...] = ()
    """The tasks that claim files, the oldest first."""

    def file(self, path: str) -> File:
        """Return the current version of a path."""
        return self.files.get(path, NO_FILE)

    def round(self, task_id: str) -> Round:
        """Return the latest round of a task; its number is 0 if there was none."""
        return self.rounds.get(task_id, NO_ROUND)

    def job(self, job_id: str) -> JobEnd:
        """Return the progress of closing a job."""
        return self.jobs.get(job_id, OPEN)
