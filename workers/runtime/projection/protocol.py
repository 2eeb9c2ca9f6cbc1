"""Readers of the projection: workspaces and stored results.

A snapshot is read at one moment and names its contents, which never change. The projection may be a moment
behind `proposals`; a reader that must see a change names it, and waits.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from codeconvoy.schemas.events import Entry, Strategy
from codeconvoy.schemas.parts.applied import NOTHING_APPLIED, AppliedChanges
from codeconvoy.schemas.parts.choices import NO_CHOICES, Choices
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.gate_records import Stamp
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.proposals import (
    IN_GIT,
    UNKNOWN_START,
    BaseListed,
    ProposalRecord,
    QueuedRound,
    StoredResult,
    TreeListing,
)
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.workspace.base_tree import ListedFiles
from codeconvoy.schemas.workspace.landing import Changed, RequiredKeys
from codeconvoy.schemas.workspace.state import NEW_GATE, Base, Claim, GateState, Round, Workspace
from codeconvoy.workers.runtime.bus.forgotten import Ends


@dataclass(frozen=True, slots=True)
class SeenFile:
    """A file of a snapshot."""

    path: str
    entry: Entry | None = None
    """The file's blob and mode; None if the file does not exist."""
    change: int = 0
    """The last change of the file; 0 if it is as in the base tree."""
    offset: int = IN_GIT
    """The offset of the record on `proposals` that holds the content."""
    content: bytes | None = None
    """The file's bytes; None if it does not exist, or its content is only in git."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """Files as a change left them."""

    number: int
    """The number of the last change that the snapshot includes."""
    files: Mapping[str, SeenFile] = field(default_factory=dict)
    """The requested files by path, including those that don't exist."""


