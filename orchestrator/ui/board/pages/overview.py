"""The first page: what needs a person, the result of each branch, and the jobs."""

from collections.abc import Sequence
from functools import partial

from codeconvoy.orchestrator.ui.board.pages.inboxes import read_results
from codeconvoy.orchestrator.ui.board.visit import QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.lookup import continuations, job_families
from codeconvoy.orchestrator.views.needs_person.attention import find_attention
from codeconvoy.orchestrator.views.needs_person.conflicts import conflicts_without_job
from codeconvoy.orchestrator.views.needs_person.pilots_and_pulls import (
    read_waiting_pilots,
    read_waiting_pulls,
)
from codeconvoy.orchestrator.views.results.inbox import by_job, goals_now, status_now
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.job_projection.job_search import with_families
from codeconvoy.workers.job_projection.protocol import RECENT_JOBS

JOBS_PER_PAGE = 50
MAX_RESULTS = 10
MAX_GOALS = 20
RECENT_MS = 24 * 3_600_000
"""How long after its end a job's failures are shown on the overview."""
CLOCK_SECONDS = 1.0


async def show(visit: Visit) -> PageView:
    jobs = await visit.jobs()
    fleet = visit.fleet
    continued = continuations(jobs)
    since = fleet.now() - RECENT_MS
    recent = [job for job in jobs if job.spec and _may_need_person(job, since)]
    inboxes = await read_results(visit, jobs)
    of_job = by_job(inboxes)
    needs = [found for job in recent if (found := find_attention(job, of_job.get(job.job_id), continued))]
    conflicts = await visit.session.cached(
        "conflicts", visit.offsets.workspaces, partial(conflicts_without_job, fleet)
    )
    projection = visit.session.fleet.jobs()
    pilots = await visit.session.cached(
        "pilots", visit.offsets.jobs, partial(read_waiting_pilots, projection)
    )
    pulls = await visit.session.cached("pulls", visit.offsets.jobs, partial(read_waiting_pulls, projection))
    incomplete = [goal for inbox in inboxes for goal in inbox.to_apply if goal.is_incomplete]
    count = sum(map(len, needs)) + len(conflicts) + len(pilots) + len(pulls) + len(incomplete)
    if shows_all := visit.number("all"):
        paged, listed = await _page_of_all(visit)
        shown = job_families(listed)
        of_job = by_job(await read_results(visit, await with_families(visit.session.fleet.jobs(), listed)))
    else:
        families = sorted(job_families(jobs), key=lambda family: all(job.ended for job in family))
        paged = Paged.of(len(families), JOBS_PER_PAGE, visit.number("page", 1))
        shown = families[paged.first : paged.end]
    values = {
        "results": [inbox for inbox in inboxes if inbox.is_pending][:MAX_RESULTS],
        "more_results": sum(1 for inbox in inboxes if inbox.is_pending) - MAX_RESULTS,
        "max_goals": MAX_GOALS,
        "groups": {(job.membership.group.name, job.owner): job for job in jobs if job.membership.group},
        "goals_now": lambda view: goals_now(view, of_job.get(view.job.job_id)),
        "needs": sorted(needs, key=lambda attention: attention.job.ended),
        "other_conflicts": conflicts,
        "pilots": pilots,
        "pulls": pulls,
        "incomplete": incomplete,
        "count": count,
        "families": [[JobView(job) for job in family] for family in shown],
        "status_now": lambda view: status_now(view, of_job.get(view.job.job_id)),
        "query": visit.query,
        "paged": paged,
        "has_older": not shows_all and len(jobs) >= RECENT_JOBS,
    }
    seconds = QUIET_SECONDS if all(job.ended for job in jobs) else CLOCK_SECONDS
    title = f"({count}) Needs you" if count else "Overview"
    return PageView("overview.html", title, values, seconds)


def _may_need_person(job: JobState, since: int) -> bool:
    """A failure is shown only for a while, but a blocked agent still waits after a weekend."""
    if not job.ended or job.updated_at > since:
        return True
    return any(task.question for task in JobView(job).tasks)


async def _page_of_all(visit: Visit) -> tuple[Paged, Sequence[JobState]]:
    projection = visit.session.fleet.jobs()
    job_ids = list(await visit.session.cached("summaries", visit.offsets.jobs, projection.summaries))
    paged = Paged.of(len(job_ids), JOBS_PER_PAGE, visit.number("page", 1))
    return paged, await projection.load(job_ids[paged.first : paged.end])
