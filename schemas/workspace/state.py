"""The state of a workspace: what it holds after its last change, and what was answered to whom."""

import msgspec

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.events import Entry, Strategy, Tried
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.schemas.proposals import IN_GIT, MergeTry, Terms
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.workspace.path_names import Spelling


class _State(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """Base of the parts of the state: immutable, by keyword only."""


class File(_State, frozen=True, kw_only=True):
    """What a path holds now. A deleted file stays, as one without an entry."""

    entry: Entry | None
    change: int
    """The change that left it so; 0: as in the base tree."""
    offset: int = IN_GIT
    """Of the record on `proposals` that holds the content."""
    versions: int = 0
    """What the path has held before, counted."""


class Conflict(_State, frozen=True, kw_only=True):
    """A proposal that edits files which have changed since its snapshot, while it is being merged."""

    proposal: int
    """The offset of the proposal on `proposals`."""
    merge: MergeTry
    """The try that is under way."""
    after: int = 0
    """The last change when it began: what its worker must see."""
    files: tuple[str, ...]
    """Those that have changed since the proposal's snapshot. The first one names the line of its merges."""
    next: tuple[Strategy, ...]
    """What is tried if it fails."""
    terms: Terms
    """The proposal's own, for whoever merges it."""
    overtaken: int = 0
    """Tries whose outcome no longer fitted when it came."""
    tried: tuple[Tried, ...] = ()


class Round(_State, frozen=True, kw_only=True):
    """The latest round of a task. Records of earlier ones are ignored."""

    job_id: str
    number: int
    answer: Answer | None = None
    conflict: Conflict | None = None


class JobEnd(_State, frozen=True, kw_only=True):
    """How far the end of a job has come. Stays for ever, so that nothing lands after it."""

    number: int
    """The latest try to close the job."""
    answer: Answer | None = None
    """None while the job goes on."""


class Base(_State, frozen=True, kw_only=True):
    """Where a workspace began."""

    repository: str
    ref: str
    commit: str
    branch: str
    check: str
    missing: int
    """Parts of the base tree that are still to come. Nothing lands before."""
    prepare: str | None = None
    """The `prepare` command of the job that opened the workspace. None: it was not recorded."""
    directory: str = ""
    """The directory in which that job runs its commands."""
    follows: str = ""
    """The workspace that this one replaces, for jobs that name none."""


NO_FILE = File(entry=None, change=0)
NO_ROUND = Round(job_id="", number=0)
OPEN = JobEnd(number=0)


class Workspace(_State, frozen=True, kw_only=True):
    """A line of changes, numbered from 1 without gaps."""

    name: str
    base: Base | None = None
    changes: int = 0
    """The number of the last change."""
    files: PersistentMap[File] = msgspec.field(default_factory=PersistentMap)
    """By path."""
    names: PersistentMap[tuple[Spelling, ...]] = msgspec.field(default_factory=PersistentMap)
    """Follows from the files: see `path_names`."""
    rounds: PersistentMap[Round] = msgspec.field(default_factory=PersistentMap)
    """By task, of jobs that have not ended."""
    jobs: PersistentMap[JobEnd] = msgspec.field(default_factory=PersistentMap)
    """By id, of all jobs that were to end."""
    published: Published | None = None
    """What the branch holds at least."""

    def file(self, path: str) -> File:
        """What the path holds."""
        return self.files.get(path, NO_FILE)

    def round(self, task_id: str) -> Round:
        """The latest round of a task; number 0 if there was none."""
        return self.rounds.get(task_id, NO_ROUND)

    def job(self, job_id: str) -> JobEnd:
        """How far the end of a job has come."""
        return self.jobs.get(job_id, OPEN)
