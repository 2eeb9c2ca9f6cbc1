"""The page of a job: its timeline, costs and changes, and the files that several agents touch."""

from collections.abc import Callable, Mapping, Sequence

from codeconvoy.orchestrator.ui.board.axis import TimeAxis
from codeconvoy.orchestrator.ui.board.curve import curve_of
from codeconvoy.orchestrator.ui.board.pages.inboxes import is_quiet, read_result_of
from codeconvoy.orchestrator.ui.board.pages.job_lanes import TimelineLane, lanes_of, read_lanes, read_view
from codeconvoy.orchestrator.ui.board.pages.result_diff import read_pilot_diff
from codeconvoy.orchestrator.ui.board.review.shown import read_pilot_review
from codeconvoy.orchestrator.ui.board.visit import LIVE_SECONDS, QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.lookup import continuations, related_jobs
from codeconvoy.orchestrator.views.needs_person.attention import find_attention
from codeconvoy.orchestrator.views.results.inbox import goals_now, status_now
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.tasks.timeline import MarkKind
from codeconvoy.orchestrator.views.titles import job_title
from codeconvoy.schemas.budget import used_share
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.runtime.projection.protocol import Change

LANES_PER_PAGE = 100
CHANGES_PER_PAGE = 25
MAX_SHARED_FILES = 25
MAX_PROBLEMS = 50
FILTERS: Mapping[str, Callable[[TimelineLane], bool]] = {
    "all": lambda lane: True,
    "open": lambda lane: lane.is_open,
    "failed": lambda lane: lane.status == TaskStatus.FAILED,
}


async def show(visit: Visit) -> PageView:
    job = await visit.job()
    fleet = visit.fleet
    assert job.spec is not None, "checked by the visit"
    if (chosen := visit.given.get("tasks", "all")) not in FILTERS:
        raise BadInput("tasks", f"it can't be {chosen!r}", f"Give one of: {', '.join(FILTERS)}")
    view = await read_view(visit, job)
    changes = await _read_changes(visit, job)
    gate = view.observed.gate
    jobs = await visit.jobs()
    if all(other.job_id != job.job_id for other in jobs):
        jobs = await visit.family(job)
    inbox = await read_result_of(visit, job)
    folded = lanes_of(view, LANES_PER_PAGE, inbox)
    listed = list(filter(FILTERS[chosen], folded))
    paged = Paged.of(len(listed), LANES_PER_PAGE, visit.number("page", 1))
    change_page = Paged.of(len(changes), CHANGES_PER_PAGE, visit.number("changes", 1))
    green = _last_green(job, gate)
    landed_at = _landing_times(view, changes)
    lanes = await read_lanes(visit, view, listed[paged.first : paged.end])
    axis_end = job.updated_at if job.ended else max(job.updated_at, fleet.now())
    axis = TimeAxis(job.submitted_at, axis_end)
    needs = find_attention(job, inbox, continuations(jobs))
    campaign = view.campaign
    pilot = await read_pilot_diff(visit, job) if needs.has_pilot else None
    values = {
        "job": job,
        "needs": needs,
        "view": view,
        "status": status_now(view, inbox),
        "goals": goals_now(view, inbox),
        "used": used_share(job.ledger.spent, job.spec.budget),
        "gate": gate,
        "axis": axis,
        "lanes": lanes,
        "dependencies": _dependencies([lane.task for lane in lanes]),
        "usd": sum(lane.usd for lane in folded),
        "smallest": min((lane.usd for lane in lanes if lane.usd), default=1.0),
        "query": visit.query,
        "family": [(member, status_now(JobView(member), inbox)) for member in related_jobs(job, jobs)],
        "pilot": pilot,
        "review": await read_pilot_review(visit, job, pilot.section) if pilot else None,
        "campaign": campaign,
        "curve": curve_of(campaign, axis, has_ended=job.ended) if campaign else None,
        "max_problems": MAX_PROBLEMS,
        "is_complete": view.has_whole_history,
        "paged": paged,
        "chosen": chosen,
        "counts": {name: sum(map(test, folded)) for name, test in FILTERS.items()},
        "changes": changes[::-1][change_page.first : change_page.end],
        "change_page": change_page,
        "landed": list(landed_at),
        # Changes that are too close to be distinguished share a dot.
        "dots": {round(2 * axis.x(at)): (number, at) for number, at in landed_at.items()}.values(),
        "green": green,
        "green_state": "warm" if gate is not None and gate.is_warm_at(green) else "green",
        "green_at": max((at for number, at in landed_at.items() if number <= green), default=None),
        "shared": _shared_files(view, changes),
        "max_shared": MAX_SHARED_FILES,
    }
    refresh_seconds = QUIET_SECONDS if await is_quiet(visit) and view.has_whole_history else LIVE_SECONDS
    return PageView("job.html", job_title(job), values, refresh_seconds)


async def _read_changes(visit: Visit, job: JobState) -> Sequence[Change]:
    """Return the workspace's changes while the job ran, and the job's drafts that were rescued later."""
    if job.spec is None or job.imported is None:
        return ()
    changes = await visit.fleet.workspaces().changes(job.spec.workspace, job.since)
    if not job.ended:
        return changes
    rescued = {state.task.rescue_id for state in job.tasks.values() if state.status is not TaskStatus.DONE}
    return [change for change in changes if change.number <= job.change or change.task_id in rescued]


def _dependencies(lanes: Sequence[TaskView]) -> list[tuple[int | None, int, int]]:
    """Return when each need has ended, its row, and the row of the task that needs it."""
    rows = {lane.state.task.task_id: row for row, lane in enumerate(lanes) if lane.spans}
    return [
        (lanes[rows[need]].spans[-1].end, rows[need], row)
        for row, lane in enumerate(lanes)
        for need in lane.state.needs
        if need in rows
    ]


def _last_green(job: JobState, gate: GateState | None) -> int:
    """Return the last change that has passed the check; -1 if none has."""
    if gate is not None:
        if gate.green is None:
            return -1
        if gate.is_green_at(gate.green):
            return gate.green
        return gate.green - 1
    results = (state.result for state in job.tasks.values())
    return max(
        (result.snapshot for result in results if isinstance(result, Checked) and result.passed), default=-1
    )


def _landing_times(view: JobView, changes: Sequence[Change]) -> Mapping[int, int]:
    """Return when each change has landed. Of other jobs' changes, only the time of the proposal is known."""
    marks = (mark for task in view.tasks for mark in task.marks)
    own = {mark.change: mark.at for mark in marks if mark.kind is MarkKind.LANDED}
    return {change.number: own.get(change.number, change.timestamp) for change in changes}


def _shared_files(view: JobView, changes: Sequence[Change]) -> list[tuple[str, bool, list[TaskState]]]:
    """Return the files that several tasks have changed or are editing: path, whether it has landed, tasks."""
    landed = {file.path for change in changes for file in change.files if file.after is not None}
    tasks: dict[str, list[TaskState]] = {}
    for task_id, state in view.job.tasks.items():
        if kind_of(state.task.work).takes_messages:
            activity = view.observed.activities.get(task_id)
            named = (state.task.path,) if state.task.path and state.status.is_open else ()
            for path in {*state.changed, *named, *(activity.files if activity else ())}:
                tasks.setdefault(path, []).append(state)
    shared = [(path, path in landed, states) for path, states in tasks.items() if len(states) > 1]
    return sorted(shared, key=lambda row: (not row[1], -len(row[2]), row[0]))
