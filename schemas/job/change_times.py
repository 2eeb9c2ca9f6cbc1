"""Times the way of a task's change through the gate, for the metrics. No rule of the fold reads these times.

Suppose that an agent ends at 10:00, and its worker waits for the trial run until 10:02. The change is queued,
conflicts with the head at 10:05, is merged, and is queued again. It lands at 10:09. Both its age in the queue
and its whole wait count from 10:00. If reviewers had held it until 10:04, its age would count from then.
"""

import msgspec

from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import ChangeTimes
from codeconvoy.schemas.job.work_kinds import kind_of


def with_agent_end(state: TaskState, agent_ended_at: int) -> TaskState:
    """Return the task with the time at which its change began to wait: the end of its agent's last turn.

    A time that is set already stays, and a task without a gate gets none.
    """
    if state.times.began_at or not state.task.terms.is_gated:
        return state
    return msgspec.structs.replace(state, times=state.times.updated(began_at=agent_ended_at))


def times_after(state: TaskState, status: TaskStatus, now: int) -> ChangeTimes:
    """Return the times of a task that moves to `status`. `now` is the timestamp of the fact."""
    times = state.times
    if not state.task.terms.is_gated:
        return times
    began_at = times.began_at or now  # only coding agents report their end; others propose at once
    match status:
        case TaskStatus.QUEUED:
            queued_since = times.queued_since or (now if times.was_held else began_at)
            return times.updated(began_at=began_at, queued_since=queued_since)
        case TaskStatus.MERGING:
            return times.updated(began_at=began_at)
        case TaskStatus.HELD:
            return times.updated(began_at=began_at, queued_since=0, was_held=True)
        case TaskStatus.VOIDED:  # the change may have landed just before its void
            return times.updated(queued_since=0)
        case TaskStatus.DONE if times.began_at and kind_of(state.task.work).is_authored:
            # The two timestamps come from different machines.
            return ChangeTimes(waits_ms=(*times.waits_ms, max(0, now - began_at)))
        case _:
            return ChangeTimes(waits_ms=times.waits_ms)
