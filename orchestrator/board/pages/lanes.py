"""Describes a task for the timeline: what it does now, and what it has done when."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from codeconvoy.orchestrator.board.text import first_line
from codeconvoy.orchestrator.board.visit import Visit
from codeconvoy.orchestrator.fleet.presence import running_workers
from codeconvoy.orchestrator.views.gate import queue_places
from codeconvoy.orchestrator.views.results import agents_at_work, answer_of, trouble_of
from codeconvoy.orchestrator.views.timeline import (
    NO_WORKER_YET,
    Phase,
    PhaseSpan,
    RoundMark,
    TaskHistory,
    Timeline,
    phase_of,
)
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.results import Checked, Reviewed, Tested
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.agents.coding.progress import Activity, RedisActivities


@dataclass(frozen=True, slots=True)
class TaskLane:
    """A task on the timeline."""

    state: TaskState
    status: str
    """Its phase, or how it has ended."""
    detail: str
    spans: Sequence[PhaseSpan]
    marks: Sequence[RoundMark]
    usd: float


@dataclass(frozen=True, slots=True)
class LaneSources:
    """Everything that is known about the tasks of a job, besides its state."""

    job: JobState
    timeline: Timeline
    activities: Mapping[str, Activity]
    places: Mapping[str, str]
    """The place of each task in the gate's queue."""
    coding_roles: Collection[str]
    absent_roles: Collection[str]
    """Roles that have tasks to do, and no running worker."""

    @property
    def is_complete(self) -> bool:
        """Whether the timeline has all facts of the job."""
        return self.timeline.job.facts >= self.job.facts

    @property
    def usd(self) -> float:
        """What the job's agents have reported as their cost."""
        reported = sum(history.usd for history in self.timeline.tasks.values())
        return reported + sum(activity.cost_usd for activity in self.activities.values())

    def lane(self, state: TaskState, began: int = 0) -> TaskLane:
        """Describe a task. `began` is when its agent started the present round, if that is known."""
        task_id = state.task.task_id
        history, activity = self.timeline.tasks.get(task_id, TaskHistory()), self.activities.get(task_id)
        status, detail = self._present(state) if state.status.is_open else _outcome(state)
        spans = history.spans
        if spans and (last := spans[-1]).end is None and last.phase is Phase.WORKING:
            is_queued = status == Phase.WAITING and activity is None
            present = (
                [replace(last, phase=Phase.WAITING, why=detail)] if is_queued else last.started_at(began)
            )
            spans = [*spans[:-1], *present]
        usd = history.usd + (activity.cost_usd if activity else 0)
        return TaskLane(state, status, first_line(detail), spans, history.marks, usd)

    def _present(self, state: TaskState) -> tuple[str, str]:
        task, (phase, why) = state.task, phase_of(self.job, state)
        if phase is not Phase.WORKING:
            return phase, self.places.get(task.task_id, why)
        if (activity := self.activities.get(task.task_id)) is not None:
            return (Phase.WAITING, activity.waiting) if activity.waiting else (phase, activity.step)
        if task.role in self.absent_roles:
            why = why or f"no worker of role {task.role} is running"
        if why or task.role in self.coding_roles:
            return Phase.WAITING, why or NO_WORKER_YET
        return phase, ""


def _outcome(state: TaskState) -> tuple[str, str]:
    if state.status is not TaskStatus.DONE:
        return state.status, state.reason or trouble_of(state)
    match state.result:
        case Reviewed(approved=approved, comments=comments):
            return "approved" if approved else "rejected", "".join(comments[:1])
        case Checked(passed=passed, reason=reason):
            return "passed" if passed else "not passed", "" if passed else reason
        case Tested(outcome=outcome, cause=cause):
            return "passed" if outcome == "passed" else "not passed", cause
    return ("landed", f"change {state.change}") if state.changed else ("done", answer_of(state))


async def read_sources(visit: Visit, job: JobState, gate: GateState | None) -> LaneSources:
    """Read the timeline of a job, and what its agents do now."""
    fleet = visit.fleet
    try:
        timeline = await visit.session.timelines.of(job)
    except Unavailable:  # the page reports the broker's absence, and shows what Redis has
        timeline = Timeline(job.job_id)
    dispatched = {one.task.role for one in job.tasks.values() if one.status is TaskStatus.DISPATCHED}
    return LaneSources(
        job,
        timeline,
        await RedisActivities(fleet.redis, fleet.redis_prefix).read(agents_at_work(job)),
        queue_places(gate),
        {name for name, role in fleet.roles.items() if not role.needs_path},
        dispatched - set(await running_workers(fleet, dispatched)),
    )


async def read_lane(visit: Visit, sources: LaneSources, state: TaskState) -> TaskLane:
    """Describe a task. The log has a round's start only at its end: until then, its transcript has it."""
    task, activity = state.task, sources.activities.get(state.task.task_id)
    if activity is None:
        return sources.lane(state)
    version = task.round, bool(activity.step)
    return sources.lane(
        state, await visit.session.cached(("began", task.task_id), version, partial(_began, visit, task))
    )


async def _began(visit: Visit, task: Task) -> int:
    entries, _ = await visit.fleet.prompts().transcript(task.workspace, task.task_id)
    return next((entry.at for entry in entries if entry.round == task.round), 0)
