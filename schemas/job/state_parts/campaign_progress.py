"""The state of a campaign. Its size depends on the open and the failed tasks, not on those that are done.

The *count* is the number of problems that the finder lists. A new lowest count is progress. A correct fix can
reveal further problems, so a change that does not lower the count is progress too, but only a limited number
of times. Only a new lowest count renews that allowance.
"""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.job.state_parts.features import Part
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.campaign_records import LeftProblem, ShareAttempt

MAX_POINTS = 200
DEFAULT_AGENTS = 4
"""Agents of each role that work at once, unless the job sets `parallel`. A worker runs as many by default."""
MIN_RISES = 20
"""After each new lowest count of problems, at least this many rises still count as progress."""
PROBLEMS_PER_RISE = 4
"""The number of remaining problems that allow one rise in addition to `MIN_RISES`."""


class Pilot(StrEnum):
    """The stage of a campaign's pilot."""

    NONE = "none"
    RUNNING = "running"
    WAITING = "waiting"
    """Its tasks have ended, and no further one starts until a person approves."""
    APPROVED = "approved"


class CountPoint(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The number of problems at one time."""

    at: int
    """Milliseconds since the epoch."""
    left: int


class Miscount(msgspec.Struct, frozen=True, gc=False):
    """The total that a finder has printed, and the differing number of problems that were parsed."""

    own_total: int
    count: int

    def __str__(self) -> str:
        return f"the finder's own total was {self.own_total:,} when {self.count:,} were read from its output"


class OpenShare(Part, frozen=True, kw_only=True):
    """A campaign's task that has not ended, with the problems that it was given."""

    attempt: ShareAttempt
    since: int
    """The time of its start, in milliseconds on a clock that stands still while the job is paused."""
    example_claims: tuple[int, ...] = ()
    """See `Share.example_claims`."""
    is_slow: bool = False
    """The task has searched too long for a common cause, and now claims only its examples."""


class Trend(Part, frozen=True, kw_only=True):
    """The course of a campaign's number of problems, from which it decides whether it still makes progress.

    The number may rise because fixes reveal problems, or it may only oscillate. Each step of progress makes
    `(lowest, rises_left, mark)` smaller in lexicographic order. So there are finitely many such steps, and a
    campaign stops a few tasks after the last one.
    """

    lowest: int = 0
    """The lowest count so far."""
    rises_left: int = 0
    """The number of rises or unchanged counts that still count as progress. A new `lowest` resets it."""
    mark: int = 0
    """The lowest count since the last rise that counted as progress."""
    changes: int = 0
    """The number of the job's changes at the latest count."""
    risen: int = 0
    """The sum of all rises of the count."""


class Campaign(Part, frozen=True, kw_only=True):
    """The progress of a campaign. The rules are in `tasks` and `end`."""

    pilot: Pilot = Pilot.NONE
    curve: tuple[CountPoint, ...] = ()
    """The first count, the latest one, and some between them. Empty until the finder has answered."""
    examples: tuple[LeftProblem, ...] = ()
    """The first problems of the latest count, beginning with those on which tasks have failed."""
    resisting: int = 0
    """The number of problems of the latest count on which tasks have failed."""
    miscount: Miscount | None = None
    """The latest run in which the finder's own total differed from the count."""
    has_more: bool = True
    """The latest run of the finder has left problems that could be handed out."""

    finding: str = ""
    """The id of the open task that runs the finder."""
    seen_ended: int = 0
    seen_changes: int = 0
    """The number of the job's changes when the finder was last dispatched."""

    open: tuple[OpenShare, ...] = ()
    failed: tuple[ShareAttempt, ...] = ()
    """The attempts that have landed nothing, while some of their problems are left."""
    causes: tuple[int, ...] = ()
    """See `Demand.causes`."""
    started: int = 0
    ended: int = 0
    """The number of tasks that have ended."""
    ended_at_fall: int = 0
    """The number of tasks that had ended when the trend last advanced, or the finder got to a new stop."""
    trend: Trend = Trend()
    stops: tuple[int, ...] = ()
    """The latest values of `Found.stop`. Returning to one of them does not count as progress."""
    task_ms: int = 0
    """The durations of the ended tasks, added up. No rule of the fold reads it."""

    groundwork: str = ""
    """The id of the task that lays the groundwork; empty if this job has had none."""
    pilot_tasks: tuple[str, ...] = ()
    accepted: int = 0
    """The number of problems that the latest count leaves out, because users have accepted them."""
    stops_early: bool = False
    """The finder has stopped early in the latest count, perhaps at an accepted problem."""
    has_finder_failed: bool = False
    """The finder's exit status in the latest count was not 0."""
    lists: tuple[int, ...] = ()
    """See `Quota.earlier_lists`."""
    unparsed: tuple[str, ...] = ()
    """`Found.unparsed` of the latest count."""

    @property
    def start(self) -> int:
        if self.curve:
            return self.curve[0].left
        return 0

    @property
    def left(self) -> int:
        if self.curve:
            return self.curve[-1].left
        return 0

    @property
    def idle_tasks(self) -> int:
        """The number of tasks that ended between the campaign's last progress and the finder's latest run."""
        return self.seen_ended - self.ended_at_fall


def agents_of(spec: JobSpec) -> int:
    return spec.parallel or DEFAULT_AGENTS * len(spec.pipeline.generate)


def follow_trend(campaign: Campaign, count: int) -> tuple[Trend, bool]:
    """Return a campaign's trend with its next count of problems, and whether that count is progress."""
    risen = campaign.trend.risen + max(0, count - campaign.left) if campaign.curve else 0
    trend = campaign.trend.updated(changes=campaign.seen_changes, risen=risen)
    if not campaign.curve or count < trend.lowest:
        return trend.updated(
            lowest=count, rises_left=MIN_RISES + count // PROBLEMS_PER_RISE, mark=count
        ), True
    if count < trend.mark:
        return trend.updated(mark=count), True
    if trend.rises_left and trend.changes > campaign.trend.changes:
        return trend.updated(rises_left=trend.rises_left - 1, mark=count), True
    return trend, False


def with_point(curve: tuple[CountPoint, ...], point: CountPoint) -> tuple[CountPoint, ...]:
    """Add a count to a curve. A full curve is thinned to the last count in each hundredth of its time."""
    if curve and curve[-1].left == point.left:
        return curve
    # Facts come from several clocks, and the curve must not turn back.
    curve = (*curve, CountPoint(max(point.at, curve[-1].at), point.left) if curve else point)
    if len(curve) <= MAX_POINTS:
        return curve
    span = curve[-1].at - curve[0].at + 1
    slices = {(sample.at - curve[0].at) * (MAX_POINTS // 2) // span: sample for sample in curve[1:]}
    return curve[0], *slices.values()
