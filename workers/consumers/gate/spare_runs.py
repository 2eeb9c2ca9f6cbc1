"""Starts the optional check runs of a `Schedule` as soon as runners are idle. They can only save time."""

from dataclasses import dataclass, field

from codeconvoy.workers.checks.runs.shards import MIN_PIECE_SECONDS
from codeconvoy.workers.checks.spread import Split
from codeconvoy.workers.consumers.gate.evidence import Evidence
from codeconvoy.workers.consumers.gate.open_runs import OpenRuns
from codeconvoy.workers.consumers.gate.schedule import Schedule, choose_split
from codeconvoy.workers.consumers.gate.search import StartRun
from codeconvoy.workers.consumers.gate.stack import Stack

MAX_OPEN_RUNS = 16
"""The most runs of one workspace that overlap."""


@dataclass(eq=False, repr=False)
class SpareRuns:
    """The optional check runs of one `Schedule`, its `spare` and `fallbacks`, that wait for idle runners."""

    runs: OpenRuns
    stack: Stack
    evidence: Evidence
    schedule: Schedule
    without_suspect: Stack | None
    """The stack without its first proposal, if the schedule may skip that one and the others still fit."""
    _fallbacks: list[StartRun] = field(init=False)

    def __post_init__(self) -> None:
        self._fallbacks = list(self.schedule.fallbacks)

    async def start(self, *, has_arrival: bool) -> bool:
        """Start as many spare runs as there are idle runners.

        If a new change has arrived and a runner is idle, start nothing and return True: the gate should
        stack the queue again, since a run with that change covers all of this stack, too.
        """
        runs = self.runs
        waiting = self._list_waiting()
        if not (waiting or has_arrival) or max(runs.memory.latest, runs.age) < MIN_PIECE_SECONDS:
            runs.wanted = 0
            return False
        idle = min(await self._count_idle(), MAX_OPEN_RUNS - len(runs.runs))
        if has_arrival and idle > 0:
            return True
        for stack, move in waiting[: max(0, idle)]:
            self._start(stack, move)
        runs.wanted = min(MAX_OPEN_RUNS - len(runs.runs), max(0, len(waiting) - idle, has_arrival))
        return False

    async def start_fallbacks(self) -> None:
        """Once all spare runs have started, start fallbacks on all idle runners but one."""
        if not self._fallbacks or self._list_waiting() or self.runs.memory.latest < MIN_PIECE_SECONDS:
            return
        count = max(0, await self._count_idle() - 1)
        for move in self._fallbacks[:count]:
            self._start(self.stack, move)
        del self._fallbacks[:count]

    def _list_waiting(self) -> list[tuple[Stack, StartRun]]:
        """Return the spare runs that have not started, each with its stack."""
        memory = self.runs.memory
        spare = [(self.stack, move) for move in self.schedule.spare]
        if others := self.without_suspect:
            size = len(others.items)
            if not memory.runs.get(memory.tree_of(others, size)):
                spare.append((others, StartRun(size)))
        return [(stack, move) for stack, move in spare if self.runs.find(stack, move) is None]

    async def _count_idle(self) -> int:
        return await self.runs.checks.checker.count_free_runs(self.stack)

    def _start(self, stack: Stack, move: StartRun) -> None:
        split = Split(choose_split(self.evidence, move).counts)
        self.runs.start(stack, move, split, is_search=True, is_needed=False)
