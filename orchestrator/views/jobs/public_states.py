"""Translates the status of a goal into the names that the manual promises to programs.

JSON and events have `ResultState`, and the Python client has `GoalState`. The views themselves use only
`GoalStatus`.
"""

from enum import StrEnum

from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView


class GoalState(StrEnum):
    """The state of a goal. The order is that of urgency: a short list shows the first ones."""

    NEEDS_YOU = "needs you"
    """It waits for a person."""
    FAILED = "failed"
    """It has failed."""
    SENT_BACK = "sent back"
    """Its agent works on it again."""
    WORKING = "working"
    """Its agent is at work."""
    LANDING = "landing"
    """Its agent has finished, and the change is being tested, reviewed, merged or checked."""
    STOPPED = "stopped"
    """It was cancelled, skipped or given up, or is kept off the result branch."""
    UNDONE = "undone"
    """It had landed, and was dropped since."""
    LANDED = "landed"
    """Its changes have landed."""
    DONE = "done"
    """It has succeeded without changing a file."""
    WAITING = "waiting"
    """Its agent has not started."""


class ResultState(StrEnum):
    """What a goal means for the user's branch. The order is that of urgency."""

    NEEDS_YOU = "needs_you"
    """It waits for an answer or a decision."""
    CONFLICTS = "conflicts"
    """Its changes conflict with the user's branch."""
    STOPPED = "stopped"
    """It has failed, was stopped, or is kept off the result branch."""
    WORKING = "working"
    """Its agent is at work or still to start, or its change is being checked."""
    INCOMPLETE = "incomplete"
    """Its agent has declared a part as missing. Its changes, if any, are in the result."""
    READY = "ready"
    """Its changes are in the result, and the user's branch lacks them."""
    APPLIED = "applied"
    """The user's branch has its changes, or its pull request was merged."""
    DONE = "done"
    """It has succeeded without changing a file."""
    DROPPED = "dropped"
    """The user has undone it, given it up, or deleted its result branch."""


_NAMES = {
    GoalStatus.NEEDS_YOU: (ResultState.NEEDS_YOU, GoalState.NEEDS_YOU),
    GoalStatus.FAILED: (ResultState.STOPPED, GoalState.FAILED),
    GoalStatus.CONFLICTS: (ResultState.CONFLICTS, GoalState.LANDED),
    GoalStatus.SENT_BACK: (ResultState.WORKING, GoalState.SENT_BACK),
    GoalStatus.WORKING: (ResultState.WORKING, GoalState.WORKING),
    GoalStatus.PAUSED: (ResultState.WORKING, GoalState.WORKING),
    GoalStatus.BEING_CHECKED: (ResultState.WORKING, GoalState.LANDING),
    GoalStatus.STOPPED: (ResultState.STOPPED, GoalState.STOPPED),
    GoalStatus.READY: (ResultState.READY, GoalState.LANDED),
    GoalStatus.APPLIED: (ResultState.APPLIED, GoalState.LANDED),
    GoalStatus.DONE: (ResultState.DONE, GoalState.DONE),
    GoalStatus.WAITING: (ResultState.WORKING, GoalState.WAITING),
    GoalStatus.DROPPED: (ResultState.DROPPED, GoalState.STOPPED),
}


def result_state_of(goal: GoalView) -> ResultState:
    return ResultState.INCOMPLETE if goal.awaits_rest else _NAMES[goal.status][0]


def goal_state_of(goal: GoalView) -> GoalState:
    has_landed = any(task.state.changed or task.undone_status for task in goal.all_authors)
    return GoalState.UNDONE if goal.status is GoalStatus.DROPPED and has_landed else _NAMES[goal.status][1]
