"""The terms on which a check is spread over cores and runners, and the interface of the other runners."""

from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Protocol

from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.shards import Cost, RunnerRoom, Shard
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.time_limits import wait_for_pieces
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.waiting.running_time import loop_time


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckCommand:
    """One command of a check, with all that another runner needs to run it in the same way."""

    text: str
    name: str
    """Empty if the command is the whole check."""
    setup: CheckSetup
    seconds: float
    """The time limit of each shard."""
    run_id: str
    """The commands with the same id share one run of `prepare` on each runner."""
    job_id: str
    is_fresh: bool
    prepare_seconds: float | None
    trust: Trust

    @property
    def key(self) -> str:
        """Identifies the command among those of all folders."""
        return f"{self.setup.directory}:{self.name}"


@dataclass(frozen=True, slots=True)
class Split:
    """How a run was split. A run that repeats it gives each test the same neighbours."""

    counts: Mapping[str, int] = field(default_factory=dict)
    """The number of shards, by `CheckCommand.key`."""
    failed: frozenset[tuple[str, Shard]] = frozenset()
    """The pieces that have failed. They are repeated on this runner, and so are their control runs."""


class NoOutcome(Enum):
    """The reason why a piece has come back from another runner without an outcome."""

    BUSY = auto()
    LOST = auto()
    """The runner has died, is late, or could not run the piece."""


class SentCommand(Protocol):
    """A command on one tree, whose shards other runners can run."""

    async def run(
        self, runner: str, shard: Shard, log: CommandLog, seconds: float | None
    ) -> CommandOutcome | NoOutcome:
        """Run one shard, which is late after `seconds`. Cancelling this stops it."""
        ...

    def has_passed_on(self, runner: str) -> bool:
        """Return whether a runner has lately passed this command, on any tree."""
        ...

    def note_pass(self, shard: Shard) -> None:
        """Note a pass on this runner. It counts against another runner on which the same piece has failed."""
        ...


class OtherRunners(Protocol):
    """The other runners of a pool, as one workspace may use them."""

    @property
    def own_name(self) -> str:
        """The name by which the other runners know this one."""
        ...

    async def list_rooms(self) -> Mapping[str, RunnerRoom]:
        """Return the load of each runner by its name; nothing if that can't be read."""
        ...

    def sending(
        self, command: CheckCommand, tree: SnapshotTree, cost: Cost | None
    ) -> AbstractAsyncContextManager[SentCommand | None]:
        """Yield None if no other runner could read this tree."""
        ...


@dataclass(slots=True, kw_only=True)
class Spread:
    """Lets a check use idle cores and runners. Runs that share this object are split in the same way."""

    runners: OtherRunners | None = None
    """None: only the cores of this machine."""
    split: Split = Split()
    is_needed: Callable[[], bool] = lambda: True
    """A run that only may help waits for idle places. A needed one always gets a place on this runner."""
    is_search: bool = False
    """A failure only begins a search. So the first one ends the run, and another runner's may count."""
    stops_at: float | None = None
    """The time on the loop's clock at which the first failure ends the run."""
    is_partial: bool = False
    """Pieces were stopped because another one had failed."""
    is_unconfirmed: bool = False
    """A piece has failed only on another runner."""

    def note_outcome(self, key: str, shard: Shard, outcome: CommandOutcome, run_seconds: float) -> None:
        """Note the outcome of a piece that counts."""
        if outcome.has_passed:
            return
        self.split = Split(self.split.counts, self.split.failed | {(key, shard)})
        if self.is_search and self.stops_at is None:
            self.stops_at = loop_time() + wait_for_pieces(run_seconds)
