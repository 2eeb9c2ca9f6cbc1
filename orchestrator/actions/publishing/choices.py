"""Records in Kafka that the user drops a goal, restores it, or wants it first in the result.

The choice is recorded before any work to carry it out begins.
"""

from collections.abc import Iterable

from codeconvoy.orchestrator.fleet.client_records import write_workspace_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import read_goal_changes
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.parts.choices import GoalChoice
from codeconvoy.schemas.proposals import ChangesChosen
from codeconvoy.workers.runtime.projection.protocol import Change


class GoalNeeded(BadInput):
    """`convoy undo GOAL` is refused: without that goal, other work conflicts or fails the check."""

    def __init__(self, cause: str, goal_id: str) -> None:
        self.cause = cause
        self.goal_id = goal_id[:SHORT_ID]
        remedy = (
            "Drop the work that needs it first, or have its agents adapt it, which calls their model: "
            f"convoy undo {self.goal_id} --adapt"
        )
        super().__init__("goal", f"its changes stay: {cause}", remedy)


async def record_choice(fleet: Fleet, workspace: str, choice: GoalChoice, changes: Iterable[Change]) -> None:
    if numbers := tuple(change.number for change in changes):
        await write_workspace_fact(fleet, workspace, ChangesChosen(choice=choice, changes=numbers))


async def take_back_drop(fleet: Fleet, job: JobState, state: TaskState) -> bool:
    """Restore a goal that the user has dropped, so that `convoy apply` brings it again.

    Return False if the goal was not dropped, or has no changes.

    If its changes were reverted already, the result then needs an update.

    Raises:
        BadInput: the result that it was dropped from has been applied or replaced, or can't be rebuilt.
    """
    if not (await read_goal_changes(fleet, job, state)).own:  # a plain retry need not read the whole result
        return False
    inbox = await read_inbox_of(fleet, job)
    goal = inbox.find_goal(state.task.goal_id) if inbox else None
    if inbox is None or goal is None or (drop := inbox.find_drop(goal)) is None:
        return False
    if drop.obstacle:
        short = goal.goal_id[:SHORT_ID]
        raise BadInput("goal", f"{short} {drop.obstacle}", f'Ask its agent for it: convoy tell {short} "…"')
    choice = GoalChoice.RESTORE if drop.is_reverted else GoalChoice.AS_LANDED
    await record_choice(fleet, goal.workspace, choice, drop.changes)
    return True


async def put_first(fleet: Fleet, job: JobState, state: TaskState) -> None:
    """Record that the next update is to put a goal's commits before those of the result's other goals.

    Raises:
        BadInput: its branch only grows, so that an update would give the goal no commit of its own.
    """
    inbox = await read_inbox_of(fleet, job)
    goal = inbox.find_goal(state.task.goal_id) if inbox else None
    if inbox is None or goal is None or not inbox.can_reorder(goal):
        reason = "the goals of a pull request, a named branch or a named workspace keep their order"
        raise BadInput("goal", reason, "Apply or drop the goals before it first")
    await record_choice(fleet, goal.workspace, GoalChoice.FIRST, inbox.list_changes(goal))
