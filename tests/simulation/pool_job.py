"""One job at a gate whose checks run in pieces on a pool of runners, on a virtual clock.

The oracle sees each piece where it really runs, with the files that this runner has built. It demands:

1. A run passes only if all shards of one split of each command have passed during it, on exactly its tree.
2. A batch lands only after such a run.
3. A change loses a round only if it breaks the suite.
4. The job ends. Soon after that, no runner holds a core or a task for it.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextvars import Context
from dataclasses import dataclass
from enum import Enum, auto
from random import Random
from typing import NamedTuple, override

from codeconvoy.schemas.parts.gate_records import CheckFailed, GateConfigured
from codeconvoy.schemas.parts.named_checks import check_commands
from codeconvoy.schemas.results import Checked
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, MachineUsage
from codeconvoy.workers.checks.runs.shards import MeasuredRun, Shard
from codeconvoy.workers.consumers.gate.checker import CheckRequest
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.runner.pieces.board import LEASE_SECONDS
from tests.simulation.gate_job import GateJob, Goal
from tests.simulation.gate_project import Project, Trait, Tree, faults_of
from tests.simulation.pool_runner import Phase, Runner, without_machines
from tests.simulation.pool_suite import BASE, LINT, LINT_SECONDS, Defect, Neighbours, Suite
from tests.support.fakes.runner_board import MemoryRunnerBoard
from tests.support.fakes.workspaces import NAME

JOB_SECONDS = 2_000
MAX_DELAY_SECONDS = 25
"""The delay of a late or repeated message, which may outlast every lease."""
TAKEOVER_SECONDS = 3
_TRAITS = {Trait.SOUND: 20, Trait.BROKEN: 4, Trait.REGRESSES: 3, Trait.LEFT: 2, Trait.RIGHT: 2}
_TRAITS |= {Trait.BREAKS_AFTER_OTHERS: 1, Trait.HANGS: 1}


class Mishap(Enum):
    """What happens to an offer or an answer on its way."""

    LOST = auto()
    LATE = auto()
    DOUBLED = auto()


class Event(Enum):
    """What happens to the pool at some time."""

    REDIS_LOSES_ALL = auto()
    REDIS_IS_DOWN = auto()
    RUNNER_JOINS = auto()
    GATE_MOVES = auto()
    """Its task is cancelled, as in a rebalance, and its runner lives on."""


class Death(NamedTuple):
    """A runner dies when a piece reaches a phase: the piece's own runner, or else that of the gate."""

    phase: Phase
    is_of_gate: bool
    piece: int = 1
    """Counts the pieces that reach this phase."""


@dataclass(frozen=True, slots=True)
class Pool:
    """The runners, and all that goes wrong between them."""

    runners: Sequence[Defect | None] = (None, None, None)
    """The first one has the gate."""
    cores: int = 1
    is_measured: bool = True
    """The trial run was on the first runner, so that runner knows what the commands cost."""
    mishaps: Sequence[tuple[str, Mishap]] = ()
    """What may happen to each `offer` and each `answer`."""
    mishap_share: float = 0.3
    deaths: Sequence[Death] = ()
    events: Sequence[tuple[float, Event]] = ()


class EndedPiece(NamedTuple):
    runner: str
    command: str
    tree: Tree
    shard: Shard
    has_passed: bool


