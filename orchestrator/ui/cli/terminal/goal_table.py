"""Lays goals out as a table: in the live view, in the summary and in `convoy status`."""

from collections.abc import Callable, Sequence
from statistics import median_low

from rich.cells import cell_len
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, fitted_distinctly, one_line
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView, count_labels
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.parts.reports import INCOMPLETE

MARKS: dict[str, tuple[str, str]] = {
    GoalStatus.NEEDS_YOU: ("?", "bold yellow"),
    GoalStatus.FAILED: ("✗", "red"),
    GoalStatus.CONFLICTS: ("✗", "red"),
    GoalStatus.SENT_BACK: ("◐", "yellow"),
    GoalStatus.WORKING: ("●", "cyan"),
    GoalStatus.PAUSED: ("●", "cyan"),
    GoalStatus.BEING_CHECKED: ("◆", "blue"),
    GoalStatus.STOPPED: ("■", "dim"),
    INCOMPLETE: ("!", "yellow"),
    GoalStatus.READY: ("✓", "green"),
    GoalStatus.APPLIED: ("✓", "dim"),
    GoalStatus.DONE: ("✓", "green"),
    GoalStatus.WAITING: ("○", "dim"),
    GoalStatus.DROPPED: ("↶", "dim"),
}
"""The sign and the style of each `GoalView.label`. The signs need no colours."""
ID_CHARS = SHORT_ID
_WIDTH_FOR_IDS = 30
_WIDTH_FOR_ROLES = 100
_MAX_ROLE_WIDTH = 24
_MAX_PADDED_PHRASE = 100
_MAX_TITLE_WIDTH = 80
"""One long title would move the other columns far from all short ones."""
_SELECTION_LINES = 10
_GAP = "  "


def live_table(goals: Sequence[GoalView], width: int, height: int, chosen: str = "") -> list[Text]:
    """Return a line for each goal. The columns don't move when a status changes."""
    shown, rest = _choose_goals(goals, height, chosen)
    return [*_table(shown, lambda goal: goal.phrase, width, chosen, is_live=True), *rest]


def _choose_goals(
    goals: Sequence[GoalView], height: int, chosen: str = ""
) -> tuple[Sequence[GoalView], list[Text]]:
    """Return the most urgent goals that fit, and a line that counts the rest. `chosen` is never left out."""
    if len(goals) <= height:
        return goals, []
    room = max(0, height - 1)
    # Many failures must not hide all agents that are still spending money.
    failed = [index for index, goal in enumerate(goals) if goal.status is GoalStatus.FAILED]
    surplus = set(failed[max(1, room // 3) :])

    def rank(index: int) -> tuple[bool, tuple[int, bool]]:
        goal = goals[index].with_status(GoalStatus.STOPPED) if index in surplus else goals[index]
        return not chosen or goal.goal_id != chosen, goal.urgency

    ranked = sorted(range(len(goals)), key=rank)
    hidden = [goals[index] for index in ranked[room:]]
    counts = ", ".join(f"{count} {label}" for label, count in count_labels(hidden).items())
    rest = Text(f"  … {counted(len(hidden), 'other')}: {counts}", "dim")
    return [goals[index] for index in sorted(ranked[:room])], [rest]


def summary_table(summary: Summary, width: int, height: int, *, is_worded: bool = False) -> list[Text]:
    """Return a summary's table of goals, a line each; only the most urgent if they exceed `height`.

    A ready goal has a check mark. With `is_worded` it also has the word "ready", for programs that search the
    output.
    """

    def describe(goal: GoalView) -> str:
        return "; ".join(filter(None, (goal.phrase if is_worded else goal.short_phrase, goal.turns)))

    if len(summary.goals) <= height:
        return _table(summary.goals, describe, width)
    shown, rest = _choose_goals(summary.by_urgency, min(height, _SELECTION_LINES))
    return [*_table(shown, describe, width), *rest]


def _name_worker(goal: GoalView) -> str:
    return f"{goal.who.model or goal.who.agent} {goal.who.effort}"


def _table(
    goals: Sequence[GoalView],
    describe: Callable[[GoalView], str],
    width: int,
    chosen: str = "",
    *,
    is_live: bool = False,
) -> list[Text]:
    if not goals:
        return []
    titles = [one_line(goal.title) for goal in goals]
    roles = [one_line(_name_worker(goal) if is_live else goal.role) for goal in goals]
    phrases = [one_line(describe(goal)) for goal in goals]
    costs = [dollars(goal.usd) if goal.usd else "" for goal in goals]
    has_roles = width >= _WIDTH_FOR_ROLES and len(set(roles)) > 1
    role_width = min(_MAX_ROLE_WIDTH, max(map(cell_len, roles))) if has_roles else 0
    cost_width = max(map(len, costs))
    id_width = ID_CHARS if width >= _WIDTH_FOR_IDS else 0
    others = (role_width, cost_width, id_width)
    room = width - len("  ● ") - len(_GAP) - sum(len(_GAP) + column for column in others if column)
    least_title = room * 9 // 20 if is_live else room * 2 // 5
    usual_phrase = room if is_live else median_low(map(cell_len, phrases))
    title_width = min(max(map(cell_len, titles)), max(least_title, room - usual_phrase), _MAX_TITLE_WIDTH)
    # In a file, a very long phrase widens only its own row.
    padded = (size for size in map(cell_len, phrases) if size <= _MAX_PADDED_PHRASE)
    both_width = room if is_live else min(room, title_width + max(padded, default=0))
    lines = []
    for goal, title, role, phrase, cost in zip(
        goals, fitted_distinctly(titles, title_width), roles, phrases, costs, strict=True
    ):
        mark, style = MARKS[goal.label]
        # An unusually long phrase shortens only the title of its own goal.
        own_width = min(title_width, max(least_title, room - cell_len(phrase)))
        phrase_width = min(room - own_width, max(both_width - own_width, cell_len(phrase)))
        cells = (
            (title, own_width, ""),
            (role, role_width, "dim"),
            (phrase, phrase_width, style),
            (cost.rjust(cost_width), cost_width, ""),
            (goal.goal_id[:ID_CHARS], id_width, "dim"),
        )
        row = Text(_GAP).join(Text(fitted(text, size), style) for text, size, style in cells if size > 0)
        pointer = "› " if chosen and goal.goal_id == chosen else "  "
        lines.append(Text.assemble((pointer, "bold"), (mark, style), " ", row))
        lines[-1].rstrip()
    return lines
