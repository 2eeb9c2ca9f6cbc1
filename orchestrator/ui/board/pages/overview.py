"""The first page: what needs a person, the result of each branch, and all jobs."""

from collections.abc import Mapping, Sequence
from functools import partial

from codeconvoy.orchestrator.ui.board.pages.inboxes import read_results
from codeconvoy.orchestrator.ui.board.visit import QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.attention import MAX_FAILED, read_attention
from codeconvoy.orchestrator.views.conflicts import conflicts_without_job
from codeconvoy.orchestrator.views.inbox import by_job, goals_now
from codeconvoy.orchestrator.views.job_view import JobView, read_job_views
from codeconvoy.orchestrator.views.lookup import continuations, job_families
from codeconvoy.schemas.job.state import JobState

JOBS_PER_PAGE = 50
MAX_RESULTS = 10
MAX_GOALS = 20
RECENT_MS = 24 * 3_600_000
"""The failures of a job that ended earlier are shown only on its own page."""
CLOCK_SECONDS = 1.0


async def show(visit: Visit) -> PageView:
    jobs, fleet = await visit.jobs(), visit.fleet
    continued, since = continuations(jobs), fleet.now() - RECENT_MS
    recent = [job for job in jobs if job.spec and (not job.ended or job.updated_at > since)]
    needs = [attention for job in recent if (attention := await read_attention(fleet, job, continued))]
    conflicts = await visit.session.cached(
        "conflicts", visit.offsets.workspaces, partial(conflicts_without_job, fleet)
    )
    count = sum(map(len, needs)) + len(conflicts)
    families = sorted(job_families(jobs), key=lambda family: all(job.ended for job in family))
    paged = Paged.of(len(families), JOBS_PER_PAGE, visit.number("page", 1))
    shown = families[paged.first : paged.end]
    read_undone = partial(_read_undone, visit, [job for family in shown for job in family])
    inboxes = await read_results(visit)
    of_job = by_job(inboxes)
    values = {
        "results": [inbox for inbox in inboxes if inbox.is_pending][:MAX_RESULTS],
        "more_results": sum(inbox.is_pending for inbox in inboxes) - MAX_RESULTS,
        "max_goals": MAX_GOALS,
        "goals_now": lambda view: goals_now(view, of_job.get(view.job.job_id)),
        "needs": sorted(needs, key=lambda attention: attention.job.ended),
        "other_conflicts": conflicts,
        "count": count,
        "max_failed": MAX_FAILED,
        "families": [[JobView(job) for job in family] for family in shown],
        "undone": await visit.session.cached(("undone", paged.number), visit.offsets, read_undone),
        "query": visit.query,
        "paged": paged,
    }
    seconds = QUIET_SECONDS if all(job.ended for job in jobs) else CLOCK_SECONDS
    return PageView("overview.html", f"({count}) Needs you" if count else "Jobs", values, seconds)


async def _read_undone(visit: Visit, jobs: Sequence[JobState]) -> Mapping[str, str]:
    """Return the status of each of these jobs that was undone, by its id."""
    return {view.job.job_id: view.status for view in await read_job_views(visit.fleet, jobs) if view.undone}
