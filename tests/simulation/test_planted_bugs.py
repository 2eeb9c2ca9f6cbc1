"""A test of the tests: bugs that are planted in the fleet are found, each within a few seeds."""

from collections.abc import Callable, Iterable, Mapping

import pytest

from tests.simulation.plans import plan_of
from tests.simulation.planted import PLANTED
from tests.simulation.planted_fleet import PLANTED_IN_FLEET
from tests.simulation.simulation import simulate
from tests.support.extended import sampled

MAX_SEEDS = 120
END_SECONDS = 300.0
FLEET_END_SECONDS = 600.0
FOUND_AT: Mapping[str, int] = {
    "state before output": 3,
    "somebody else's state loaded": 48,
    "state written over somebody else's": 27,
    "lost state of an idle partition": 22,
    "outputs of a failed write forgotten": 2,
    "waits forgotten": 4,
    "unknown schema skipped by a fold": 1,
    "forgotten tombstone": 12,
    "leases ignored": 65,
    "gap committed": 2,
    "done offsets forgotten": 2,
    "commit before produce": 4,
    "retry holding the slot": 84,
    "two tasks of a key at once": 4,
    "call repeated after a failed write": 1,
    "unknown schema skipped by a pool": 12,
    "start not counted": 2,
    "bystander dead-lettered": 2,
    "merge inside the fold": 2,
    "void without an answer": 2,
    "answers given once": 5,
    "answered round forgotten": 0,
    "end of a job forgotten": 0,
    "needs ignored": 28,
    "batch lands out of order": 0,
    "green inside a batch": 0,
    "blame without checking the head": 2,
    "a warm pass counts as one from scratch": 1,
    "incomplete work succeeds": 3,
    "approval survives any merge": 2,
    "quorum of one": 2,
    "outputs lost": 0,
    "contents dropped": 0,
    "a job for each record": 1,
    "results without their round": 18,
}
"""A seed that shows each bug, which is tried first. After a change of the engines others may show it."""

Shows = Callable[[str, int], bool]


def shows(bug: str, seed: int) -> bool:
    """True where the seed finds the bug by a check that is there to find it."""
    planted = PLANTED[bug]
    verdict = simulate("engines", seed, planted.engines, stormy=True, end_seconds=END_SECONDS)
    return any(problem.startswith(tuple(planted.shows)) for problem in verdict.problems)


def shows_in_fleet(bug: str, seed: int) -> bool:
    """The same of a bug in the rules of a fleet."""
    planted = PLANTED_IN_FLEET[bug]
    with planted.planted():
        verdict = simulate(planted.world, seed, stormy=not planted.is_calm, end_seconds=FLEET_END_SECONDS)
    return any(problem.startswith(tuple(planted.shows)) for problem in verdict.problems)


def is_found(shows: Shows, bug: str, seeds: Iterable[int]) -> bool:
    """Whether a seed shows the bug."""
    return any(shows(bug, seed) for seed in (FOUND_AT[bug], *seeds))


@pytest.mark.parametrize("bug", sampled(PLANTED, 1))
def test_a_bug_in_an_engine_is_found(bug: str) -> None:
    assert is_found(shows, bug, range(MAX_SEEDS))


@pytest.mark.parametrize("bug", sampled(PLANTED_IN_FLEET, 1))
def test_a_bug_in_a_fleet_is_found(bug: str) -> None:
    seeds = list(range(MAX_SEEDS))
    if PLANTED_IN_FLEET[bug].is_calm:
        seeds = [seed for seed in seeds if not plan_of(seed).storm.faults]
    assert is_found(shows_in_fleet, bug, seeds)
