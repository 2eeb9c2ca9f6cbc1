"""Extends a job's deadlines by the time in which it could not run.

While a job is open, the orchestrator writes to its log at least once a beat. If it finds that it is late for
that, the fleet has not run since the last such fact: the machine slept, the fleet was stopped, or its broker
or Redis was unavailable. So a pause is found from the log alone, also by a new process without any state.

Workers report their own pauses, a minute or two at a time. A pause whose cause ends early, or whose worker
dies, thus ends by itself.

Either fact moves all deadlines. Time in which several pauses overlap counts once.
"""

import msgspec

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.features import NEVER, WorkPause
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import FleetPaused, WorkPaused
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS

BEAT_SECONDS = (2, 60)
"""The shortest and the longest interval between two heartbeats, in seconds."""
BEATS_PER_DEADLINE = 20
"""Heartbeats within the shorter of a job's and a round's time limit. They set the precision of pauses."""
LATE_SECONDS = 5
"""If the orchestrator is more than this many seconds late, the fleet counts as having been paused."""


def beat_of(job: JobState) -> int:
    assert job.spec is not None, "a job without a spec has no deadlines"
    shortest, longest = BEAT_SECONDS
    seconds = min(job.spec.deadline_seconds, job.spec.round_seconds) // BEATS_PER_DEADLINE
    return 1000 * min(max(shortest, seconds), longest)


def next_beat(job: JobState) -> int:
    """Return when a heartbeat is due, in milliseconds since the epoch."""
    if job.pauses.seen_at:
        return job.pauses.seen_at + beat_of(job)
    return NEVER


def find_pause(job: JobState, deadline: int, now: int) -> FleetPaused | None:
    """Return a `FleetPaused` fact if the orchestrator is late for a heartbeat or for `deadline`; else None.

    The fleet then has not run since the orchestrator last wrote about the job.
    """
    deadline_at = max(deadline, job.pauses.seen_at) if deadline >= 0 else NEVER
    due = min(next_beat(job), deadline_at)
    is_late = job.pauses.seen_at and now - due > 1000 * LATE_SECONDS
    if is_late:
        return FleetPaused(since=job.pauses.seen_at, until=now)
    return None


def note_running(step: Step, timestamp: int) -> None:
    if timestamp > step.job.pauses.seen_at and step.job.switches.has_pauses and not step.job.ended:
        step.change(pauses=step.job.pauses.updated(seen_at=timestamp))


def on_paused(step: Step, fact: FleetPaused | WorkPaused, timestamp: int) -> None:
    if isinstance(fact, FleetPaused):
        on_fleet_paused(step, fact)
    else:
        _on_work_paused(step, fact, timestamp)


def on_fleet_paused(step: Step, fact: FleetPaused) -> None:
    _pause_until(step, fact.until, fact.since)
    # A deadline that was computed before the pause may still be on its way to the log.
    step.change(passed=max(step.job.passed, fact.until))
    note_running(step, fact.until)


def _on_work_paused(step: Step, fact: WorkPaused, timestamp: int) -> None:
    """Move the deadlines by the time for which a worker waits.

    The worker's clock may differ from the orchestrator's, which sets the deadlines. So the pause is counted
    from the next heartbeat, the latest time that the orchestrator's clock can show now.
    """
    job = step.job
    length = 1000 * fact.seconds
    reported = WorkPause(reason=fact.reason[:MAX_REASON_CHARS], until=timestamp + length)
    step.change(pauses=job.pauses.updated(reported=reported))
    if job.pauses.seen_at:
        _pause_until(step, next_beat(job) + length)


def _pause_until(step: Step, until: int, since: int = 0) -> None:
    job = step.job
    length = until - max(since, job.pauses.seen_at, job.pauses.until)
    if length <= 0:
        return

    def moved(deadline: int) -> int:
        if deadline > 0:
            return min(deadline + length, NEVER)
        return deadline

    step.change(
        deadline=moved(job.deadline),
        closing=job.closing.updated(deadline=moved(job.closing.deadline)),
        pauses=job.pauses.updated(until=until, total_ms=job.pauses.total_ms + length),
    )
    for state in [task for task in step.tasks.values() if task.status.is_open and 0 < task.deadline < NEVER]:
        step.put_task(msgspec.structs.replace(state, deadline=moved(state.deadline)))
