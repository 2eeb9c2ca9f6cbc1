"""Formats a `Summary` for a terminal or a pipe: the verdict, the goals, and what to read first."""

from collections.abc import Sequence

from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.ui.cli.terminal.cells import NAME_WIDTH, named_row
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import ID_CHARS, summary_table
from codeconvoy.orchestrator.views.results.read_first import Point, count_points
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.schemas.excerpts import both_ends, without_colours
from codeconvoy.schemas.reports import MAX_CAVEAT_CHARS, as_prose

_GOALS_THAT_FIT = 10
_LEAST_GOAL_LINES = 6
_MOST_POINT_LINES = 10
"""A terminal with room to spare wraps the points of "Read first" onto so many lines in all."""
_CHECK_STYLES = {"passed": "green", "failed": "red", "waiting": "yellow"}


def verdict_line(summary: Summary, subject: Text) -> Text:
    parts = [Text(text, _CHECK_STYLES.get(style, "")) for text, style in summary.verdict]
    return Text(" · ").join((subject, *parts))


def least_height(summary: Summary) -> int:
    """Return the lines that a summary needs to show ten goals, and each point that comes first."""
    return 1 + min(len(summary.rows), _GOALS_THAT_FIT) + _count_point_lines(summary)


def _count_point_lines(summary: Summary) -> int:
    return len(summary.read_first) + 2 if summary.points else 0  # with the heading, and the count of the rest


def summary_lines(summary: Summary, subject: Text, width: int, height: int, more: str = "") -> list[Text]:
    """Return a summary. Its goals give way to `height`.

    `more` is the command that shows all points. Without one, they are all shown here, and in full.
    """
    console = Console(width=width)
    lines = list(verdict_line(summary, subject).wrap(console, width))
    room = height - len(lines) - _count_point_lines(summary)
    table = summary_table(summary, width, max(_LEAST_GOAL_LINES, room))
    lines += table
    points = [_wrap(point, summary, console) for point in summary.read_first]
    if points:
        lines.append(Text("Read first", "bold"))
    if more:
        shown = _shorten(points, min(len(points) + room - len(table), _MOST_POINT_LINES))
        lines += (line for point in shown for line in point)
        if summary.rest or shown != points:
            lines.append(named_row("more", ": ".join(filter(None, (count_points(summary.rest), more)))))
    else:
        lines += (line for point in points for line in point)
        lines += [Text("Also", "bold")] if summary.rest else []
        lines += (line for point in summary.listed_rest for line in _wrap(point, summary, console))
        if unlisted := summary.rest[len(summary.listed_rest) :]:
            lines.append(named_row("more", f"{count_points(unlisted)}: convoy status --review"))
    reports = (row.goal.report for row in summary.rows if row.goal.result.is_pending)
    if pictures := sum(len(report.pictures) for report in reports if report):
        lines.append(named_row("shows", f"{counted(pictures, 'picture')}: convoy board"))
    return lines


def describe_point(point: Point) -> str:
    text = as_prose(point.text) if point.kind.is_quote else point.text
    return both_ends(plain(" ".join(without_colours(text).split())), MAX_CAVEAT_CHARS)


def _wrap(point: Point, summary: Summary, console: Console) -> list[Text]:
    """Return the lines of a point. Among several goals, it has the id that ends its goal's line."""
    goal_id = f"{point.goal.goal_id[:ID_CHARS]}  " if point.goal and summary.rows[1:] else ""
    style = "yellow" if point.kind.is_warning else "dim"
    start = Text.assemble((f"{point.kind:<{NAME_WIDTH}}", style), (goal_id, "dim"))
    # One cell stays free for the sign of a cut.
    parts = Text(describe_point(point)).wrap(console, max(2, console.width - start.cell_len - 1))
    indent = Text(" " * start.cell_len)
    return [(indent if number else start) + part.plain.rstrip() for number, part in enumerate(parts)]


def _shorten(points: Sequence[list[Text]], room: int) -> list[list[Text]]:
    """Give each point one line, and then further ones in turn while there is room."""
    turns = sorted((number, index) for index, lines in enumerate(points) for number in range(len(lines)))
    counts = {index: number + 1 for number, index in turns[: max(room, len(points))]}
    shown = [lines[: counts[index]] for index, lines in enumerate(points)]
    return [
        part if part == lines else [*part[:-1], part[-1] + "…"]
        for part, lines in zip(shown, points, strict=True)
    ]
