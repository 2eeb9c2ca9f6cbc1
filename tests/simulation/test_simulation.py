"""The engines' real code, and the whole fleet from it, under faults drawn from a seed.

Processes are killed at any await, paused past their session, put out of their groups and restarted,
while partitions are held back, and stores fail or lose everything. In the end
everything is done exactly once, and all that is left is what one undisturbed fold of the logs gives.

    engines   pool engines → fold engines, several processes of each, tens of tasks of every kind
    fleet     one to three jobs over shared files: every process of a fleet but agents and git
    gate      the same fleet with goals and a check: agents err, people push, the check is flaky
    trial     the gate's fleet, whose agents work beside a preflight that may be slow, fail or end the job
    plan      the gate's fleet, whose planner revises while steps fail, money runs out and users interfere
    reviews   the first or the gate's, with testers, reviewers and arbiters of whole changes
    sets      the gate's fleet, with goals that only pass together, and land as one change or not at all
    crowd     up to twelve goals on one place, or a `hundred`: agents crash or hang, users drop and cancel
    kill …    the smallest world of engines, struck once: at its first point, its second, and so on

`CONVOY_SIM_WORLD` and `CONVOY_SIM_SEED` select what `-k replay` runs.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from codeconvoy.orchestrator.job_file.loading import check
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.roles import Role, RoleKind
from tests.simulation.faults import STRIKES
from tests.simulation.plans import EDITORS, plan_of
from tests.simulation.simulation import SEED_VARIABLE, WORLD_VARIABLE, simulate
from tests.support.extended import rotated
from tests.support.seeds import seeds

ENGINE_SEEDS = 1_000
FLEET_SEEDS = 150
GATE_SEEDS = 60
TRIAL_SEEDS = 40
WARM_SEEDS = 60
PLAN_SEEDS = 60
REVIEW_SEEDS = 50
SET_SEEDS = 40
CROWD_SEEDS = 40
ROOT = Path(__file__).parents[2]


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(ENGINE_SEEDS), 20, once_failed=[176]))
def test_engines(seed: int) -> None:
    verdict = simulate("engines", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(FLEET_SEEDS), 2))
def test_fleet(seed: int) -> None:
    verdict = simulate("fleet", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(GATE_SEEDS), 1, once_failed=[14]))
def test_gate(seed: int) -> None:
    verdict = simulate("gate", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(TRIAL_SEEDS), 1, once_failed=[1]))
def test_trial(seed: int) -> None:
    verdict = simulate("trial", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(WARM_SEEDS), 1))
def test_warm_landings(seed: int) -> None:
    verdict = simulate("warm", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.extended
def test_warm_landings_meet_each_end_of_a_job() -> None:
    verdicts = [simulate("warm", seed) for seed in range(12)]
    assert [verdict.report() for verdict in verdicts if verdict.problems] == []
    assert {end for verdict in verdicts for end in verdict.ends} >= {str(s) for s in JobStatus if s.ended}


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(PLAN_SEEDS), 1))
def test_plans(seed: int) -> None:
    verdict = simulate("plan", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(REVIEW_SEEDS), 1))
def test_reviews(seed: int) -> None:
    verdict = simulate("reviews", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(SET_SEEDS), 1))
def test_sets(seed: int) -> None:
    verdict = simulate("sets", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(CROWD_SEEDS), 1))
def test_crowd(seed: int) -> None:
    verdict = simulate("crowd", seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.extended
def test_a_hundred_goals_on_one_place_need_at_most_199_turns() -> None:
    verdict = simulate("hundred", 0)
    assert not verdict.problems, verdict.report()


@pytest.mark.extended
@pytest.mark.parametrize("world", STRIKES)
def test_a_strike_at_every_point(world: str) -> None:
    """Right before and right after whatever a process does to the world."""
    points = simulate(world, 0).points
    assert points > 200
    for point in range(1, points + 1):
        verdict = simulate(world, point)
        assert not verdict.problems, verdict.report()


def test_replay() -> None:
    """One seed, in this process: with all logs, and open to a debugger."""
    world = os.environ.get(WORLD_VARIABLE, "engines")
    seed = int(os.environ.get(SEED_VARIABLE, "0"))
    verdict = simulate(world, seed)
    assert not verdict.problems, verdict.report()


@pytest.mark.extended
@pytest.mark.parametrize("world", ["engines", "fleet", "gate"])
def test_a_seed_replays_byte_for_byte(world: str) -> None:
    """Whatever the process: not even the order of its sets shows in a log or in a state."""
    seed = 1
    code = f"from tests.simulation.simulation import simulate; print(simulate({world!r}, {seed}).digest)"
    digests = {simulate(world, seed).digest, simulate(world, seed).digest}
    for hash_seed in ("1", "2"):
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        done = subprocess.run(
            [sys.executable, "-c", code],
            cwd=ROOT,
            env=environment,
            capture_output=True,
            text=True,
            check=True,
        )
        digests.add(done.stdout.strip())
    assert len(digests) == 1
    assert simulate(world, seed + 1).digest not in digests


def test_the_jobs_that_are_simulated_are_jobs() -> None:
    kinds = dict.fromkeys(EDITORS, RoleKind.EDIT)
    kinds |= {"reviewer": RoleKind.REVIEW, "tester": RoleKind.TEST, "merger": RoleKind.MERGE}
    roles = {name: Role(name, kind, "a stub", "stub") for name, kind in kinds.items()}
    for seed in range(FLEET_SEEDS):
        for job in plan_of(seed).jobs:
            check(job.spec, roles)
