"""Sends pieces of a check to the other runners of the pool, and avoids runners that prove faulty.

A runner is faulty if it does not finish its pieces, or fails pieces that pass elsewhere.
"""

import asyncio
import logging
import secrets
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import override

from cachetools import TTLCache

from codeconvoy.schemas.errors import Refused
from codeconvoy.workers.checks.runs.cores import OWNER
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import hash_files
from codeconvoy.workers.checks.runs.shards import Cost, RunnerRoom, Shard
from codeconvoy.workers.checks.spread import CheckCommand, NoOutcome, OtherRunners, SentCommand
from codeconvoy.workers.consumers.runner.pieces.board import (
    LEASE_SECONDS,
    ROOM_SECONDS,
    PieceState,
    RunnerBoard,
)
from codeconvoy.workers.consumers.runner.pieces.messages import (
    EditedSnapshot,
    PieceAnswer,
    PieceOffer,
    PieceOrder,
    PieceRecords,
    QueuedEdit,
)
from codeconvoy.workers.consumers.runner.trial_merges import MergedHeads
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.waiting.running_time import loop_time

MAX_FAULTS = 2
"""A runner that spoils this many pieces of a workspace in a row gets no more. One may be a flaky test."""
REMEMBERED_SECONDS = 600
"""After this time, such a runner is tried again."""
_LOOK_SECONDS = (0.1, 1.0)
"""The least and the most time between two looks at a piece. A long piece is looked at less often."""
_WITHDRAW_SECONDS = 1.0

logger = logging.getLogger(__name__)


def _remember[Key, Value]() -> TTLCache[Key, Value]:
    return TTLCache(10_000, REMEMBERED_SECONDS, loop_time)


@dataclass(eq=False, repr=False)
class PieceSender:
    """Offers pieces of checks to other runners, and remembers which of them passed, failed or lost one."""

    board: RunnerBoard
    records: PieceRecords
    name: str
    faults: TTLCache[tuple[str, str], int] = field(default_factory=_remember)
    """The pieces that were spoiled in a row, by workspace and runner."""
    passes: TTLCache[tuple[str, str, str], bool] = field(default_factory=_remember)
    """The commands that have passed, by workspace, runner and command."""
    failures: TTLCache[tuple[str, str, Shard], str] = field(default_factory=_remember)
    """The runner on which a piece has failed, by the piece's files, command and shard."""

    def for_workspace(self, workspace: str, merges: Mapping[str, MergedHeads] = frozendict()) -> OtherRunners:
        """Return the object through which a workspace's checks send pieces to other runners.

        `merges` describes each trial merge of a pull request by its commit, so that another runner can
        rebuild it.
        """
        return _WorkspaceRunners(self, workspace, merges)

    def note_fault(self, workspace: str, runner: str, fault: str) -> None:
        faults = self.faults[workspace, runner] = self.faults.get((workspace, runner), 0) + 1
        consequence = f"; it gets no more pieces for {REMEMBERED_SECONDS} s" if faults >= MAX_FAULTS else ""
        logger.warning("%s %s a piece of workspace %s%s", runner, fault, workspace, consequence)


@dataclass(frozen=True, slots=True)
class _WorkspaceRunners(OtherRunners):
    sender: PieceSender
    workspace: str
    merges: Mapping[str, MergedHeads]

    @property
    @override
    def own_name(self) -> str:
        return self.sender.name

    @override
    async def list_rooms(self) -> Mapping[str, RunnerRoom]:
        sender = self.sender
        try:
            rooms = await sender.board.list_rooms()
        except OUTAGE_ERRORS:  # this runner then does all pieces
            return {}
        return {
            runner: room
            for runner, room in rooms.items()
            if runner != sender.name and sender.faults.get((self.workspace, runner), 0) < MAX_FAULTS
        }

    @override
    @asynccontextmanager
    async def sending(
        self, command: CheckCommand, tree: SnapshotTree, cost: Cost | None
    ) -> AsyncIterator[SentCommand | None]:
        merge = self.merges.get(tree.repositories.source.commit)
        if merge is None and tree.repositories.workspace != self.workspace:
            yield None
            return
        files = await asyncio.to_thread(hash_files, tree)
        with self.sender.records.lending_key(self.workspace) as key:
            yield _SentCommand(self.sender, self.workspace, command, tree, merge, files, cost, key)


