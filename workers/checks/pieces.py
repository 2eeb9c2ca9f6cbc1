"""Runs one command of a check in pieces, on the idle cores of this machine and on other runners.

A piece is the command, or one shard of it, on one exact tree. A *place* is enough idle cores for one piece. A
command is *needed* unless it is one of the gate's optional runs. In a *search*, the gate only looks for a
first sign of failure, and confirms that by a later run.

1. A piece takes an idle place here, or else on another runner. If there is none, it waits. But one piece of
   a needed command always runs here, as any command would, so a single runner works through all of them.
2. A piece that is lost, late or refused waits again. It counts neither as a pass nor as a failure.
3. Any runner can pass a piece, but only this one can fail it for good: the other runner may lack a tool. So a
   piece that has failed elsewhere runs again here. A search accepts that failure if tests have really run.
4. A piece that has timed out ends the command. In a search, any failure ends the run after a short while.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import AsyncExitStack, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.named_checks import can_split
from codeconvoy.schemas.proposals import CommandRun
from codeconvoy.workers.checks.runs.cores import Cores
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.running import RunningCommands
from codeconvoy.workers.checks.runs.shards import (
    WHOLE,
    Cost,
    RunnerRoom,
    Shard,
    count_all_places,
    count_places,
    count_shards,
    count_useful_shards,
)
from codeconvoy.workers.checks.spread import CheckCommand, NoOutcome, SentCommand, Spread
from codeconvoy.workers.checks.time_limits import overdue_after
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.waiting.running_time import loop_time

LOOK_SECONDS = 0.25
"""The interval at which a waiting piece looks for a place."""
_HERE = ""

type RunHere = Callable[[Shard, CommandLog, bool], Awaitable[CommandOutcome]]
"""Runs a shard on this machine. If the last argument is False, the shard has no place, and needs a core."""


@dataclass(eq=False, repr=False, kw_only=True)
class Pieces:
    """Runs one command of a check once: splits it into shards, and runs each here or on another runner."""

    command: CheckCommand
    tree: SnapshotTree
    spread: Spread
    cost: Cost | None
    install_seconds: float
    """The time that `prepare` has last taken."""
    run_here: RunHere
    cores: Cores
    log: CommandLog
    running: RunningCommands
    _sent: SentCommand | None = None
    _waiting: list[Shard] = field(default_factory=list)
    _begun: dict[asyncio.Task[CommandOutcome | NoOutcome], tuple[Shard, str]] = field(default_factory=dict)
    """The running pieces, each with its runner."""
    _ended: dict[Shard, CommandOutcome] = field(default_factory=dict)
    _kept_here: set[Shard] = field(default_factory=set)
    _avoided: set[str] = field(default_factory=set)
    """The runners that have lost or failed a piece."""
    _forgone: int = 0
    """The further shards that would have paid if there had been more places at the start."""
    _has_idle_place: bool = False
    _logs: dict[Shard, CommandLog] = field(default_factory=dict)
    _last_runners: dict[Shard, str] = field(default_factory=dict)
    _stack: AsyncExitStack = field(default_factory=AsyncExitStack)
    """Is closed when the command ends."""

    async def run(self) -> dict[Shard, CommandOutcome]:
        """Run all shards of the command, and return the outcome of each.

        Shards are missing from the result only if another piece of the same check run has failed.
        """
        spread = self.spread
        async with self._stack as stack:
            if spread.runners is not None:
                sending = spread.runners.sending(self.command, self.tree, self.cost)
                self._sent = await stack.enter_async_context(sending)
            count, self._forgone = await self._count_shards()
            self._waiting = [Shard(number, count) for number in range(1, count + 1)]
            self._open_logs()
            stack.push_async_callback(self._stop)
            self._kept_here = {shard for key, shard in spread.split.failed if key == self.command.key}
            stack.enter_context(self.cores.tracking_waiting_pieces(self._count_waiting))
            stack.enter_context(self.cores.tracking_running_pieces(self._workspace, self._begun))
            began = loop_time()
            while len(self._ended) < count and not self._is_over():
                progress = self._describe_progress(count)
                async with self.running.showing(progress) if count > 1 else nullcontext():
                    await self._run_until_one_ends(began)
        spread.is_partial |= spread.is_search and len(self._ended) < count
        return self._ended

    @property
    def _workspace(self) -> str:
        return self.tree.repositories.workspace

    async def _count_shards(self) -> tuple[int, int]:
        """Choose the number of shards. Also return how many more would pay if there were further runners."""
        split = self.spread.split
        key = self.command.key
        if not can_split(self.command.text):
            return 1, 0
        if key in split.counts:
            return split.counts[key], 0
        here = self.cores.room()
        rooms = [here, *(await self._list_rooms()).values()]
        # The places of this workspace's earlier runs become free soon, and no other workspace waits for them.
        places = count_all_places(rooms, self.cost) + self.cores.count_running_pieces(self._workspace)
        install = self.install_seconds if self.command.is_fresh else 0.0  # other runs reuse each runner's
        count = count_shards(self.cost, count_places(here, self.cost), places, install)
        split = self.spread.split
        self.spread.split = replace(split, counts={**split.counts, key: count})
        useful = count_useful_shards(self.cost, install) if self.cost else count
        return count, max(0, useful - count)

    async def _list_rooms(self) -> dict[str, RunnerRoom]:
        if self._sent is None or self.spread.runners is None:
            return {}
        rooms = await self.spread.runners.list_rooms()
        return {name: room for name, room in rooms.items() if name not in self._avoided}

    def _count_unplaced(self) -> int:
        return sum(shard not in self._kept_here for shard in self._waiting)

    def _count_waiting(self) -> int:
        """Return the pieces for which further runners would help. A split stays as it is, so a place that
        becomes idle during the run shows that there are enough runners for now."""
        return self._count_unplaced() + (0 if self._has_idle_place else self._forgone)

    def _describe_progress(self, count: int) -> str:
        return f"{self.command.name}: {len(self._ended)} of {count} shards".removeprefix(": ")

    def _is_over(self) -> bool:
        stops_at = self.spread.stops_at
        is_decided = any(one.timed_out or one.failed_prerequisite for one in self._ended.values())
        return is_decided or (stops_at is not None and loop_time() >= stops_at)

    async def _run_until_one_ends(self, began: float) -> None:
        ended = len(self._ended)
        while len(self._ended) == ended and not self._is_over():
            await self._place_waiting()
            if self._forgone:
                rooms = [self.cores.room(), *(await self._list_rooms()).values()]
                self._has_idle_place = count_all_places(rooms, self.cost) > 0
            if not self._begun:
                await asyncio.sleep(LOOK_SECONDS)
                continue
            has_to_look = self._waiting or self._forgone or self.spread.is_search
            done, _ = await asyncio.wait(
                self._begun,
                timeout=LOOK_SECONDS if has_to_look else None,
                return_when=asyncio.FIRST_COMPLETED,
            )
            for task in [task for task in self._begun if task in done]:
                self._take_in(*self._begun.pop(task), task.result(), began)

    # Places -----------------------------------------------------------------------------------------

    async def _place_waiting(self) -> None:
        is_needed = self.spread.is_needed()
        self._waiting.sort(key=lambda shard: (shard not in self._kept_here, shard.number))
        if is_needed:  # this runner has the caches, and a run that only may help must leave it free
            self._place_here(is_needed)
        if self._count_unplaced():
            self._place_elsewhere(await self._list_rooms())
        self._place_here(is_needed)
        is_running_here = any(runner == _HERE for _, runner in self._begun.values())
        must_run_here = not self._begun or not self._kept_here.isdisjoint(self._waiting)
        if is_needed and self._waiting and must_run_here and not is_running_here:
            shard = self._waiting[0]
            self._begin(shard, _HERE, self._run_here(shard, has_place=False))

    def _place_here(self, is_needed: bool) -> None:
        while self._waiting:
            is_first = is_needed and all(runner != _HERE for _, runner in self._begun.values())
            if (booking := self.cores.book(self.cost, is_needed=is_first)) is None:
                return
            shard = self._waiting[0]
            task = self._begin(shard, _HERE, self._run_here(shard, has_place=True))
            task.add_done_callback(lambda _, booking=booking: booking.close())  # type: ignore[misc]

    def _place_elsewhere(self, rooms: Mapping[str, RunnerRoom]) -> None:
        places = {runner: count_places(room, self.cost) for runner, room in rooms.items()}
        for shard in [shard for shard in self._waiting if shard not in self._kept_here]:
            runner = max(places, key=places.__getitem__, default=_HERE)
            if not places.get(runner):
                return
            places[runner] -= 1
            self._begin(shard, runner, self._run_elsewhere(shard, runner))

    def _begin(
        self, shard: Shard, runner: str, work: Coroutine[Any, Any, CommandOutcome | NoOutcome]
    ) -> asyncio.Task[CommandOutcome | NoOutcome]:
        task = asyncio.create_task(work)
        self._waiting.remove(shard)
        self._begun[task] = (shard, runner)
        self._last_runners[shard] = runner
        return task

    async def _run_here(self, shard: Shard, *, has_place: bool) -> CommandOutcome:
        return await self.run_here(shard, self._logs[shard], has_place)

    async def _run_elsewhere(self, shard: Shard, runner: str) -> CommandOutcome | NoOutcome:
        assert self._sent is not None, "there are other runners"
        label = f"{self.command.name or 'the check'} on {runner}"
        log = self._logs[shard]
        async with self.running.showing(label) if shard.count == 1 else nullcontext():
            outcome = await self._sent.run(runner, shard, log, self._late_after(shard))
        if outcome is NoOutcome.LOST:
            log.note(f"[{runner} has not finished this piece, so it runs again]")
            await self._stack.enter_async_context(self.running.showing(f"{runner} has lost a piece"))
        elif shard.count == 1 and outcome is not NoOutcome.BUSY:  # a shard's heading names its runner
            log.note(f"[this has run on {runner}]")
        if outcome is NoOutcome.BUSY:  # its report was outdated, and is renewed in a moment
            await asyncio.sleep(LOOK_SECONDS)
        return outcome

    def _late_after(self, shard: Shard) -> float | None:
        """Return the seconds after which another runner loses a piece. A shard may have most of the work."""
        if self.cost is None or self.cost.is_minimum:
            return None
        expected = self.cost.seconds_of(Shard(count=min(shard.count, 2)))
        return overdue_after(expected + self.install_seconds)

    async def _stop(self) -> None:
        for task in self._begun:
            task.cancel()
        await asyncio.gather(*self._begun, return_exceptions=True)

    # Output -----------------------------------------------------------------------------------------

    def _open_logs(self) -> None:
        """Give each shard a section of the log, since several run at once."""
        if self._waiting == [WHOLE]:
            self._logs[WHOLE] = self.log
            return
        for shard in reversed(self._waiting):  # the stack closes the last section first
            heading = partial(self._describe_shard, shard)
            section = self.log.section(heading, skips_empty=True, siblings=shard.count)
            self._logs[shard] = self._stack.enter_context(section)

    def _describe_shard(self, shard: Shard) -> CommandRun:
        own_name = self.spread.runners.own_name if self.spread.runners else ""
        runner = self._last_runners[shard] or own_name
        return CommandRun(name=str(shard), files=runner, result="", ending="output")

    # Outcomes ---------------------------------------------------------------------------------------

    def _take_in(self, shard: Shard, runner: str, outcome: CommandOutcome | NoOutcome, began: float) -> None:
        spread = self.spread
        if isinstance(outcome, NoOutcome):
            if outcome is NoOutcome.LOST:
                self._avoided.add(runner)
            self._waiting.append(shard)
        elif outcome.has_passed:
            self._ended[shard] = outcome
            if self._sent is not None and runner == _HERE:
                self._sent.note_pass(shard)
        elif runner != _HERE and not self._may_count(outcome, runner):
            self._logs[shard].note(f"[this piece has failed on {runner}, so it runs again on another runner]")
            self._avoided.add(runner)
            self._kept_here.add(shard)
            self._waiting.append(shard)
        else:
            self._ended[shard] = outcome
            spread.note_outcome(self.command.key, shard, outcome, loop_time() - began)
            spread.is_unconfirmed |= runner != _HERE

    def _may_count(self, failure: CommandOutcome, runner: str) -> bool:
        """Return whether another runner's failure needs no second run here. No time is left for that
        after a timeout, and a runner that is only slow has lost its piece before."""
        assert self._sent is not None, "there are other runners"
        if failure.timed_out:
            return True
        if not self.spread.is_search or failure.status is not CheckOutcome.FAILED or failure.may_lack_tool:
            return False
        has_run_tests = failure.junit is not None and bool(failure.junit.passed and failure.junit.failed)
        return has_run_tests or self._sent.has_passed_on(runner)
