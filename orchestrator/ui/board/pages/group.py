"""The table of a group's targets."""

import os

from codeconvoy.orchestrator.ui.board.visit import PageView, Visit
from codeconvoy.orchestrator.views.group import view_group, with_delays
from codeconvoy.orchestrator.views.pull_states import FRESH_SECONDS, PullStates
from codeconvoy.schemas.errors import BadInput

FORGE_SECONDS = 1.0
"""The longest that the page waits for the forge. Later answers appear with its next refresh."""


async def show(visit: Visit) -> PageView:
    job = await visit.job()
    spec = job.membership.group
    group = await visit.fleet.jobs().group(job.owner, spec.name) if spec else None
    if group is None:
        raise BadInput("job", "it is in no group", "`convoy run --each` starts one")
    key = (group.owner, group.spec.name)
    pulls = await visit.session.cached(("pulls", key), None, _new_states)
    version = (len(group.pulls), visit.fleet.now() // (1000 * FRESH_SECONDS))
    await visit.session.cached_slowly(
        ("forge", key), version, lambda _: pulls.refresh(group.pulls), FORGE_SECONDS
    )
    view = await with_delays(visit.fleet, view_group(group, pulls))
    return PageView("group.html", f"Group {group.spec.name}", {"view": view})


async def _new_states() -> PullStates:
    return PullStates(os.environ)
