"""What a merged ticket costs. The world itself checks that each merged tree has passed, and was read."""

from random import Random

import pytest

from tests.simulation.merge_queue import BacklogWorld
from tests.simulation.team_rules import TeamWorld
from tests.support.extended import rotated
from tests.support.seeds import seeds

SIZES = [
    pytest.param(5, marks=pytest.mark.extended),
    pytest.param(20, marks=[pytest.mark.extended, pytest.mark.journey]),
    pytest.param(50, marks=[pytest.mark.extended, pytest.mark.journey]),
]


@pytest.mark.parametrize("most_open", SIZES)
@pytest.mark.parametrize(
    ("merges", "changelog", "checks", "ci_runs", "dismissed"),
    [(True, 0, 2, 1, 0), (True, 0.8, 3, 2, 1), (False, 0, 5, 1, 0), (False, 0.8, 6, 2, 1)],
)
def test_a_merge_costs_the_same_however_many_are_open(
    most_open, merges, changelog, checks, ci_runs, dismissed
):
    each = BacklogWorld(1, most_open + 3, most_open, merges=merges, changelog=changelog).drain(
        burst_minutes=25
    )
    assert each["checks"] <= checks
    assert each["CI runs"] <= ci_runs
    assert each.get("dismissed approvals", 0) <= dismissed
    assert each["statuses"] <= 20


def test_a_burst_is_merged_sooner_than_by_a_serial_queue():
    world = BacklogWorld(1, 10, 10, changelog=0)
    world.drain()
    assert world.minutes_to_merge < world.serial_minutes / 2


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(60), 1, once_failed=[5, 9, 45]))
def test_every_ticket_reaches_a_green_main_despite_clashes_colleagues_and_kills(seed):
    choose = Random(seed).choice
    world = BacklogWorld(
        seed,
        8,
        choose([4, 8]),
        changelog=choose([0, 0.5, 0.8]),
        clashes=True,
        kills=choose([0, 0.1]),
        merges=choose([True, True, False]),
        dismisses=choose([True, False]),
    )
    world.drain(burst_minutes=choose([5, 40]), colleague_minutes=90)
    assert world.counts["repairs"] == 1
    for pull in world.pulls.values():
        markers = [reply.splitlines()[-1] for reply in pull.replies]
        assert len(markers) == len(set(markers))


@pytest.mark.extended
def test_a_reviewer_who_shuns_conflicts_costs_at_most_a_tenth_more_runs():
    eager, careful = (BacklogWorld(1, 12, 6, shuns_conflicts=shuns).drain(15) for shuns in (False, True))
    assert careful["checks"] <= 1.1 * eager["checks"]
    assert careful["dismissed approvals"] < eager["dismissed approvals"]


@pytest.mark.seeded
@pytest.mark.extended
@pytest.mark.parametrize("seed", rotated(seeds(60), 3))
def test_under_any_rules_each_is_merged_or_names_a_step_that_leads_to_its_merge(seed):
    world = TeamWorld(seed)
    world.drain(burst_minutes=10, colleague_minutes=240)
    assert world.counts["interventions"]