class PoolJob(GateJob):
    """`problems` has what the oracle has found, and `suffered` the faults that have really happened."""

    def __init__(self, suite: Suite, pool: Pool, goals: Sequence[Goal], seed: int = 0) -> None:
        self.random = Random(seed)
        super().__init__(Project(self.random, seconds=suite.seconds, flakiness=suite.flakiness), BASE, goals)
        self.suite = suite
        self.pool = pool
        self.board = MemoryRunnerBoard()
        self.is_redis_down = False
        self.runners: list[Runner] = []
        self.pieces: list[EndedPiece] = []
        self.suffered = Counter[object]()
        self._reached = Counter[Phase]()
        self._passed_trees: list[Tree] = []
        self._has_sick_gate = False
        configured = GateConfigured(settings=suite.settings, replaces_check=True, check=suite.check)
        self.log.add(self.record(configured, ""))

    @override
    async def _play(self) -> None:
        with without_machines(self.pool.cores):
            for defect in self.pool.runners:
                self._add_runner(defect)
            await self._run_trial(self.runners[0])
            self._give_gate(self.runners[0])
            try:
                async with asyncio.timeout(JOB_SECONDS), asyncio.TaskGroup() as self._background:
                    for at, event in self.pool.events:
                        self._background.create_task(self._let_happen(at, event))
                    await asyncio.gather(*map(self._work_on, self.goals))
            except TimeoutError:
                self.problems.append("the job does not end")
            else:
                await asyncio.sleep(LEASE_SECONDS + 2)
                self._look_for_leaks()
            for runner in self.runners:
                runner.die()
            await asyncio.sleep(1)

    async def _run_trial(self, runner: Runner) -> None:
        seconds = self.suite.seconds
        self._preflight = Checked(passed=True, executed=True, exit_code=0, seconds=seconds)
        await runner.gate.record_preflight(await self.log.view(NAME), self._preflight)
        for name in check_commands(self.suite.check) if self.pool.is_measured else ():
            runner.times[name].runs[1] = MeasuredRun(
                LINT_SECONDS if name == LINT else seconds, MachineUsage(1.0)
            )

    # The pool and its faults ------------------------------------------------------------------------

    def _add_runner(self, defect: Defect | None = None) -> Runner:
        self.runners.append(Runner(self, f"runner{len(self.runners)}", defect))
        return self.runners[-1]

    def _give_gate(self, runner: Runner, delay: float = 0.0) -> None:
        async def serve() -> None:
            await asyncio.sleep(delay)
            while True:
                while self.state.queue:
                    await runner.gate.serve(NAME, self.state.queue[0].proposal)
                await self._work.get()

        def report_end(task: asyncio.Task) -> None:
            if not task.cancelled():
                raise AssertionError("the gate has crashed") from task.exception()

        self._owner = runner
        self._has_sick_gate |= runner.defect is not None
        self._serving = asyncio.create_task(serve(), context=runner.context.copy())
        self._serving.add_done_callback(report_end)

    def _move_gate(self) -> None:
        """A sick runner loses the gate by relocation, which is not simulated. So only a mild case gets it."""
        self._serving.cancel()
        others = [runner for runner in self.runners if not (runner.is_dead or runner is self._owner)]
        able = [runner for runner in others if runner.defect in (None, Defect.FAILS_ONE_TEST)]
        self._give_gate(self.random.choice(able) if able else self._add_runner(), TAKEOVER_SECONDS)

    def reach(self, phase: Phase, helper: str) -> None:
        """Note that a piece for this runner has reached a phase."""
        self._reached[phase] += 1
        for death in self.pool.deaths:
            if (death.phase, death.piece) == (phase, self._reached[phase]):
                self.suffered[death] += 1
                victim = self._owner if death.is_of_gate else self.runners[int(helper.removeprefix("runner"))]
                victim.die()
                if victim is self._owner:
                    self._move_gate()

    async def _let_happen(self, at: float, event: Event) -> None:
        await asyncio.sleep(at)
        self.suffered[event] += 1
        match event:
            case Event.REDIS_LOSES_ALL:
                self.board.lose_everything()
            case Event.REDIS_IS_DOWN:
                self.is_redis_down = True
                await asyncio.sleep(self.random.choice((3, 30)))
                self.is_redis_down = False
            case Event.RUNNER_JOINS:
                self._add_runner()
            case Event.GATE_MOVES:
                self._move_gate()

    async def deliver(self, message: str, arrive: Callable[[], Awaitable[None]]) -> None:
        """Let an offer or an answer arrive once, twice, late or never. Its sender notices nothing."""

        async def arrive_later() -> None:
            await asyncio.sleep(self.random.random() ** 2 * MAX_DELAY_SECONDS)
            await arrive()

        possible = [mishap for kind, mishap in self.pool.mishaps if kind == message]
        has_mishap = possible and self.random.random() < self.pool.mishap_share
        mishap = self.random.choice(possible) if has_mishap else None
        self.suffered[message, mishap] += 1
        if mishap in (None, Mishap.DOUBLED):
            await arrive()
        if mishap in (Mishap.LATE, Mishap.DOUBLED) and self.state.queue:
            self._background.create_task(arrive_later(), context=Context())

    # The oracle -------------------------------------------------------------------------------------

    def note_piece(
        self, runner: str, command: str, tree: Tree, shard: Shard, outcome: CommandOutcome
    ) -> None:
        self.pieces.append(EndedPiece(runner, command, tree, shard, outcome.has_passed))

    async def watch_run(
        self, request: CheckRequest, check: Callable[[CheckRequest], Awaitable[CheckRun]]
    ) -> CheckRun:
        stacked = (item.entry.task_id for item in request.stack.items[: request.prefix])
        tree = self._tree | {path: self._queued[path] for path in stacked}
        self.requests.append(request)
        earlier = len(self.pieces)
        run = await check(request)
        if run.has_passed and not request.tests:
            passed = [piece for piece in self.pieces[earlier:] if piece.has_passed and piece.tree == tree]
            commands = check_commands(self.suite.check).values()
            if all(_has_all_shards(passed, command) for command in commands):
                self._passed_trees.append(tree)
            else:
                self.problems.append("a run has passed without a pass of all its pieces")
        return run

    @override
    def _judge_batch(self, before: Tree, was_green: bool) -> None:
        if self._tree in self._passed_trees:
            return
        # A test that has passed in its shard may fail beside others. Further changes then land on a red head.
        may_be_red = faults_of(before) or self._has_sick_gate or self.suite.flakiness
        ran = [piece for piece in self.pieces if piece.tree == self._tree]
        is_checked = all(_has_all_shards(ran, text) for text in check_commands(self.suite.check).values())
        is_no_worse = is_checked and self.state.green != self.snapshot and not self._find_new_faults(before)
        if not (may_be_red and is_no_worse):
            self.problems.append("a batch has landed without a pass of all pieces on its tree")

    def _find_new_faults(self, before: Tree) -> set[str]:
        new = faults_of(self._tree) - faults_of(before)
        return {path for path in new if self._tree[path] is not Trait.BREAKS_AFTER_OTHERS}

    @override
    def _judge_rejection(self, path: str, failed: CheckFailed) -> None:
        breaks_suite = faults_of(self._tree | {path: self._queued[path]})
        if failed.is_head_red:
            self.has_ended = True
            if not (faults_of(self._tree) or self.suite.flakiness or self._has_sick_gate):
                self.problems.append("the job has ended, although its head passes")
        elif failed.is_early:
            self.shown_early.append(path)
        elif not failed.is_free:
            self.lost_rounds.append(path)
            if not (breaks_suite or self.suite.flakiness):
                self.problems.append(f"{path} is blamed, and breaks nothing")
        elif not breaks_suite:
            self.problems.append(f"{path} is said to hang, and does not")

    @override
    def _is_unknowable(self) -> bool:
        return bool(faults_of(self._tree))

    def _look_for_leaks(self) -> None:
        for runner in [runner for runner in self.runners if not runner.is_dead]:
            held = {
                "cores": len(runner.cores.locked),
                "commands": runner.cores.commands,
                "waiting pieces": runner.cores.count_waiting_pieces() + runner.gate.count_wanted(),
                "running pieces": runner.cores.count_running_pieces(NAME),
                "further tasks": len(runner.list_tasks()) - (2 if runner is self._owner else 1),
            }
            self.problems += [f"{runner.name} keeps {count} {what}" for what, count in held.items() if count]


