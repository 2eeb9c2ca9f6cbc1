"""The trend and the curve of a campaign's counts."""

import pytest

from codeconvoy.schemas.job.state_parts.campaign_progress import (
    MAX_POINTS,
    MIN_RISES,
    Campaign,
    CountPoint,
    Trend,
    follow_trend,
    with_point,
)

TREND = Trend(lowest=10, mark=15, rises_left=2, changes=1, risen=7)
CURVE = (CountPoint(100, 30), CountPoint(200, 17))


def test_a_campaign_has_no_problems_until_its_first_count():
    assert (Campaign().start, Campaign().left) == (0, 0)
    assert (Campaign(curve=CURVE).start, Campaign(curve=CURVE).left) == (30, 17)
    assert follow_trend(Campaign(), 8) == (Trend(lowest=8, mark=8, rises_left=MIN_RISES + 2), True)


@pytest.mark.parametrize(
    ("count", "changes", "changed", "is_advance"),
    [
        (9, 1, {"lowest": 9, "mark": 9, "rises_left": MIN_RISES + 2}, True),
        (10, 1, {"mark": 10}, True),
        (15, 1, {}, False),
        (20, 1, {"risen": 10}, False),
        (20, 2, {"risen": 10, "mark": 20, "rises_left": 1}, True),
    ],
)
def test_a_fall_is_an_advance_and_a_rise_only_after_a_change(count, changes, changed, is_advance):
    campaign = Campaign(curve=CURVE, trend=TREND, seen_changes=changes)
    assert follow_trend(campaign, count) == (TREND.updated(changes=changes, **changed), is_advance)


def test_a_curve_neither_repeats_a_count_nor_turns_back():
    assert with_point(CURVE, CountPoint(300, 17)) == CURVE
    assert with_point(CURVE, CountPoint(150, 16)) == (*CURVE, CountPoint(200, 16))


def test_a_full_curve_keeps_its_start_and_the_last_count_of_each_hundredth():
    points = tuple(CountPoint(1_000 + n, n) for n in range(MAX_POINTS))
    assert with_point(points[:-1], points[-1]) == points
    last = CountPoint(points[-1].at, 0)
    assert with_point(points, last) == (points[0], *points[1:-1:2], last)


def test_a_count_after_a_long_wait_thins_all_earlier_ones_to_one():
    points = tuple(CountPoint(450 + n, n) for n in range(MAX_POINTS))
    last = CountPoint(100_000, 0)
    assert with_point(points, last) == (points[0], points[-1], last)


def test_tasks_are_idle_from_the_last_advance_on():
    assert Campaign(seen_ended=7, ended_at_fall=5).idle_tasks == 2
