"""Formats what a user must read of the agents' reports: why they are blocked, and their caveats."""

from collections.abc import Iterable, Iterator, Sequence

from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.ui.cli.terminal.cells import NAME_WIDTH, named_row
from codeconvoy.orchestrator.views.jobs.goals import GoalView, ResultState
from codeconvoy.orchestrator.views.titles import reply_command, short_goal
from codeconvoy.schemas.excerpts import both_ends, without_colours
from codeconvoy.schemas.reports import as_prose

GOALS_SHOWN = 10
POINTS_SHOWN = 5
"""The caveats and notes that are shown of one goal."""
POINT_CHARS = 800

_Row = tuple[str, str]


def report_rows(goals: Sequence[GoalView]) -> Iterator[_Row]:
    """Yield each goal with its state and its caveats, for a summary that has no table of goals."""
    if not any(goal.report or goal.blocker for goal in goals):
        return
    shown, hidden = _most_urgent(goals)
    for goal in shown:
        yield "goal", _flat(f"{goal.goal_id[:SHORT_ID]} “{short_goal(goal.title)}”: {goal.phrase}")
        yield from _rows_of(goal)
    if hidden:
        yield "", _count_hidden(hidden)


def report_lines(goals: Sequence[GoalView], width: int) -> list[Text]:
    """Return the caveats for the place below a table of goals."""
    shown, hidden = _most_urgent([goal for goal in goals if any(_rows_of(goal))])
    lines = []
    for goal in shown:
        lines.append(Text(_flat(goal.title), "bold"))
        lines[-1].truncate(width, overflow="ellipsis")
        lines += _wrapped(_rows_of(goal), width)
    if hidden:
        lines.append(Text(_count_hidden(hidden), "dim"))
    return lines


def _most_urgent(goals: Sequence[GoalView]) -> tuple[Sequence[GoalView], Sequence[GoalView]]:
    if len(goals) > GOALS_SHOWN:
        goals = sorted(goals, key=lambda goal: (not goal.blocker, not goal.caveats, not _points_of(goal)))
    return goals[:GOALS_SHOWN], goals[GOALS_SHOWN:]


def _count_hidden(goals: Sequence[GoalView]) -> str:
    unread = [goal for goal in goals if _points_of(goal)]
    more = f"and {counted(len(goals), 'more goal')}"
    if unread:
        return f"{more}, {len(unread)} with a report to read: convoy status --review"
    return more


def _points_of(goal: GoalView) -> list[_Row]:
    if goal.result is ResultState.DROPPED:
        return []
    points = [("blocked", goal.blocker)] if goal.blocker else []
    points += (("caveat", caveat) for caveat in goal.caveats)
    is_counted = any(task.state.task.terms.quota for task in goal.authors)  # a finder shows what is left
    if goal.report and goal.result is not ResultState.APPLIED and not is_counted:
        points += (("report", note) for note in goal.report.notes)
    return points


def _rows_of(goal: GoalView) -> Iterator[_Row]:
    points = [(f"  {label}", _flat(as_prose(text))) for label, text in _points_of(goal)]
    shown = [(label, both_ends(text, POINT_CHARS)) for label, text in points[:POINTS_SHOWN]]
    yield from shown
    if goal.report and goal.report.pictures and goal.result not in (ResultState.DROPPED, ResultState.APPLIED):
        yield "  shows", f"{counted(len(goal.report.pictures), 'picture')}: convoy board"
    questions = filter(None, (task.state.open_question for task in goal.authors if task.state.blocker))
    if shown != points or any(question.preamble for question in questions):
        yield "  more", f"convoy task show {goal.goal_id[:SHORT_ID]}"
    if points:
        yield from (("  reply", reply_command(task.state)) for task in goal.authors if task.state.blocker)


def _flat(text: str) -> str:
    return plain(" ".join(without_colours(text).split()))


def _wrapped(rows: Iterable[_Row], width: int) -> Iterator[Text]:
    console = Console(width=width)
    for name, value in rows:
        for number, line in enumerate(Text(value).wrap(console, max(1, width - NAME_WIDTH))):
            yield named_row("" if number else name, line.plain.rstrip())
