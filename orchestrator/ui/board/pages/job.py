"""The page of a job: its result, timeline and changes, and the files that several agents touch."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.ui.board.pages.lanes import Lane, lanes_of, read_lanes, read_view
from codeconvoy.orchestrator.ui.board.pages.result import read_result
from codeconvoy.orchestrator.ui.board.visit import LIVE_SECONDS, QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.attention import MAX_FAILED, read_attention
from codeconvoy.orchestrator.views.drafts import rescue_id
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.lookup import continuations, related_jobs
from codeconvoy.orchestrator.views.task_view import TaskView
from codeconvoy.orchestrator.views.timeline import MarkKind
from codeconvoy.orchestrator.views.titles import job_title
from codeconvoy.schemas.budget import used_share
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.runtime.projection.protocol import Change

LANES_PER_PAGE, CHANGES_PER_PAGE, MAX_SHARED_FILES = 100, 25, 25
FILTERS: Mapping[str, Callable[[Lane], bool]] = {
    "all": lambda lane: True,
    "open": lambda lane: lane.is_open,
    "failed": lambda lane: lane.status == TaskStatus.FAILED,
}
_TICK_SECONDS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200, 21_600, 43_200, 86_400)
_MAX_TICKS = 5


@dataclass(frozen=True, slots=True)
class TimeAxis:
    """Maps times, in milliseconds since the epoch, to percent of the timeline's width."""

    start: int
    end: int

    def x(self, at: int | None) -> float:
        """Return the position of a time. None is the end."""
        share = 1 if at is None else (at - self.start) / max(1, self.end - self.start)
        return round(100 * min(1, max(0, share)), 2)

    def ticks(self) -> list[tuple[float, str]]:
        """Return the positions and labels of a few round times."""
        seconds = (self.end - self.start) / 1000
        step = next((one for one in _TICK_SECONDS if seconds <= one * _MAX_TICKS), int(seconds / _MAX_TICKS))
        size, unit = (1, "s") if step < 60 else (60, "min") if step < 3_600 else (3_600, "h")
        times = range(0, int(0.93 * seconds) + 1, step)  # the last label needs room
        return [(self.x(self.start + 1000 * at), f"{at // size} {unit}") for at in times]


async def show(visit: Visit) -> PageView:
    """Read the page of a job."""
    job, fleet = await visit.job(), visit.fleet
    assert job.spec is not None, "checked by the visit"
    if (chosen := visit.given.get("tasks", "all")) not in FILTERS:
        raise BadInput("tasks", f"it can't be {chosen!r}", f"Give one of: {', '.join(FILTERS)}")
    view, changes = await read_view(visit, job), await _read_changes(visit, job)
    gate = view.observed.gate
    jobs = await visit.jobs()
    continued = continuations(jobs) if job.ended else {}
    folded = lanes_of(view, LANES_PER_PAGE)
    listed = list(filter(FILTERS[chosen], folded))
    paged = Paged.of(len(listed), LANES_PER_PAGE, visit.number("page", 1))
    change_page = Paged.of(len(changes), CHANGES_PER_PAGE, visit.number("changes", 1))
    green, landed_at = _last_green(job, gate), _landing_times(view, changes)
    lanes = await read_lanes(visit, view, listed[paged.first : paged.end])
    axis = TimeAxis(job.submitted_at, job.updated_at if job.ended else max(job.updated_at, fleet.now()))
    values = {
        "job": job,
        "needs": await read_attention(fleet, job, continued),
        "max_failed": MAX_FAILED,
        "continued_by": continued.get(job.job_id),
        "view": view,
        "used": used_share(job.ledger.spent, job.spec.budget),
        "gate": gate,
        "axis": axis,
        "lanes": lanes,
        "dependencies": _dependencies([lane.task for lane in lanes]),
        "usd": sum(lane.usd for lane in folded),
        "smallest": min((lane.usd for lane in lanes if lane.usd), default=1.0),
        "query": visit.query,
        "family": related_jobs(job, jobs),
        "result": await read_result(visit, job),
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
        "green_at": max((at for number, at in landed_at.items() if number <= green), default=None),
        "shared": _shared_files(view, changes),
        "max_shared": MAX_SHARED_FILES,
    }
    is_quiet = job.ended and view.has_whole_history
    return PageView("job.html", job_title(job), values, QUIET_SECONDS if is_quiet else LIVE_SECONDS)


async def _read_changes(visit: Visit, job: JobState) -> Sequence[Change]:
    """Return the workspace's changes while the job ran, and the job's drafts that were rescued later."""
    if job.spec is None or job.imported is None:
        return ()
    changes = await visit.fleet.workspaces().changes(job.spec.workspace, job.since)
    if not job.ended:
        return changes
    rescued = {rescue_id(state.task) for state in job.tasks.values() if state.status is not TaskStatus.DONE}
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
        return -1 if gate.green is None else gate.green - (not gate.is_green_at(gate.green))
    results = (state.result for state in job.tasks.values())
    return max((one.snapshot for one in results if isinstance(one, Checked) and one.passed), default=-1)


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
    return sorted(shared, key=lambda one: (not one[1], -len(one[2]), one[0]))
