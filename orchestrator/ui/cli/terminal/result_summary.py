"""Formats a `Summary` for a terminal or a pipe: the verdict, the goals, and what to read first."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain

from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.ui.cli.terminal.cells import NAME_WIDTH, count_rows, named_row
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import ID_CHARS, summary_table
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.results.read_first import Point, count_points
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.schemas.parts.reports import MAX_CAVEAT_CHARS, as_prose
from codeconvoy.schemas.text.excerpts import both_ends, without_colours

REVIEW_COMMAND = "convoy status --review"
MOST_NOTE_LINES = 6
_LEAST_NOTE_LINES = 2
_GOALS_THAT_FIT = 10
_LEAST_GOAL_LINES = 6
_MOST_POINT_LINES = 10
"""A terminal with room to spare wraps the points of "Read first" onto so many lines in all."""
_VERDICT_LINES = 5
"""The lines for what a plan lacks and for the planner's remarks. The goals give way to them."""
_CHECK_STYLES = {"passed": "green", "failed": "red", "waiting": "yellow"}

type _Row = tuple[str, str]


def verdict_line(summary: Summary, subject: Text) -> Text:
    parts = [Text(text, _CHECK_STYLES.get(style, "")) for text, style in summary.verdict]
    return Text(" · ").join((subject, *parts))


def least_height(summary: Summary) -> int:
    """Return how many lines a summary needs for its headline, up to ten goals, and "Read first"."""
    points = len(summary.read_first) + 2 if summary.points else 0  # with their heading, and the row `more`
    return 1 + min(len(summary.goals), _GOALS_THAT_FIT) + points


def summary_lines(
    summary: Summary, subject: Text, width: int, height: int, more: str = "", notes: Sequence[_Row] = ()
) -> list[Text]:
    """Return a summary as lines: headline, table of goals, "Read first", and the rows in `notes`.

    `more` is a command that shows the whole summary. If it is given, the lines are cut to fit `height`: first
    the points lose their further lines, and last goals are left out. Without `more`, all points are shown in
    full, and only the table of goals is limited to `height`.
    """
    console = Console(width=width)
    verdict = list(verdict_line(summary, subject).wrap(console, width))
    heading = [Text("Read first", "bold")] if summary.points else []
    points = [_wrap_point(point, summary, console) for point in summary.read_first]
    settled = (GoalStatus.APPLIED, GoalStatus.DROPPED)
    reports = [goal.report for goal in summary.goals if goal.status not in settled]
    if pictures := sum(len(report.pictures) for report in reports if report):
        notes = [*notes, ("shows", f"{counted(pictures, 'picture')}: convoy board")]
    if memory := sum(len(report.memory) for report in reports if report):
        notes = [*notes, ("memory", f"{counted(memory, 'note')} for later agents: convoy task show GOAL")]
    below = [_wrap(named_row(name, ""), value, console) for name, value in notes]
    if not more:
        # Programs search a pipe for a goal's state, which a terminal shows by its sign.
        table = summary_table(summary, width, height, is_worded=True)
        return [*verdict, *table, *heading, *chain(*points), *_rest_lines(summary, console), *chain(*below)]
    room = min(max(height - least_height(summary), _LEAST_NOTE_LINES), MOST_NOTE_LINES)
    shown_below = _shorten(below[:room], room)
    hint = [named_row("more", ": ".join(filter(None, (count_points(summary.rest), more))))]
    room = height - len(verdict) - len(heading) - sum(map(len, shown_below))
    room -= count_rows(hint, width) if points or shown_below != below else 0
    verdict_count = sum(point.kind.is_verdict for point in summary.read_first)
    leading = _shorten(points[:verdict_count], _VERDICT_LINES)
    others = points[verdict_count:]
    room -= sum(map(len, leading))
    table = summary_table(summary, width, max(_LEAST_GOAL_LINES, room - len(others)))
    shown = leading + _shorten(others, min(room - len(table), _MOST_POINT_LINES))
    is_cut = summary.rest or (shown, shown_below) != (points, below)
    return [*verdict, *table, *heading, *chain(*shown, *shown_below), *(hint if is_cut else ())]


def describe_point(point: Point) -> str:
    text = as_prose(point.text) if point.kind.is_quote else point.text
    return both_ends(plain(" ".join(without_colours(text).split())), MAX_CAVEAT_CHARS)


def _rest_lines(summary: Summary, console: Console) -> Iterator[Text]:
    if summary.rest:
        yield Text("Also", "bold")
    for point in summary.listed_rest:
        yield from _wrap_point(point, summary, console)
    if unlisted := summary.rest[len(summary.listed_rest) :]:
        yield named_row("more", f"{count_points(unlisted)}: {REVIEW_COMMAND}")


def _wrap_point(point: Point, summary: Summary, console: Console) -> list[Text]:
    """Return the lines of a point. Among several goals, it has the id that ends its goal's line."""
    goal_id = f"{point.goal.goal_id[:ID_CHARS]}  " if point.goal and summary.goals[1:] else ""
    style = "yellow" if point.kind.is_warning else "dim"
    start = Text.assemble((f"{point.kind} ".ljust(NAME_WIDTH), style), (goal_id, "dim"))
    return _wrap(start, describe_point(point), console)


def _wrap(start: Text, text: str, console: Console) -> list[Text]:
    """Return a text in a column after `start`. One cell stays free for the sign of a cut."""
    parts = Text(text).wrap(console, max(2, console.width - start.cell_len - 1))
    first, *others = [part.plain.rstrip() for part in parts if part.plain.strip()] or [""]
    return [start + first, *(Text(" " * start.cell_len + part) for part in others)]


def _shorten(rows: Sequence[list[Text]], room: int) -> list[list[Text]]:
    """Give each row one line, and then further ones evenly while there is room."""
    order = sorted((number, index) for index, lines in enumerate(rows) for number in range(len(lines)))
    counts = Counter(index for _, index in order[: max(room, len(rows))])
    shown = [lines[: counts[index]] for index, lines in enumerate(rows)]
    for kept, lines in zip(shown, rows, strict=True):
        if kept != lines:
            kept[-1] += "…"
    return shown
