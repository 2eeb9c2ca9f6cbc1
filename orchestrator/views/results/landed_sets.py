"""Finds the goals that have landed in the change of another goal, because they only work together."""

from collections.abc import Iterable

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState


def list_parts(jobs: Iterable[JobState], goal_id: str) -> list[TaskState]:
    """Return the tasks of other goals whose edits have landed inside a change of goal `goal_id`."""
    return [state for job in jobs for state in job.tasks.values() if state.joint.landed_in == goal_id]


def refuse_part(tasks: Iterable[TaskState], command: str) -> None:
    """Raise `BadInput` if a goal's tasks have landed in another goal's change, which can't be split."""
    for state in tasks:
        if carrier := state.joint.landed_in:
            reason = (
                f"{state.task.goal_id[:SHORT_ID]} only works with its set, which has landed as one change"
            )
            raise BadInput("goal", reason, f"For the whole set: convoy {command} {carrier[:SHORT_ID]}")
