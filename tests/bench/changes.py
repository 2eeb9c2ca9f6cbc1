"""Logs of proposals, each of which changes one line of one file.

The files are in many workspaces, so that all partitions have work: one partition holds all proposals of a
workspace.
"""

import random
from collections.abc import Iterator
from functools import cache

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import Edit, ProposalPayload, ProposalRecord, Proposed, WorkspaceOpened
from codeconvoy.schemas.results import Worked
from tests.bench.load import SEED, WORKSPACE, Keyed

WORKSPACES = 48
LINES = 24
"""Of each file; the k-th edit changes line k modulo this one."""


def path_of(file: int) -> str:
    """The path of a file: all are of one length."""
    return f"src/package_{file % 10}/module_{file:05d}.py"


def workspace_of(file: int) -> str:
    """The workspace that a file is in."""
    return f"{WORKSPACE}-{file % WORKSPACES}"


@cache
def content_at(number: int) -> bytes:
    """A file's content after the change of this number, counted from 0."""
    latest = [number - (number - line) % LINES for line in range(LINES)]
    return b"".join(
        b"    value_%03d = compute(%07d)  # as of then\n" % (line, max(edit, 0))
        for line, edit in enumerate(latest)
    )


@cache
def _entry(number: int) -> Entry:
    return Entry(blob=blob_id(content_at(number)))


class Log:
    """Makes the proposals of many files. Each file's next one is made on the one before."""

    def __init__(self, codec: Codec) -> None:
        self._codec = codec

    def begin(self) -> Iterator[Keyed]:
        """All workspaces begin, without files."""
        opened = WorkspaceOpened(repository="/none", ref="main", commit="c0ffee", branch="b", files=())
        for number in range(WORKSPACES):
            yield record_of(self._codec, f"{WORKSPACE}-{number}", "open", opened)

    def change(self, file: int, number: int) -> Keyed:
        """The proposal that makes a change of a file. The first one adds it."""
        edit = Edit(
            path=path_of(file),
            base=_entry(number - 1) if number else None,
            result=_entry(number),
            content=content_at(number),
        )
        proposed = Proposed(snapshot=0, edits=(edit,), result=Worked(), role="generator", summary="one line")
        return record_of(self._codec, workspace_of(file), f"{file}/{number}", proposed)

    def changes(self, files: int, first: int, end: int) -> Iterator[Keyed]:
        """The changes `first` to `end` (exclusive) of files 0 to `files`, in a fixed shuffle: all files
        are worked on at once, and no file's next change comes before all have their last one."""
        order = list(range(files))
        shuffle = random.Random(SEED)
        for number in range(first, end):
            shuffle.shuffle(order)
            for file in order:
                yield self.change(file, number)


def record_of(codec: Codec, workspace: str, task_id: str, payload: ProposalPayload) -> Keyed:
    """A record of `proposals` that belongs to no job."""
    record = ProposalRecord(
        workspace=workspace,
        job_id="",
        task_id=task_id,
        round=1,
        source="generator/bench-0",
        timestamp=1_790_000_000_000,
        payload=payload,
    )
    return Keyed(workspace, codec.encode(record))
