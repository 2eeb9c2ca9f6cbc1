"""The first page: what needs a person, and all jobs."""

from functools import partial

from codeconvoy.orchestrator.ui.board.visit import QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.attention import MAX_FAILED, read_attention
from codeconvoy.orchestrator.views.conflicts import conflicts_without_job
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.lookup import continuations

JOBS_PER_PAGE = 50
RECENT_MS = 24 * 3_600_000
"""The failures of a job that ended earlier are shown only on its own page."""
CLOCK_SECONDS = 1.0


async def show(visit: Visit) -> PageView:
    """Read the first page."""
    jobs, fleet = await visit.jobs(), visit.fleet
    continued, since = continuations(jobs), fleet.now() - RECENT_MS
    recent = [job for job in jobs if job.spec and (not job.ended or job.updated_at > since)]
    needs = [found for job in recent if (found := await read_attention(fleet, job, continued))]
    conflicts = await visit.session.cached(
        "conflicts", visit.offsets.workspaces, partial(conflicts_without_job, fleet)
    )
    count = sum(map(len, needs)) + len(conflicts)
    paged = Paged.of(len(jobs), JOBS_PER_PAGE, visit.number("page", 1))
    values = {
        "needs": sorted(needs, key=lambda one: one.job.ended),
        "other_conflicts": conflicts,
        "count": count,
        "max_failed": MAX_FAILED,
        "jobs": [JobView(job) for job in sorted(jobs, key=lambda job: job.ended)[paged.first : paged.end]],
        "paged": paged,
    }
    seconds = QUIET_SECONDS if all(job.ended for job in jobs) else CLOCK_SECONDS
    return PageView("overview.html", f"({count}) Needs you" if count else "Jobs", values, seconds)
