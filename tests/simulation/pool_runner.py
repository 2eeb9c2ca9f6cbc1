"""A runner of a simulated pool: the real gate, pieces, sender and taker, without a sandbox, git or a disk."""

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import Context, ContextVar
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Self, override
from unittest.mock import patch

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks import whole_check
from codeconvoy.workers.checks.runs import cores
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.shards import WHOLE, Cost, MeasuredRun, RunnerRoom, Shard, estimate_cost
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.consumers.gate.checker import CheckRequest, SandboxChecker
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.runner.pieces import sending, taking
from codeconvoy.workers.consumers.runner.pieces.board import PieceState, RunnerBoard
from codeconvoy.workers.consumers.runner.pieces.messages import PieceOffer, PieceRecords
from codeconvoy.workers.consumers.runner.pieces.sending import PieceSender
from codeconvoy.workers.consumers.runner.pieces.taking import PieceTaker
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.simulation.gate_project import Trait, Tree
from tests.simulation.pool_suite import Defect
from tests.support.fakes.workspaces import NAME, RESULTS

if TYPE_CHECKING:
    from tests.simulation.pool_job import PoolJob

_RUNNER = ContextVar["Runner"]("runner")
_IS_TAKER = ContextVar("is_taker", default=False)
_TRAITS = {blob_id(bytes(trait)): trait for trait in Trait}


class Phase(Enum):
    """A moment in the life of a piece that goes to another runner."""

    BEFORE_OFFER = auto()
    TAKEN = auto()
    RUNNING = auto()
    ANSWERED = auto()
    """The answer is on `results`, and Redis does not show that yet."""


@dataclass(frozen=True, slots=True)
class MemoryTree:
    """What checks need of a `SnapshotTree`. Each file contains a `Trait`."""

    number: int
    files: Mapping[str, Entry]
    edited: frozenset[str] = frozenset()
    contents = SimpleNamespace(read=lambda blob: bytes(_TRAITS[blob]), add=lambda blob, content: None)
    repositories = SimpleNamespace(workspace=NAME, source=SimpleNamespace(commit="c"))

    @property
    def traits(self) -> Tree:
        return {path: _TRAITS[entry.blob] for path, entry in self.files.items()}

    def changed(self, changes: Mapping[str, Entry]) -> Self:
        return replace(self, files={**self.files, **changes}, edited=self.edited.union(changes))

    def hash_files(self) -> str:
        return blob_id(repr(sorted(self.files.items())).encode())


class MemoryCores(cores.Cores):
    """Has a set in place of the lock files."""

    def __init__(self, machine: str) -> None:
        super().__init__(Path(machine))
        self.locked: set[str] = set()

    @override
    def room(self) -> RunnerRoom:
        count = cores.count_cores()
        busy = {name.partition(".")[0] for name in self.locked}
        return RunnerRoom(str(self._directory), count, count - len(busy), 1024**3, self.commands)

    @override
    def _list_cores(self) -> list[int]:
        return list(range(cores.count_cores()))

    @override
    def _lock(self, name: str, held: ExitStack) -> bool:
        if name in self.locked:
            return False
        self.locked.add(name)
        held.callback(self.locked.remove, name)
        return True


@dataclass(slots=True)
class MemoryTimes:
    """See `CommandTimes`."""

    runs: dict[int, MeasuredRun] = field(default_factory=dict)

    def read_cost(self, *, is_fresh: bool) -> Cost | None:
        return estimate_cost(self.runs)

    def record_run(self, shards: int, run: MeasuredRun, *, is_fresh: bool) -> None:
        self.runs[shards] = run


@contextmanager
def without_machines(core_count: int) -> Iterator[None]:
    """Let each `Runner` stand in for its sandbox and its disk."""

    def run(commands, command, tree, prepared, seconds, tests=False, stdio=None, arguments=(), **options):
        return commands.preparations.run_shard(command, tree, seconds, options.get("shard", WHOLE), arguments)

    def passes_of(commands, command, name, tree):
        times = commands.preparations.times[name]
        return SimpleNamespace(times=times, recall=lambda *_: None, record=lambda outcome, _: outcome)

    with (
        patch.multiple(SnapshotCommands, _run=run, passes_of=passes_of),
        patch.object(sending, "hash_files", MemoryTree.hash_files),
        patch.object(taking, "hash_files", MemoryTree.hash_files),
        patch.object(cores, "count_cores", lambda: core_count),
        patch.object(whole_check, "count_cores", lambda: core_count),
    ):
        yield


