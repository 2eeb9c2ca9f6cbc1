"""How many whole runs thirty goals cost. Time is counted in runs of the check."""

from random import Random
from statistics import mean

import pytest

from tests.support.worlds.gate_world import GateWorld

GOALS, SPREAD, RECHECK, REPAIR = 30, 5, 0.1, 0.3


def count_runs(seed: int, red: int, has_report: bool, goals: int = GOALS) -> int:
    """Return the whole runs, with the preflight. Each red change is repaired soon after it is sent back."""
    random, world = Random(seed), GateWorld({"a": b""}, has_report=has_report)
    broken, now, repaired = random.sample(range(goals), red), 0.0, set()
    due = [(random.random() * SPREAD * goals / GOALS, f"t{n}", n in broken) for n in range(goals)]

    def advance(time: float) -> None:
        nonlocal now
        due.extend((now + REPAIR, f"{task} again", False) for task in sorted(world.blamed() - repaired))
        repaired.update(world.blamed())
        now += time
        due.sort()
        while due and due[0][0] <= now:
            _, task, is_broken = due.pop(0)
            world.queue(task, {task: b"broken" if is_broken else b"fine"})

    async def take_time(request) -> None:
        advance(RECHECK if request.tests else 1)

    world.interfere = take_time
    while due:
        advance(max(0.0, min(due)[0] - now))
        world.drain()
        advance(0)
    assert (world.state.green, world.blamed()) == (goals, {f"t{n}" for n in broken})
    return 1 + sum(not request.tests for request in world.requests)


@pytest.mark.parametrize(("red", "has_report", "runs"), [(0, False, 0.3), (3, True, 0.5), (3, False, 1.0)])
def test_goals_share_the_runs_of_a_slow_check(red: int, has_report: bool, runs: float) -> None:
    assert mean(count_runs(seed, red, has_report) for seed in range(8)) <= runs * GOALS
