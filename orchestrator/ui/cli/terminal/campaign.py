"""Formats a campaign: its count of problems, its cost and forecast, and the problems it failed to fix."""

from collections.abc import Iterator
from itertools import groupby

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, duration, plain, short_line
from codeconvoy.orchestrator.ui.cli.terminal.cells import Importance, Row
from codeconvoy.orchestrator.views.jobs.campaign import CampaignView
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.parts.campaign_records import ACCEPTED_FILE

SHOWN = 10
"""The most resisting problems that a summary lists."""


def count_line(campaign: CampaignView) -> str:
    if campaign.is_counted:
        return campaign.progress
    return "listing the problems"


def outlook(campaign: CampaignView) -> list[str]:
    """Return phrases on a campaign's cost per problem, and on the cost and time of the rest.

    Further phrases count the problems that tasks failed to fix, that were silenced, or that users accepted.
    What is not known is left out.
    """
    parts = []
    if campaign.usd_per_problem:
        parts.append(f"{dollars(campaign.usd_per_problem)} a problem")
    if (forecast := campaign.forecast) is not None:
        money = f"{dollars(forecast.usd)} and " if forecast.usd else ""
        parts.append(f"about {money}{duration(forecast.seconds)} for the rest")
    if campaign.resisting:
        parts.append(f"{campaign.resisting:,} resisting")
    if silenced := campaign.silenced_count:
        parts.append(f"{silenced:,} {campaign.silenced_label}")
    if campaign.miscount:
        parts.append(str(campaign.miscount))
    if campaign.accepted:
        parts.append(f"{campaign.accepted:,} accepted")
    return parts


def campaign_summary(campaign: CampaignView) -> Iterator[Row]:
    if not campaign.is_counted:
        return
    yield Row("problems", ", ".join((count_line(campaign), *outlook(campaign))))
    for (task_id, reason), same in groupby(
        campaign.resisted[:SHOWN], lambda resisted: (resisted.task_id, resisted.reason)
    ):
        yield Row("resisted", f"in task {task_id[:SHORT_ID]}: {short_line(reason)}", Importance.NOTABLE)
        yield from (Row("", plain(resisted.accept), Importance.NOTABLE) for resisted in same)
    if (more := campaign.resisting - min(SHOWN, len(campaign.resisted))) > 0:
        yield Row(
            "", plain(f"and {more:,} more, which `{campaign.finder}` lists on the branch"), Importance.NOTABLE
        )
    if campaign.resisted:
        yield Row(
            "accept",
            f"for a false positive, commit its line from above in {ACCEPTED_FILE}, and retry",
            Importance.NOTABLE,
        )
