"""The gate's rules, judged by an oracle.

The jobs have flaky tests, outages, tests that rely on others, hangs, red bases, killed runners, and caches
that pass and fail wrongly.
"""

from statistics import mean

import pytest

from tests.simulation.gate_job import large_job, troubled_job
from tests.support.extended import rotated
from tests.support.seeds import seeds

SEEDS = 1_000
SEEDS_OF_A_TEST = 20


@pytest.mark.seeded
@pytest.mark.parametrize("first", rotated(seeds(SEEDS)[::SEEDS_OF_A_TEST], 1))
@pytest.mark.parametrize("lands_warm", [False, True])
def test_nothing_red_lands_and_nobody_innocent_is_blamed(first: int, lands_warm: bool) -> None:
    jobs = {seed: troubled_job(seed) for seed in range(first, first + SEEDS_OF_A_TEST)}
    problems = {
        seed: (job.on_local_branch() if lands_warm else job).play().problems for seed, job in jobs.items()
    }
    assert {seed: found for seed, found in problems.items() if found} == {}


def test_no_job_ends_because_of_an_outage_that_is_over() -> None:
    assert troubled_job(810_313).play().problems == []


@pytest.mark.parametrize(("red", "has_recheck", "aim"), [(0, False, 0.3), (3, True, 0.6), (3, False, 1.0)])
def test_thirty_goals_share_their_runs(red: int, has_recheck: bool, aim: float) -> None:
    jobs = [large_job(seed, red, has_report=has_recheck, has_recheck=has_recheck).play() for seed in range(8)]
    assert [job.problems for job in jobs] == [[]] * len(jobs)
    preflight = 1
    assert mean(preflight + job.verdicts for job in jobs) <= aim * 30
