"""The records on `results` that describe the pieces of a check, and their outcomes."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.proposals import StoredResult, Void
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.shards import Cost
from codeconvoy.workers.checks.spread import CheckCommand
from codeconvoy.workers.consumers.runner.trial_merges import MergedHeads
from codeconvoy.workers.runtime.projection.protocol import Records
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter


class QueuedEdit(msgspec.Struct, frozen=True):
    path: str
    entry: Entry | None
    """None: the file is deleted."""
    content: bytes | None


class EditedSnapshot(msgspec.Struct, frozen=True, tag=True):
    """A snapshot of the workspace, with the edits that are queued on it."""

    number: int
    edits: tuple[QueuedEdit, ...]


class PieceOrder(msgspec.Struct, frozen=True, kw_only=True):
    """Describes for other runners one command of a check, and the exact files on which to run it.

    It is stored once on the topic `results`. Each `PieceOffer` then names one shard of it.
    """

    id: str
    command: CheckCommand
    tree: EditedSnapshot | MergedHeads
    files: str
    """The hash of the tree's files. A runner that gets another hash runs nothing."""


class PieceAnswer(msgspec.Struct, frozen=True, kw_only=True):
    id: str
    """That of the offer."""
    outcome: CommandOutcome
    log: str
    installs: tuple[str, ...]
    """The reason for each run of `prepare`."""


class PieceOffer(msgspec.Struct, frozen=True, kw_only=True):
    """Asks one runner to run one shard. Only this travels through Redis."""

    id: str
    workspace: str
    owner: str
    order_id: str
    order_key: str
    answer_key: str
    shard: tuple[int, int]
    cost: Cost | None


@dataclass(frozen=True, slots=True)
class PieceRecords:
    """Writes and reads the orders and answers that runners exchange through the topic `results`.

    They are stored like agents' drafts: under a key, in parts if they are large, and for 30 days.
    """

    writer: ProposalWriter
    records: Records
    _used: set[str] = field(default_factory=set)

    @contextmanager
    def lending_key(self, workspace: str) -> Iterator[str]:
        """Reserve a key for one order or answer on the topic `results`, for the duration of the block.

        Keys are reused afterwards, since Redis keeps an index entry for each key.
        """
        keys = (ids.derived("piece", workspace, self.writer.source, number) for number in count())
        key = next(key for key in keys if key not in self._used)
        self._used.add(key)
        try:
            yield key
        finally:
            self._used.remove(key)

    async def write(self, workspace: str, key: str, message: PieceOrder | PieceAnswer) -> None:
        header = self.writer.ownerless(workspace, key, Void(reason="a piece of a check"))
        content = json.dumps(msgspec.to_builtins(message)).encode()  # takes file names that are not UTF-8
        await self.writer.store_draft(StoredResult(proposal=header, is_draft=True, attached=content))

    async def read[Message: (PieceOrder, PieceAnswer)](
        self, key: str, kind: type[Message], id_: str
    ) -> Message | None:
        """Return the order or answer `id_` stored under `key`; None if it was replaced or is unreadable."""
        stored = await self.records.draft(key)
        if stored is None or stored.attached is None:
            return None
        try:
            message = decoding.convert(json.loads(stored.attached), kind)
        except ValueError:
            return None
        return message if message.id == id_ else None
