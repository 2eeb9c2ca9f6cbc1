"""A campaign, as every front end shows it.

The view has the count of problems, their cost, a forecast, and the problems that tasks have failed to fix.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil

from codeconvoy.schemas.job.campaign.accepted import accepting_line
from codeconvoy.schemas.job.campaign.memory import why_resisted
from codeconvoy.schemas.job.campaign.task_goal import describe_left
from codeconvoy.schemas.job.campaign_finder import campaign_warnings
from codeconvoy.schemas.job.cost import shown_cost
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.campaign_progress import CountPoint, Miscount, Pilot, agents_of
from codeconvoy.schemas.parts.findings import CheckFinding, count_silenced, silenced_label
from codeconvoy.schemas.parts.problems import Problem


@dataclass(frozen=True, slots=True)
class Forecast:
    """An estimate for the remaining problems, assuming that they are like the fixed ones."""

    usd: float
    seconds: float


@dataclass(frozen=True, slots=True)
class Resisted:
    """A problem on which a task has failed."""

    problem: Problem
    task_id: str
    """The id of the task that has failed. It may belong to an earlier job."""
    reason: str
    accept: str = ""
    """The line that accepts the problem as a false positive."""


@dataclass(frozen=True, slots=True)
class Silenced:
    """A place in which a landed change hides problems instead of fixing them."""

    task_id: str
    finding: CheckFinding


@dataclass(frozen=True, slots=True)
class CampaignView:
    """The progress of a campaign: its problems left, their cost, a forecast, and failed fixes."""

    finder: str
    pilot: Pilot
    curve: Sequence[CountPoint]
    """The count over time, in at most 200 points. Empty until the finder has answered."""
    start: int
    left: int
    usd_per_problem: float | None
    """The dollars spent for each fixed problem; None until the count has fallen."""
    forecast: Forecast | None
    """The estimate for the remaining problems; None until the count has fallen, and if none is left."""
    resisting: int
    """The number of problems on which tasks have failed."""
    resisted: Sequence[Resisted]
    """The first of the problems on which tasks have failed."""
    silenced: Sequence[Silenced]
    miscount: Miscount | None = None
    accepted: int = 0
    """The number of problems that users have accepted. No other count includes them."""
    revealed: int = 0
    """The sum of the count's rises."""
    warnings: Sequence[str] = ()

    @property
    def is_counted(self) -> bool:
        """Whether the finder has counted the problems yet. Until then, ignore `start` and `left`."""
        return bool(self.curve)

    @property
    def progress(self) -> str:
        """The count in words, such as `412 of 1,200 problems left`."""
        return describe_left(self.start, self.left, self.revealed)

    @property
    def silenced_count(self) -> int:
        """The number of places in which landed changes hide problems instead of fixing them.

        That includes the places that the findings of a large change count, but do not list.
        """
        return count_silenced(silenced.finding for silenced in self.silenced)

    @property
    def silenced_label(self) -> str:
        """`silenced`, or `possibly silenced` if some hidden problems are only suspected."""
        return silenced_label(silenced.finding for silenced in self.silenced)


def finder_warnings(job: JobState) -> list[str]:
    """Return the warnings about a campaign's settings and its counts."""
    spec = job.spec
    if spec is None:
        return []
    warnings = campaign_warnings(spec)
    campaign = job.campaign
    # `git grep x -- PATH` ends alike if the path is misspelt, and if its files are clean or were removed.
    if campaign.curve and not (campaign.start or campaign.left or campaign.accepted or campaign.ended):
        warnings.append(
            "the finder listed no problem from the start. If you expected some, check its paths and patterns"
        )
    if campaign.unparsed:
        warnings.append(
            f"the finder's filter drops syntax errors, as in {', '.join(map(repr, campaign.unparsed))}, "
            "so problems may be hidden. Correct such files, or exclude them in the tool"
        )
    return warnings


def campaign_of(job: JobState) -> CampaignView | None:
    spec = job.spec
    campaign = job.campaign
    if spec is None or not spec.until:
        return None
    # Old logs have no trend, but their curves may rise.
    fixed = (
        max((campaign.start + campaign.trend.risen, *(point.left for point in campaign.curve)))
        - campaign.left
    )
    price = shown_cost(job) / fixed if fixed else None
    forecast = None
    if price is not None and campaign.left and campaign.seen_ended:
        tasks = ceil(campaign.left * campaign.seen_ended / fixed)
        seconds = campaign.task_ms / 1000 / campaign.ended * ceil(tasks / agents_of(spec))
        forecast = Forecast(price * campaign.left, seconds)
    # A campaign that has ended waits for nobody.
    pilot = Pilot.RUNNING if campaign.pilot is Pilot.WAITING and job.ends_as else campaign.pilot
    return CampaignView(
        finder=spec.until,
        pilot=pilot,
        curve=campaign.curve,
        start=campaign.start,
        left=campaign.left,
        revealed=campaign.trend.risen,
        warnings=finder_warnings(job),
        usd_per_problem=price,
        forecast=forecast,
        resisting=campaign.resisting,
        miscount=campaign.miscount,
        resisted=[
            Resisted(
                left.problem, left.task_id, why_resisted(job, left.task_id), accepting_line(left.problem)
            )
            for left in campaign.examples
            if left.task_id
        ],
        accepted=campaign.accepted,
        silenced=[
            Silenced(task_id, finding)
            for task_id, state in job.tasks.items()
            for finding in state.weakened
            if finding.silences
        ],
    )
