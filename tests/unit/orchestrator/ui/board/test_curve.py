"""The layout of a campaign's chart."""

import pytest

from codeconvoy.orchestrator.ui.board.axis import TimeAxis
from codeconvoy.orchestrator.ui.board.curve import curve_of
from codeconvoy.orchestrator.views.jobs.campaign import CampaignView, Forecast
from codeconvoy.schemas.job.state_parts.campaign_progress import CountPoint, Pilot

PAST = TimeAxis(0, 10_000)


def chart(counts, seconds=0, has_ended=False):
    curve = [CountPoint(2_000 * at, left) for at, left in enumerate(counts, 1)]
    forecast, (start, *_), (*_, left) = (
        Forecast(1, seconds) if seconds else None,
        counts or [0],
        counts or [0],
    )
    campaign = CampaignView("lint", Pilot.NONE, curve, start, left, None, forecast, 0, (), ())
    return curve_of(campaign, PAST, has_ended=has_ended)


def test_the_count_is_drawn_in_steps_up_to_the_present_also_if_it_rises():
    found = chart([100, 150, 75])
    assert [level for _, level in found.levels] == [0, 50, 100, 150]
    assert found.points == [(20, 33.33), (40, 33.33), (40, 0), (60, 0), (60, 50), (100, 50)]
    assert chart([]) is None
    assert chart([0]).points == [(20, 100), (100, 100)]


@pytest.mark.parametrize(("seconds", "present", "end"), [(2.5, 80, 100), (40, 50, 62.5)])
def test_a_forecast_takes_at_most_half_of_the_width(seconds, present, end):
    found = chart([200, 100], seconds)
    assert (found.points[-1], found.forecast) == ((present, 50), (100, end))
    assert chart([200, 100], seconds, has_ended=True).forecast is None
