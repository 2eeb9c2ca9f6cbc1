"""Runs the pieces that other runners offer to this one."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from weakref import WeakValueDictionary

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.checks.runs.cores import OWNER
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse, hash_files
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.runs.shards import Shard
from codeconvoy.workers.checks.snapshot_commands import CheckPart, SharedPrepare, SnapshotCommands
from codeconvoy.workers.consumers.runner.pieces.board import (
    LEASE_SECONDS,
    REPORT_SECONDS,
    PieceState,
    RunnerBoard,
)
from codeconvoy.workers.consumers.runner.pieces.messages import (
    PieceAnswer,
    PieceOffer,
    PieceOrder,
    PieceRecords,
)
from codeconvoy.workers.consumers.runner.trial_merges import MergedHeads, read_trial_merge
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS
from codeconvoy.workers.runtime.projection.protocol import Workspaces
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits
from codeconvoy.workers.waiting.running_time import loop_time

RENEW_SECONDS = 1.0
READ_SECONDS = 300.0
"""The time for getting a piece's files, which may need a clone. Its sender has no limit for a first run."""
_REPORT_END_SECONDS = 3.0

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False, kw_only=True)
class PieceTaker:
    """Runs the pieces of checks that other runners offer, in the background, from creation until `close`.

    Create it in a running event loop.
    """

    board: RunnerBoard
    records: PieceRecords
    name: str
    preparations: Preparations
    snapshots: Snapshots
    workspaces: Workspaces
    files: FileReader
    redact: Redact
    is_well: Callable[[], bool] = lambda: True
    """A runner that has left its consumer group as sick gets no offers either."""
    report_seconds: Callable[[float], None] = lambda seconds: None
    """Receives the duration of each piece."""
    _installs: WeakValueDictionary[str, SharedPrepare] = field(default_factory=WeakValueDictionary)

    def __post_init__(self) -> None:
        self._serving = asyncio.create_task(self._serve())

    async def close(self) -> None:
        self._serving.cancel()
        await asyncio.wait([self._serving])

    async def _serve(self) -> None:
        async with asyncio.TaskGroup() as pieces:
            while True:
                try:
                    await self._report_room()
                    offer = await self.board.wait_for_offer(self.name)
                except (
                    *OUTAGE_ERRORS,
                    msgspec.DecodeError,
                ) as error:  # the offer's sender finds another runner
                    logger.debug("failed to take pieces, will retry: %s", error)
                    await asyncio.sleep(REPORT_SECONDS)
                    continue
                if offer is not None:
                    pieces.create_task(self._take(offer, self.preparations.cores.book(offer.cost)))

    async def _report_room(self) -> None:
        if self.is_well():
            await self.board.report_room(self.name, self.preparations.cores.room())

    async def _take(self, offer: PieceOffer, booking: ExitStack | None) -> None:
        OWNER.set(offer.owner)
        began = loop_time()
        state = PieceState.BUSY if booking is None else PieceState.UNABLE
        try:
            if booking is not None:
                with booking:
                    state = await self._run_while_wanted(offer)
                self.report_seconds(loop_time() - began)
        except Exception as error:  # noqa: BLE001 (whatever it is, the sender runs the piece elsewhere)
            reason = self.redact(str(error) or type(error).__name__)
            logger.warning("can't run a piece of workspace %s: %s", offer.workspace, reason)
        finally:
            with suppress(*OUTAGE_ERRORS, TimeoutError):  # the sender then sees the state expire
                async with asyncio.timeout(_REPORT_END_SECONDS):
                    await self._report_room()
                    await self.board.report_state(offer.id, state)

    async def _run_while_wanted(self, offer: PieceOffer) -> PieceState:
        running = asyncio.create_task(self._answer(offer))
        wanted_at = loop_time()
        try:
            while not running.done():
                try:
                    if not await self.board.report_state(offer.id, PieceState.RUNNING):
                        return PieceState.UNABLE
                    wanted_at = loop_time()
                except OUTAGE_ERRORS:
                    if loop_time() - wanted_at > LEASE_SECONDS:
                        raise
                await asyncio.wait([running], timeout=RENEW_SECONDS)
            running.result()
            return PieceState.DONE
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)

    async def _answer(self, offer: PieceOffer) -> None:
        if (order := await self.records.read(offer.order_key, PieceOrder, offer.order_id)) is None:
            raise AgentError("its description is gone, or is of another version")
        installs: list[str] = []

        async def note_install(reason: str) -> None:
            installs.append(self.redact(reason))

        log = CommandLog(on_prepare=note_install)
        outcome = await self._run(offer, order, log)
        text, _ = await asyncio.to_thread(log.cleaned, self.redact)
        outcome = await asyncio.to_thread(_without_secrets, outcome, self.redact)
        answer = PieceAnswer(id=offer.id, outcome=outcome, log=text, installs=tuple(installs))
        await self.records.write(offer.workspace, offer.answer_key, answer)

    async def _run(self, offer: PieceOffer, order: PieceOrder, log: CommandLog) -> CommandOutcome:
        """Run a piece. If its `prepare` fails, it has no outcome: only its sender can judge that."""
        command = order.command
        prepare = self._installs.setdefault(command.run_id, SharedPrepare())
        async with asyncio.timeout(READ_SECONDS):
            tree = await self._read_tree(offer.workspace, order)
        if await asyncio.to_thread(hash_files, tree) != order.files:
            raise AgentError("this runner gets other files, such as fewer submodules")
        commands = SnapshotCommands(
            self.preparations,
            command.setup,
            log,
            job_id=command.job_id,
            is_fresh=command.is_fresh,
            prepare_seconds=command.prepare_seconds,
            trust=command.trust,
        )
        part = CheckPart(command.name, Reuse.NONE, prepare)
        shard = Shard(*offer.shard)
        return await commands.run_piece(command.text, tree, command.seconds, part, shard, has_place=True)

    async def _read_tree(self, workspace: str, order: PieceOrder) -> SnapshotTree:
        await self.workspaces.catch_up(workspace)
        if isinstance(order.tree, MergedHeads):
            if (merged := await read_trial_merge(self.workspaces, self.files, workspace, order.tree)) is None:
                raise AgentError("the merge has a conflict here")
            return merged
        tree = await self.snapshots.read(workspace, order.tree.number)
        edits = [
            FileChange(one.path, tree.files.get(one.path), one.entry, one.content) for one in order.tree.edits
        ]
        return await asyncio.to_thread(with_edits, tree, edits)


def _without_secrets(outcome: CommandOutcome, redact: Redact) -> CommandOutcome:
    """Clean an outcome's texts. The names of tests stay, since reports are compared by them."""
    failures = (replace(one, error=redact(one.error), detail=redact(one.detail)) for one in outcome.failures)
    return replace(
        outcome,
        output=redact(outcome.output),
        cause=redact(outcome.cause),
        excerpt=redact(outcome.excerpt),
        failures=tuple(failures),
    )