def _has_all_shards(pieces: Sequence[EndedPiece], command: str) -> bool:
    counts = Counter(shard.count for shard in {piece.shard for piece in pieces if piece.command == command})
    return any(found == count for count, found in counts.items())


def troubled_pool(seed: int) -> PoolJob:
    """Return a small job with any mixture of troubles."""
    random = Random(seed)

    def some[T](draw: Callable[[], T], counts: Sequence[int]) -> list[T]:
        return [draw() for _ in range(random.choice(counts))]

    suite = Suite(
        seconds=random.choice((12, 24)),
        limit_seconds=random.choice((60, 300)),
        can_split=random.random() < 0.8,
        has_lint=random.random() < 0.3,
        has_report=random.random() < 0.7,
        has_recheck=random.random() < 0.7,
        flakiness=random.choice((0, 0, 0, 0.15)),
        neighbours=random.choice((None, None, None, *Neighbours)),
    )
    pool = Pool(
        runners=[None, *some(lambda: random.choice((*[None] * 10, *Defect)), (0, 1, 2, 2, 3))],
        cores=random.choice((1, 1, 2)),
        is_measured=random.random() < 0.7,
        mishaps=some(lambda: (random.choice(("offer", "answer")), random.choice([*Mishap])), (0, 1, 4)),
        deaths=some(
            lambda: Death(random.choice([*Phase]), random.random() < 0.5, random.randint(1, 5)), (0, 1, 2)
        ),
        events=some(lambda: (random.random() * 40, random.choice([*Event])), (0, 1, 3)),
    )
    goals = []
    for number, trait in enumerate(random.choices([*_TRAITS], _TRAITS.values(), k=random.randint(1, 5))):
        versions = [trait] * random.choice((1, 2)) if trait is not Trait.HANGS else [trait]
        corrected_at = random.random() * 40 if random.random() < 0.15 else float("inf")
        ends_at = random.choice((0, random.random() * 25))
        goals.append(Goal(f"new{number}", ends_at, [*versions, Trait.SOUND], corrected_at=corrected_at))
    return PoolJob(suite, pool, goals, seed)
