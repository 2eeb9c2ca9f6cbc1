"""The waits of a job, and the facts that end them.

Every wait begins without a deadline. The orchestrator asks for the facts that are due, and writes them: they
count once the job's fold has read them. So a deadline is a time of one clock, and a fact that is lost is
written again.
"""

from collections.abc import Iterator
from itertools import islice

from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus, is_current
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job.state_parts.features import NEVER
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.timing.pauses import find_pause, next_beat, on_fleet_paused
from codeconvoy.schemas.job_facts import (
    DeadlinePassed,
    DispatchedRound,
    FactPayload,
    Heartbeat,
    JobStatus,
    TaskDispatched,
)
from codeconvoy.schemas.job_spec import JobSpec

GRACE_SECONDS = 30
"""The seconds by which a round may exceed its deadline, and after which a void or a close is repeated."""
MAX_DOUBLINGS = 10
"""The number of times that the wait for a merge or for the gate doubles."""
ROUNDS_AT_ONCE = 500
"""The number of rounds whose deadline one fact can set."""


def next_wait(job: JobState) -> int | None:
    """Return when facts are due next, in milliseconds since the epoch.

    If a wait has no deadline yet, the number is negative, and differs for each such wait.
    """
    if job.ended or job.spec is None:
        return None
    first = job.deadlines.first[0] if job.deadlines.first is not None else NEVER
    earliest = min(first, job.own_deadline)
    if earliest != NEVER:
        return earliest
    return None


def next_look(job: JobState) -> int | None:
    """Return when the orchestrator has to check a job's timers next: at a deadline, or for a heartbeat.

    It calls `timed_facts` at that time. None: the job has no timer.
    """
    wait = next_wait(job)
    if wait is None:
        return None
    return min(wait, next_beat(job))


def timed_facts(job: JobState, now: int) -> list[FactPayload]:
    """Return the facts that the orchestrator has to write now for a job's timers.

    These are a `FleetPaused` if the fleet has not run for a while, and then the facts of `due_facts`. If
    there are none, the result is a heartbeat.
    """
    if (wait := next_wait(job)) is None:
        return []
    if (pause := find_pause(job, wait, now)) is not None:
        on_fleet_paused(step := Step(job), pause)
        return [pause, *due_facts(step.finish()[0], now)]
    return [*due_facts(job, now)] or [Heartbeat(at=now)]


def due_facts(job: JobState, now: int) -> Iterator[TaskDispatched | DeadlinePassed]:
    """Yield the facts that set missing deadlines, and those that end waits whose deadline has passed."""
    spec = job.spec
    if job.ended or spec is None:
        return
    begin = max(now, job.passed)
    if job.own_deadline <= now:
        is_running = job.status is JobStatus.RUNNING
        own = spec.human.deadline_seconds if job.campaign.pilot is Pilot.WAITING else spec.deadline_seconds
        round_ = 0 if is_running else job.closing.attempts
        seconds = own if is_running else GRACE_SECONDS
        if job.own_deadline < 0:
            yield TaskDispatched(task_id="", round=round_, deadline=begin + 1000 * seconds)
        else:
            yield DeadlinePassed(round=round_)
    begun: dict[int, list[DispatchedRound]] = {}
    for deadline, task_id in dict.fromkeys(job.deadlines.until(now)):
        state = job.tasks[task_id]
        round_ = state.task.round
        if is_current(state, deadline) and deadline < 0:
            seconds = _timeout_of(spec, state)
            begun.setdefault(seconds, []).append(DispatchedRound(task_id=task_id, round=round_))
        elif is_current(state, deadline):
            yield DeadlinePassed(task_id=task_id, round=round_)
    for seconds, rounds in begun.items():
        left = iter(rounds)
        while some := tuple(islice(left, ROUNDS_AT_ONCE)):
            deadline = begin + 1000 * seconds
            yield TaskDispatched(
                task_id=some[0].task_id, round=some[0].round, deadline=deadline, also=some[1:]
            )


def _timeout_of(spec: JobSpec, state: TaskState) -> int:
    """Return the seconds that a task may stay in its status. Reminders come at growing intervals."""
    match state.status:
        case TaskStatus.DISPATCHED:
            return spec.round_seconds + GRACE_SECONDS
        case TaskStatus.MERGING | TaskStatus.QUEUED:
            return (spec.round_seconds + GRACE_SECONDS) << min(state.wait.reminders, MAX_DOUBLINGS)
        case TaskStatus.HUMAN | TaskStatus.ASKING:
            return spec.human.deadline_seconds
        case _:
            return GRACE_SECONDS