class Change(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """A change of a workspace, without contents."""

    number: int
    offset: int
    """The offset of the change's record on `proposals`, which holds the contents."""
    job_id: str
    task_id: str
    round: int
    role: str
    agent_id: str
    summary: str
    timestamp: int
    snapshot: int
    """The last change that its author had seen."""
    commit: str
    """The commit that the change has imported from git; empty for other changes."""
    merged_by: Strategy | None
    files: tuple[Changed, ...]
    message: str = ""
    """The whole commit message, if the proposal has one."""
    taken_from: str = ""
    """The ref or result branch whose tip `commit` was."""
    stamp: Stamp | None = None
    """The change's place in a batch; None if it has not gone through a gate."""
    reviewed_by: tuple[str, ...] = ()
    """The reviewers and the arbiter who approved the change before it landed."""
    rules: tuple[str, ...] = ()
    """The rules that a structural merge has used."""
    began: int = UNKNOWN_START
    """The snapshot that its author's work began with."""
    weakened: tuple[CheckFinding, ...] = ()
    """How the change weakens tests or the check."""
    reverts: str = ""
    """The job whose changes it takes back."""
    reverted_tasks: tuple[str, ...] = ()
    """The tasks whose changes it takes back; empty: all of that job."""
    meetings: tuple[Meeting, ...] = ()
    parts: tuple[QueuedRound, ...] = ()
    """See `Proposed.parts`."""

    def has_work_of(self, task_id: str, round_: int) -> bool:
        """Return whether the change has a task's edits of this round, or of a later one."""
        if self.parts:  # a joint change may lack the part of the task that has carried it
            return any(part.task_id == task_id and part.round >= round_ for part in self.parts)
        return self.task_id == task_id and self.round >= round_


@dataclass(frozen=True, slots=True)
class WorkspaceView:
    """A workspace as a whole."""

    name: str
    base: Base
    changes: int
    """The number of the last change."""
    published: Published | None = None
    """The latest known publication. The branch may hold more."""
    gate: GateState = NEW_GATE
    applied: AppliedChanges = NOTHING_APPLIED
    choices: Choices = NO_CHOICES
    claims: tuple[Claim, ...] = ()

    @property
    def has_pull_request(self) -> bool:
        """Whether its branch was pushed for a pull request."""
        link = self.published.pull_request if self.published else None
        return link is not None and bool(link.commit)

    @property
    def is_for_forge(self) -> bool:
        """Whether all work in it gets pushed, since it has a pull request or is to get one."""
        return self.base.is_for_forge or self.has_pull_request

    @property
    def publishable(self) -> int | None:
        """The last change that its branch may get; None: any. A pull request's never holds a warm tip."""
        return self.gate.pushable if self.is_for_forge else self.gate.publishable


class WorkspaceFiles(Protocol):
    """Reads what the gate, merges and checkouts need of a workspace. Every call may raise Unavailable."""

    async def view(self, workspace: str) -> WorkspaceView | None:
        """Return the workspace, or None if it has not been begun, or the projection has not read that yet.
        Until `base.missing` is 0 it is not open."""
        ...

    async def catch_up(self, workspace: str) -> None:
        """Wait until the projection has read all records of the workspace that are on the log by now."""
        ...

    async def forgotten_at(self, workspace: str) -> Ends:
        """Return the ends of the logs when a workspace of this name was last erased; empty if none was.

        Whatever was queued or cached under the name before then belongs to another workspace.
        """
        ...

    async def snapshot(self, workspace: str, paths: Sequence[str], after: int = 0) -> Snapshot:
        """Return these files with their contents, all as of one change.

        It waits until the snapshot holds the change `after`. Files that don't exist are answered as absent.

        Raises:
            Unavailable: the projection is too far behind, or is being rebuilt.
        """
        ...

    async def entries(self, workspace: str, paths: Sequence[str]) -> Snapshot:
        """Return the files at the projection's current position, without their contents (see `contents`)."""
        ...

    async def changes(self, workspace: str, since: int = 0, until: int | None = None) -> Sequence[Change]:
        """Return the changes after `since`, in order, up to `until` or the last one. They never change: a
        caller may keep them."""
        ...

    async def versions(self, workspace: str, path: str) -> Sequence[SeenFile]:
        """Return the versions of a path without contents: the base tree's first, then one for each change."""
        ...

    async def contents(self, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
        """Return the same files with their contents, as far as these are on the log."""
        ...

    async def round(self, workspace: str, task_id: str) -> Round:
        """Return the latest round of a task that `proposals` knows, with its answer if it has one."""
        ...

    async def load(self, workspace: Workspace, needs: RequiredKeys) -> Workspace:
        """Add the parts that a workspace's state lacks for folding a record, as they are now."""
        ...

    async def has_ended(self, workspace: str, job_id: str) -> bool:
        """Whether the job is closed: nothing of it lands any more."""
        ...

    async def cache_contents(self, record: ProposalRecord) -> None:
        """Cache the contents of a record that is about to be written."""
        ...


class Workspaces(WorkspaceFiles, Protocol):
    """Also reads what only the projection has, and a stack of queued proposals lacks."""

    async def moved_series(self, repository: str, ref: str) -> Sequence[str]:
        """Return the first names of the series whose workspaces have moved to a repository and a ref."""
        ...

    async def numbers(self, prefix: str, limit: int) -> Sequence[int]:
        """Return the highest numbers of the workspaces with a prefix in `workspace_index`, descending."""
        ...

    async def names(self) -> Sequence[str]:
        """Return all workspaces, sorted."""
        ...

    async def is_forgotten(self, workspace: str) -> bool:
        """Whether a workspace of this name was ever erased."""
        ...

    async def changed_at(self, workspace: str, paths: Sequence[str]) -> Sequence[int | None]:
        """Return when the fleet last changed each path, without reading the log. An empty path means any."""
        ...

    async def listings(self, base: Base, limit: int) -> Sequence[TreeListing]:
        """Return the whole listings of a base's repository, the latest first."""
        ...

    async def listed_files(self, listing: TreeListing) -> ListedFiles:
        """Read a listing, also if its workspace was forgotten."""
        ...

    async def unlisted(self, workspace: str, paths: Sequence[str]) -> Sequence[BaseListed]:
        """Return the parts of the base tree that the fold lacks to decide a proposal for these paths."""
        ...


class Records(Protocol):
    """Finds whole records of tasks. Every call may raise Unavailable."""

    async def results(self, workspace: str, task_id: str, round_: int) -> Sequence[ProposalRecord]:
        """Return the results of a round from the `results` log, in order. There are several if its proposal
        was merged.

        Raises:
            Unavailable: the index has not reached the end yet that the log had before this call.
        """
        ...

    async def draft(self, task_id: str) -> StoredResult | None:
        """Return the latest draft of a coding agent for a task, if it is still on the log.

        Raises:
            Unavailable: as for `results`.
        """
        ...

    async def proposal(self, workspace: str, offset: int) -> ProposalRecord | None:
        """Return the record at an offset of the `proposals` log; None if it was erased."""
        ...
