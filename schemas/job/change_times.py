"""Times the way of a task's change through the gate, for the metrics. No rule of the fold reads these times.

Suppose that an agent ends at 10:00, a reviewer approves at 10:02, and the change is queued. At 10:05 it
conflicts with the head, is merged, and is queued again. It lands at 10:09. Its age in the queue counts from
10:02 throughout, and its wait is nine minutes. Both begin again only if the change returns to its author.
"""

from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import ChangeTimes
from codeconvoy.schemas.job.work_kinds import kind_of


def times_after(state: TaskState, status: TaskStatus, now: int) -> ChangeTimes:
    """Return the times of a task that moves to `status`. `now` is the timestamp of the fact."""
    times = state.times
    if not state.task.terms.is_gated:
        return times
    proposed_at = times.proposed_at or now
    match status:
        case TaskStatus.QUEUED:
            return times.updated(proposed_at=proposed_at, queued_at=times.queued_at or now)
        case TaskStatus.MERGING:
            return times.updated(proposed_at=proposed_at)
        case TaskStatus.HELD:
            return times.updated(proposed_at=proposed_at, queued_at=0)
        case TaskStatus.VOIDED:  # the change may have landed just before its void
            return times.updated(queued_at=0)
        case TaskStatus.DONE if times.proposed_at and kind_of(state.task.work).is_authored:
            # The two timestamps come from different machines.
            return ChangeTimes(waits_ms=(*times.waits_ms, max(0, now - proposed_at)))
        case _:
            return ChangeTimes(waits_ms=times.waits_ms)