class Runner(RunnerBoard):
    """A process, which is also its own machine, and its own connections to Redis and Kafka.

    Once it is dead, nothing that it sends arrives.
    """

    def __init__(self, job: PoolJob, name: str, defect: Defect | None) -> None:
        self.job = job
        self.name = name
        self.defect = defect
        self.is_dead = False
        self.cores = MemoryCores(name)
        self.times = defaultdict[str, MemoryTimes](MemoryTimes)
        self.context = Context()
        self.context.run(_RUNNER.set, self)
        writer = replace(job.writer, producer=self, source=name)
        self.records = PieceRecords(writer, job.log)
        sender = PieceSender(self, self.records, name)
        self._checker = SandboxChecker(self, self, runners_for=sender.for_workspace)
        self.gate = Gate(job.files, job.log, RecordedChecks(self, writer), jobs=job)
        self.taker = self.context.copy().run(self._start_taker)

    def _start_taker(self) -> PieceTaker:
        _IS_TAKER.set(True)
        return PieceTaker(
            board=self,
            records=self.records,
            name=self.name,
            preparations=self,
            snapshots=self,
            workspaces=self.job.log,
            files=self.job.files,
            redact=str,
        )

    def list_tasks(self) -> list[asyncio.Task]:
        """Return the tasks of this process, the oldest first."""
        tasks = (task for task in asyncio.all_tasks() if task.get_context().get(_RUNNER) is self)
        return sorted(tasks, key=lambda task: int(task.get_name().removeprefix("Task-")))

    def die(self) -> None:
        self.is_dead = True
        for task in self.list_tasks():
            task.cancel()

    def _check_alive(self) -> None:
        if self.is_dead:
            raise asyncio.CancelledError

    # `Checker`, `Snapshots` and the sandbox ---------------------------------------------------------

    async def count_free_runs(self, stack) -> int:
        return await self._checker.count_free_runs(stack)

    async def run(self, request: CheckRequest) -> CheckRun:
        return await self.job.watch_run(request, self._checker.run)

    async def read(self, workspace: str, number: int) -> MemoryTree:
        if self.defect is Defect.FREEZES:
            await asyncio.Event().wait()
        files = {
            path: version.entry
            for path, versions in self.job.log.held.items()
            for version in versions
            if version.change <= number
        }
        if self.defect is Defect.HAS_OTHER_FILES:
            del files["base"]
        return MemoryTree(number, files)

    async def run_shard(
        self, command: str, tree: MemoryTree, seconds: float, shard: Shard, named: Sequence[str]
    ) -> CommandOutcome:
        outcome = self.job.suite.run(command, tree.traits, shard, named, self.defect, self.job.random)
        if outcome.seconds > seconds:
            outcome = CommandOutcome(
                CheckOutcome.TIMED_OUT, cause="timed out", exit_code=137, seconds=seconds
            )
        await asyncio.sleep(outcome.seconds / 2)
        if _IS_TAKER.get():
            self.job.reach(Phase.RUNNING, self.name)
        await asyncio.sleep(outcome.seconds / 2 + 0.1)
        if not named:
            self.job.note_piece(self.name, command, tree.traits, shard, outcome)
        return outcome

    # Kafka ------------------------------------------------------------------------------------------

    async def write(self, outputs: Sequence[Outgoing]) -> None:
        self._check_alive()
        if outputs[0].topic == RESULTS and _IS_TAKER.get():
            await self.job.deliver("answer", lambda: self.job.log.write(outputs))
            self.job.reach(Phase.ANSWERED, self.name)
        else:
            await self.job.log.write(outputs)

    # Redis ------------------------------------------------------------------------------------------

    def _connect(self) -> RunnerBoard:
        self._check_alive()
        if self.job.is_redis_down:
            raise Unavailable("Redis", "it is down", "It is retried")
        return self.job.board

    @override
    async def report_room(self, runner: str, room: RunnerRoom) -> None:
        await self._connect().report_room(runner, room)

    @override
    async def list_rooms(self) -> Mapping[str, RunnerRoom]:
        return await self._connect().list_rooms()

    @override
    async def offer(self, runner: str, offer: PieceOffer) -> None:
        self.job.reach(Phase.BEFORE_OFFER, runner)
        board = self._connect()
        await self.job.deliver("offer", lambda: board.offer(runner, offer))

    @override
    async def wait_for_offer(self, runner: str) -> PieceOffer | None:
        if offer := await self._connect().wait_for_offer(runner):
            self.job.reach(Phase.TAKEN, runner)
            self._check_alive()
        return offer

    @override
    async def renew_offer(self, offer_id: str) -> PieceState:
        return await self._connect().renew_offer(offer_id)

    @override
    async def withdraw(self, offer_id: str) -> None:
        await self._connect().withdraw(offer_id)

    @override
    async def report_state(self, offer_id: str, state: PieceState) -> bool:
        return await self._connect().report_state(offer_id, state)
