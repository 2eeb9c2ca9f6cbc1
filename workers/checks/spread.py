"""The types with which a check is split into shards, and run on idle cores and on other runners."""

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
        """The command's directory and name, which identify it among the checks of all directories."""
        return f"{self.setup.directory}:{self.name}"


@dataclass(frozen=True, slots=True)
class Split:
    """Into how many shards each command of a check run was split, and which shards failed.

    A later run with the same numbers runs each test together with the same other tests.
    """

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
    """A handle for running the shards of one check command, on one tree, on other runners."""

    async def run(
        self, runner: str, shard: Shard, log: CommandLog, seconds: float | None
    ) -> CommandOutcome | NoOutcome:
        """Run one shard on another runner, and give it up as lost after `seconds`. Cancelling stops it."""
        ...

    def has_passed_on(self, runner: str) -> bool:
        """Return whether a runner has lately passed this command, on any tree."""
        ...

    def note_pass(self, shard: Shard) -> None:
        """Note that a shard has passed. If it has failed on another runner, that runner gets a fault."""
        ...


class OtherRunners(Protocol):
    """The other runners of a pool, to which the checks of one workspace can send shards."""

    @property
    def own_name(self) -> str:
        """The name by which the other runners know this one."""
        ...

    async def list_rooms(self) -> Mapping[str, RunnerRoom]:
        """Return the idle cores and the load of each other runner, by name; nothing if Redis is down."""
        ...

    def sending(
        self, command: CheckCommand, tree: SnapshotTree, cost: Cost | None
    ) -> AbstractAsyncContextManager[SentCommand | None]:
        """Return a context manager that yields a `SentCommand`, with which other runners run `command`.

        It yields None if no other runner could read this tree.
        """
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
        """Note how a shard of the command `key` has ended. A failed one is added to `split.failed`.

        If `is_search` is set, the first failure also sets the time at which the other shards are stopped.
        """
        if outcome.has_passed:
            return
        self.split = Split(self.split.counts, self.split.failed | {(key, shard)})
        if self.is_search and self.stops_at is None:
            self.stops_at = loop_time() + wait_for_pieces(run_seconds)
