"""The interfaces for reading workspaces and the stored results of tasks from the projection in Redis.

A snapshot's list of files is read atomically, and names their contents by blob ids, so it stays consistent.
The projection may lag behind the `proposals` topic. A reader that must see a certain change passes its
number, and waits for it.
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
    """One version of a file in a workspace: its path, blob and last change, and perhaps its content."""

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
    """Some files of a workspace, as they were after the change with this `number`."""

    number: int
    """The number of the last change that the snapshot includes."""
    files: Mapping[str, SeenFile] = field(default_factory=dict)
    """The requested files by path, including those that don't exist."""


class Change(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """A proposal that has landed in a workspace: its number, author and files, without their contents."""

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
    """The overall state of a workspace, without its files: its base, last change, gate and publication."""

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
        """Whether the workspace's result branch has been pushed for a pull request."""
        link = self.published.pull_request if self.published else None
        return link is not None and bool(link.commit)

    @property
    def is_for_forge(self) -> bool:
        """Whether the workspace's changes get pushed to a forge, for an existing or future pull request."""
        return self.base.is_for_forge or self.has_pull_request

    @property
    def publishable(self) -> int | None:
        """The number of the last change that may be written to the result branch; None if there is no limit.

        The branch of a pull request is stricter: its tip must have passed the check from scratch, and not
        only in a warm run.
        """
        return self.gate.pushable if self.is_for_forge else self.gate.publishable


class WorkspaceFiles(Protocol):
    """Reads what the gate, merges and checkouts need of a workspace. Every call may raise Unavailable."""

    async def view(self, workspace: str) -> WorkspaceView | None:
        """Return a workspace's overall state; None if the workspace does not exist in the projection yet.

        While `base.missing` is not 0, the workspace is still being opened.
        """
        ...

    async def catch_up(self, workspace: str) -> None:
        """Wait until the projection has read all records of the workspace that are on the log by now."""
        ...

    async def forgotten_at(self, workspace: str) -> Ends:
        """Return Kafka's end offsets from when a workspace of this name was last erased; empty if none was.

        Anything that was queued or cached under the name before these offsets belongs to the erased
        workspace.
        """
        ...

    async def snapshot(self, workspace: str, paths: Sequence[str], after: int = 0) -> Snapshot:
        """Return these files of a workspace with their contents, all as of the same change.

        The call waits until the projection has the change number `after`. A file that does not exist is
        returned without an `entry`.

        Raises:
            Unavailable: the projection is too far behind, or is being rebuilt.
        """
        ...

    async def entries(self, workspace: str, paths: Sequence[str]) -> Snapshot:
        """Return the current blob ids and modes of a workspace's files. `contents` adds their bytes."""
        ...

    async def changes(self, workspace: str, since: int = 0, until: int | None = None) -> Sequence[Change]:
        """Return the changes after `since`, in order, up to `until` or the last one. They never change: a
        caller may keep them."""
        ...

    async def versions(self, workspace: str, path: str) -> Sequence[SeenFile]:
        """Return the versions of a path without contents: the base tree's first, then one for each change."""
        ...

    async def contents(self, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
        """Return these files with `content` filled in, unless a file's content is only in git."""
        ...

    async def round(self, workspace: str, task_id: str) -> Round:
        """Return a task's latest round (attempt) on the `proposals` topic, with its outcome if it has one."""
        ...

    async def load(self, workspace: Workspace, needs: RequiredKeys) -> Workspace:
        """Return a partly loaded workspace with the files, names, rounds and jobs in `needs` added.

        They are read from the projection as it is now. Parts that are already loaded are kept.
        """
        ...

    async def has_ended(self, workspace: str, job_id: str) -> bool:
        """Return whether a job has ended in this workspace, so that its proposals can't land any more."""
        ...

    async def cache_contents(self, record: ProposalRecord) -> None:
        """Cache the file contents of a proposal in Redis, before the proposal is written to Kafka."""
        ...


class Workspaces(WorkspaceFiles, Protocol):
    """Reads workspaces from the projection: their files, and also their names, index and base trees.

    The gate's stack of queued proposals implements only the base class, `WorkspaceFiles`.
    """

    async def moved_series(self, repository: str, ref: str) -> Sequence[str]:
        """Return the series of workspaces that work for this repository and ref, but are named after another.

        A series (NAME, NAME-2, NAME-3) is identified by its first name.
        """
        ...

    async def numbers(self, prefix: str, limit: int) -> Sequence[int]:
        """Return the numbers (3 for NAME-3) of up to `limit` workspaces of a series, the highest first.

        `prefix` selects the workspaces, and comes from `workspace_index`.
        """
        ...

    async def names(self) -> Sequence[str]:
        """Return the names of all workspaces, sorted."""
        ...

    async def is_forgotten(self, workspace: str) -> bool:
        """Whether a workspace of this name was ever erased."""
        ...

    async def changed_at(self, workspace: str, paths: Sequence[str]) -> Sequence[int | None]:
        """Return the time of the fleet's last change to each path; None if it has never changed the path.

        An empty path stands for any file of the workspace. Commits that were imported from git don't count.
        """
        ...

    async def listings(self, base: Base, limit: int) -> Sequence[TreeListing]:
        """Return the Kafka offsets of up to `limit` whole file lists of `base`'s repository, latest first.

        A new workspace can refer to such a list, and record only how its own base tree differs.
        """
        ...

    async def listed_files(self, listing: TreeListing) -> ListedFiles:
        """Read a base tree's list of files from the `proposals` topic, even if its workspace was erased."""
        ...

    async def unlisted(self, workspace: str, paths: Sequence[str]) -> Sequence[BaseListed]:
        """Return the records to write before a proposal for these paths, with their entries in the base tree.

        Only a workspace that shares another's list of files needs these: its own state lacks the paths that
        no proposal has touched yet. For any other workspace the result is empty.
        """
        ...


class Records(Protocol):
    """Reads a task's stored results, drafts and proposals from Kafka. Every call may raise Unavailable."""

    async def results(self, workspace: str, task_id: str, round_: int) -> Sequence[ProposalRecord]:
        """Return the results of a round from the `results` log, in order. There are several if its proposal
        was merged.

        Raises:
            Unavailable: the index in Redis has not caught up with the `results` topic in time.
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