@dataclass(eq=False, repr=False)
class _SentCommand(SentCommand):
    sender: PieceSender
    workspace: str
    command: CheckCommand
    tree: SnapshotTree
    merge: MergedHeads | None
    files: str
    cost: Cost | None
    key: str
    _order_id: str = ""
    """Empty until the first piece leaves this runner."""
    _writing: asyncio.Lock = field(default_factory=asyncio.Lock)

    @override
    async def run(
        self, runner: str, shard: Shard, log: CommandLog, seconds: float | None
    ) -> CommandOutcome | NoOutcome:
        try:
            async with asyncio.timeout(seconds):
                answer = await self._ask(runner, shard)
        except TimeoutError:
            answer = NoOutcome.LOST
        except (*OUTAGE_ERRORS, Refused) as error:
            logger.warning(
                "a piece of workspace %s could not be sent to %s: %s", self.workspace, runner, error
            )
            return NoOutcome.LOST
        if answer is NoOutcome.LOST:
            self.sender.note_fault(self.workspace, runner, "has not finished")
        if isinstance(answer, NoOutcome):
            return answer
        log.write(answer.log.encode(errors="replace"))
        for reason in answer.installs:
            await log.count_prepare(reason)
        if answer.outcome.has_passed:
            self.note_pass(shard)
            self.sender.faults.pop((self.workspace, runner), None)
            self.sender.passes[self.workspace, runner, self.command.text] = True
        else:
            self.sender.failures[self.files, self.command.text, shard] = runner
        return answer.outcome

    @override
    def has_passed_on(self, runner: str) -> bool:
        return (self.workspace, runner, self.command.text) in self.sender.passes

    @override
    def note_pass(self, shard: Shard) -> None:
        if runner := self.sender.failures.pop((self.files, self.command.text, shard), None):
            self.sender.note_fault(self.workspace, runner, "is the only runner to have failed")

    async def _ask(self, runner: str, shard: Shard) -> PieceAnswer | NoOutcome:
        board = self.sender.board
        records = self.sender.records
        with records.lending_key(self.workspace) as answer_key:
            offer = PieceOffer(
                id=secrets.token_hex(16),
                workspace=self.workspace,
                owner=OWNER.get(),
                order_id=await self._write_order(),
                order_key=self.key,
                answer_key=answer_key,
                shard=(shard.number, shard.count),
                cost=self.cost,
            )
            try:
                await board.offer(runner, offer)
                state = await self._wait_for_end(offer)
            finally:
                with suppress(*OUTAGE_ERRORS, TimeoutError):  # the offer then expires
                    async with asyncio.timeout(_WITHDRAW_SECONDS):
                        await board.withdraw(offer.id)
            if state is PieceState.DONE and (answer := await records.read(answer_key, PieceAnswer, offer.id)):
                return answer
        return NoOutcome.BUSY if state is PieceState.BUSY else NoOutcome.LOST

    async def _write_order(self) -> str:
        async with self._writing:
            if not self._order_id:
                tree = await asyncio.to_thread(lambda: self.merge or _describe_snapshot(self.tree))
                order = PieceOrder(
                    id=secrets.token_hex(16), command=self.command, tree=tree, files=self.files
                )
                await self.sender.records.write(self.workspace, self.key, order)
                self._order_id = order.id
        return self._order_id

    async def _wait_for_end(self, offer: PieceOffer) -> PieceState:
        """Return the piece's last state, which is `UNKNOWN` if its runner has fallen silent."""
        began = loop_time()
        gives_up_at = began + ROOM_SECONDS
        shortest, longest = _LOOK_SECONDS
        while True:
            await asyncio.sleep(min(longest, max(shortest, (loop_time() - began) / 50)))
            try:
                state = await self.sender.board.renew_offer(offer.id)
            except OUTAGE_ERRORS:
                if loop_time() > gives_up_at + LEASE_SECONDS:
                    raise
                continue
            if state is PieceState.RUNNING:
                gives_up_at = loop_time() + ROOM_SECONDS
            elif state is not PieceState.UNKNOWN or loop_time() > gives_up_at:
                return state


def _describe_snapshot(tree: SnapshotTree) -> EditedSnapshot:
    entries = {path: tree.files.get(path) for path in sorted(tree.edited)}
    edits = (
        QueuedEdit(path, entry, tree.contents.read(entry.blob) if entry else None)
        for path, entry in entries.items()
    )
    return EditedSnapshot(tree.number, tuple(edits))
