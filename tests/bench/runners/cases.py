"""The jobs that are measured, and what a serial merge queue would make of them. Pure."""

import heapq
import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple, Self

SUITE_SECONDS = 60.0
FLAKE_PERIOD = 5
"""A flaky test fails in every fifth of its runs."""


class Goal(NamedTuple):
    number: int
    seconds: float
    """The length of its agent's first turn."""
    is_bad: bool
    """It breaks a test at first, and its agent repairs that when it is told."""


class Measured(NamedTuple):
    """What a job has taken, in seconds."""

    waits: list[float]
    """For each good change, from the end of its agent until it is on the branch."""
    job: float
    commands: float
    """The sum over all installs, suites, shards and rechecks, including those that were stopped."""
    fleet_cpu: float | None = None
    servers_cpu: float | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    runners: int
    is_split: bool
    """The check's command uses `CONVOY_SHARD`."""
    aim: float | None = None
    """The greatest median wait, in runs of the whole suite."""
    goals: int = 12
    bad_goals: int = 2
    spread: int = 2
    """The agents end evenly over this many runs of the suite."""
    suite_seconds: float = SUITE_SECONDS
    install_seconds: float = 0.0
    has_flaky_test: bool = False
    is_quick: bool = False
    """The suite's length is fixed, and the CPU time is measured."""

    def sized(self, scale: float, suite_seconds: float | None) -> Self:
        """Return the case at a scale. Only scale 0 has fewer goals."""
        sized = replace(self, install_seconds=self.install_seconds and max(1.0, self.install_seconds * scale))
        if not self.is_quick:
            sized = replace(sized, suite_seconds=suite_seconds or max(1.0, self.suite_seconds * scale))
        return sized if scale else replace(sized, goals=2, bad_goals=1)

    @property
    def repair_seconds(self) -> float:
        return self.suite_seconds / 6

    def list_goals(self) -> list[Goal]:
        bad = {math.ceil((index + 0.5) * self.goals / self.bad_goals) for index in range(self.bad_goals)}
        gap = self.spread * self.suite_seconds / self.goals
        return [Goal(number, number * gap, number in bad) for number in range(1, self.goals + 1)]

    def describe(self) -> str:
        install = f", an install of {self.install_seconds:g} s" if self.install_seconds else ""
        flake = f", a test that fails once in {FLAKE_PERIOD} runs" if self.has_flaky_test else ""
        return (
            f"runners: {self.runners}, with one cache; {self.goals} goals, of which {self.bad_goals} break a "
            f"test; a suite of {self.suite_seconds:g} s that {'can' if self.is_split else 'cannot'} be split"
            f"{install}{flake}"
        )


CASES: Mapping[str, Case] = {
    "eight-split": Case(runners=8, is_split=True, aim=0.4),
    "three-split": Case(runners=3, is_split=True, aim=0.8),
    "three-whole": Case(runners=3, is_split=False, aim=2.5),
    "one": Case(runners=1, is_split=False, aim=3.5),
    "install": Case(runners=3, is_split=True, install_seconds=30),
    "fifty": Case(runners=3, is_split=True, goals=50, bad_goals=5, spread=4, has_flaky_test=True),
    "quick": Case(runners=3, is_split=True, suite_seconds=3, is_quick=True),
}


def compute_serial_queue(case: Case) -> Measured:
    """Return the times of a queue that installs and checks one change at a time, and has no overhead.

    A change that fails joins the end of the queue: after its repair, or at once if the failure was a flake.
    """
    run_seconds = case.install_seconds + case.suite_seconds
    queue = [(goal.seconds, goal, goal.is_bad) for goal in case.list_goals()]
    waits = []
    now = 0.0
    runs = 0
    while queue:
        arrival, goal, is_broken = heapq.heappop(queue)
        now = max(now, arrival) + run_seconds
        runs += 1
        if is_broken:
            heapq.heappush(queue, (now + case.repair_seconds, goal, False))
        elif case.has_flaky_test and runs % FLAKE_PERIOD == 0:
            heapq.heappush(queue, (now, goal, False))
        elif not goal.is_bad:
            waits.append(now - goal.seconds)
    return Measured(waits, job=now, commands=runs * run_seconds)
