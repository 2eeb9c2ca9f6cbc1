"""The event: an immutable fact about one file, with its causes.

The conflict detector writes events for what `proposals` has decided. Contents are not repeated here: an
event names the blob, and the record on `proposals` that holds it.
"""

from enum import StrEnum

import msgspec


class EventType(StrEnum):
    """Every kind of fact about a file."""

    CODE_GENERATED = "CODE_GENERATED"
    CODE_MODIFIED = "CODE_MODIFIED"
    FILE_DELETED = "FILE_DELETED"
    TEST_WRITTEN = "TEST_WRITTEN"
    CODE_REVERTED = "CODE_REVERTED"
    FILE_IMPORTED = "FILE_IMPORTED"
    """A person committed the file with git."""
    CONFLICT_DETECTED = "CONFLICT_DETECTED"
    RESOLUTION_FAILED = "RESOLUTION_FAILED"
    CONFLICT_RESOLVED = "CONFLICT_RESOLVED"
    REVIEW_SUBMITTED = "REVIEW_SUBMITTED"
    TEST_EXECUTED = "TEST_EXECUTED"
    CONTEXT_STALE = "CONTEXT_STALE"


class Consistency(StrEnum):
    """Whether a proposal lands although files that its author had read have changed since."""

    EVENTUAL = "eventual"
    STRONG = "strong"


class Strategy(StrEnum):
    """Ways to resolve a conflict, in the words of a job file."""

    THREE_WAY = "three_way"
    STRUCTURAL = "structural"
    SEMANTIC = "semantic"
    REWORK = "rework"
    LAST_WRITER_WINS = "last_writer_wins"
    FIRST_WRITER_WINS = "first_writer_wins"
    HUMAN = "human"


class Mode(StrEnum):
    """The kinds of files that git knows."""

    FILE = "file"
    EXECUTABLE = "executable"
    SYMLINK = "symlink"
    SUBMODULE = "submodule"


class _Record(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of all parts of a record: immutable, by keyword only."""


class Entry(_Record, frozen=True, kw_only=True):
    """What a path holds, as an entry of a git tree. Equal entries are equal files."""

    blob: str
    """The id that git gives the content."""
    mode: Mode = Mode.FILE


class Usage(_Record, frozen=True, kw_only=True):
    """The tokens and dollars that model calls have cost. Prompts and replies are referenced only by hash."""

    provider: str
    model: str
    tokens_in: int
    tokens_cached: int
    tokens_out: int
    cost_usd: float
    prompt_sha256: str


class Tried(_Record, frozen=True, kw_only=True):
    """A strategy that could not resolve a conflict."""

    strategy: Strategy
    reason: str


class FileChanged(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.FileChanged"):
    """A change has created, edited or deleted the event's file. `before` or `after` is None for no file."""

    before: Entry | None
    after: Entry | None


class ConflictDetected(
    _Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ConflictDetected"
):
    """A proposal edits the event's file, which has changed since the proposal's snapshot. A merge follows."""

    strategy: Strategy
    number: int
    """Counts the tries of the proposal, from 1."""
    tried: tuple[Tried, ...] = ()


class ResolutionFailed(
    _Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ResolutionFailed"
):
    """A proposal that edits the file could not be merged. It is sent back to its author, or dropped."""

    reason: str
    tried: tuple[Tried, ...] = ()


class ConflictResolved(
    _Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ConflictResolved"
):
    """A merged proposal has landed, and has changed the file."""

    before: Entry | None
    after: Entry | None
    strategy: Strategy
    tried: tuple[Tried, ...] = ()
    rules: tuple[str, ...] = ()
    """The rules that a structural merge has used."""


class ReviewSubmitted(
    _Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ReviewSubmitted"
):
    """A reviewer's vote on the file as of the event's snapshot."""

    approved: bool
    lens: str
    comments: tuple[str, ...] = ()


class TestExecuted(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.TestExecuted"):
    """The tests in this file were run, as of the event's snapshot."""

    __test__ = False
    outcome: str
    """passed, regressed (failed here, passed on the base), failed (on both) or not_executed."""
    detail: str = ""


class ContextStale(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.ContextStale"):
    """The author of change number `reader` had read the event's file, and the file has changed since."""

    reader: int


Payload = (
    FileChanged
    | ConflictDetected
    | ResolutionFailed
    | ConflictResolved
    | ReviewSubmitted
    | TestExecuted
    | ContextStale
)


class Event(_Record, frozen=True, kw_only=True):
    """An immutable fact about one file."""

    event_id: str
    event_type: EventType
    workspace: str
    file_path: str
    change: int
    """The change that the event belongs to or, if the file did not change, the latest change."""
    proposal: int
    """Offset on `proposals` of the record that caused the event."""
    job_id: str
    task_id: str
    round: int
    agent_id: str
    role: str
    timestamp: int
    """Milliseconds since the epoch. Information only: order is that of `proposal`."""
    snapshot: int = 0
    """The last change that the proposal's author had seen."""
    causes: tuple[str, ...] = ()
    """Ids of the file's earlier events that this event builds on."""
    reads: tuple[str, ...] = ()
    """Other files that the proposal's author had read."""
    summary: str = ""
    usage: Usage | None = None
    payload: Payload
