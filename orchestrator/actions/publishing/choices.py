"""Records on the log which changes the user drops, restores or wants first, before any work."""

from collections.abc import Iterable

from codeconvoy.orchestrator.actions.continuing.update import is_replaceable
from codeconvoy.orchestrator.fleet.client_records import write_workspace_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import read_goal_changes
from codeconvoy.schemas.choices import GoalChoice
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.proposals import ChangesChosen
from codeconvoy.workers.runtime.projection.protocol import Change


class GoalNeeded(BadInput):
    """Other work conflicts or fails the check without a pending goal."""

    def __init__(self, cause: str, goal_id: str) -> None:
        self.cause = cause
        self.goal_id = goal_id[:SHORT_ID]
        remedy = (
            "Undo the work that needs it first, or have its agents adapt it, which calls their model: "
            f"convoy undo {self.goal_id} --adapt"
        )
        super().__init__("TASK", f"its changes stay: {cause}", remedy)


async def record_choice(fleet: Fleet, workspace: str, choice: GoalChoice, changes: Iterable[Change]) -> None:
    if numbers := tuple(change.number for change in changes):
        await write_workspace_fact(fleet, workspace, ChangesChosen(choice=choice, changes=numbers))


async def take_back_drop(fleet: Fleet, job: JobState, state: TaskState) -> bool:
    """Make a dropped goal pending again. Return False if it was not dropped, or has no changes.

    If its changes were reverted already, the result then needs an update.

    Raises:
        BadInput: the result that it was dropped from has been applied or replaced, or can't be rebuilt.
    """
    changes = await read_goal_changes(fleet, job, state)
    inbox = await read_inbox_of(fleet, changes.latest) if changes.own else None
    if inbox is None or changes.workspace is None:
        return False
    name = changes.workspace.name
    ledger = inbox.workspaces.get(name)
    if ledger is None or any(map(ledger.kept_paths, changes.own)):
        return False
    if not (dropped := ledger.last_dropped(changes.own)):
        return False
    short = state.task.goal_id[:SHORT_ID]
    remedy = f'Ask its agent for it: convoy tell {short} "…"'
    if not inbox.is_carried_from(name) or any(map(ledger.is_applied, dropped)):
        raise BadInput(
            "TASK", f"{short} was dropped from a result that was applied or replaced since", remedy
        )
    is_reverted = not any(change in ledger.unsettled for change in dropped)
    may_move = is_replaceable(changes.latest, changes.attempts) and not ledger.view.has_pull_request
    if is_reverted and not (may_move or ledger.pending):  # a reset that changes no file does not land
        raise BadInput("TASK", f"{short} was the last goal of {ledger.view.base.branch}", remedy)
    await record_choice(fleet, name, GoalChoice.RESTORE if is_reverted else GoalChoice.AS_LANDED, dropped)
    return True


async def put_first(fleet: Fleet, job: JobState, state: TaskState) -> None:
    """Let the next update carry a goal before the others.

    Raises:
        BadInput: its branch only grows, so that an update would give the goal no commit of its own.
    """
    changes = await read_goal_changes(fleet, job, state)
    view = changes.workspace
    if view is None or view.has_pull_request or not is_replaceable(changes.latest, changes.attempts):
        reason = "the goals of a pull request, a named branch or a named workspace keep their order"
        raise BadInput("TASK", reason, "Apply or drop the goals before it first")
    await record_choice(fleet, view.name, GoalChoice.FIRST, changes.own)
