"""Computes the chart of a campaign's remaining problems over time.

All positions are in percent of the chart's width and height.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count, pairwise

from codeconvoy.orchestrator.ui.board.axis import TimeAxis
from codeconvoy.orchestrator.views.jobs.campaign import CampaignView

MAX_LEVELS = 4
"""The most steps of the vertical axis."""


@dataclass(frozen=True, slots=True)
class Curve:
    """The chart of a campaign's remaining problems: its axes, its line, and its forecast."""

    axis: TimeAxis
    levels: Sequence[tuple[float, int]]
    """The positions of a few round counts."""
    points: Sequence[tuple[float, float]]
    """The corners of the line, from the first count to the present."""
    forecast: tuple[float, float] | None
    """The end of the line that leads from the present towards zero."""


def curve_of(campaign: CampaignView, past: TimeAxis, *, has_ended: bool) -> Curve | None:
    """Return the chart of a campaign's remaining problems; None until the finder has counted them.

    `past` is the time axis of the job so far. While the job runs, the axis is extended for the forecast.
    """
    if not campaign.is_counted:
        return None
    ahead = 1000 * campaign.forecast.seconds if campaign.forecast and not has_ended else 0
    shown = min(ahead, past.end - past.start)  # a long forecast must not squeeze what has happened
    axis = TimeAxis(past.start, past.end + round(shown))
    most = max(1, *(point.left for point in campaign.curve))
    steps = (digit * 10**power for power in count() for digit in (1, 2, 5))
    step: int = next(candidate for candidate in steps if most <= candidate * MAX_LEVELS)
    top = -(-most // step) * step

    def y(left: float) -> float:
        return round(100 * (1 - left / top), 2)

    points = [(axis.x(campaign.curve[0].at), y(campaign.start))]
    for before, after in pairwise(campaign.curve):
        points += ((axis.x(after.at), y(before.left)), (axis.x(after.at), y(after.left)))
    points.append((axis.x(past.end), y(campaign.left)))
    forecast = (100.0, y(campaign.left * (1 - shown / ahead))) if ahead else None
    return Curve(axis, [(y(level), level) for level in range(0, top + 1, step)], points, forecast)
