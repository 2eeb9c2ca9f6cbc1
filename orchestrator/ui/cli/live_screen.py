"""Keeps the screen of a job up to date in a terminal."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from rich.console import Console, Group
from rich.control import Control
from rich.live import Live
from rich.segment import ControlType
from rich.text import Text

from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.ui.cli.terminal.screen import screen
from codeconvoy.orchestrator.views.goals import GoalView, goals_of
from codeconvoy.orchestrator.views.job_view import JobView

_ASCII = str.maketrans("✓✗◐●◆■○·…“”", '+x<*>#o|~""')
_ERASE_ROW = ((ControlType.ERASE_IN_LINE, 2), (ControlType.CURSOR_UP, 1))


class LiveScreen:
    """Redraws a job in place whenever its lines, or the size of the terminal, have changed."""

    def __init__(self, live: Live) -> None:
        self._live, self._console = live, live.console
        self._version: object = None
        self._goals: Sequence[GoalView] = ()
        self._lines: Sequence[Text] = ()
        self._width = self._console.width

    def show(self, view: JobView) -> None:
        version = view.job.facts, view.observed, view.timeline and view.timeline.job.facts
        if version != self._version:
            self._version, self._goals = version, goals_of(view)
        width, lines = self._console.width, _lines_for(self._console, view, self._goals)
        if (width, lines) == (self._width, self._lines):
            return
        # A terminal that gets narrower wraps the old lines, and rich erases only one row for each.
        if wrapped := sum(max(0, line.cell_len - 1) // width for line in self._lines):
            self._console.file.write(str(Control(*_ERASE_ROW * wrapped)))
        self._width, self._lines = width, lines
        self._live.update(Group(*lines), refresh=True)


@contextmanager
def live_screen(console: Console) -> Iterator[LiveScreen]:
    """Yield a screen, and leave its last state in the terminal. Other output appears above it."""
    with Live(console=console, auto_refresh=False) as live:
        try:
            yield LiveScreen(live)
        except BaseException:
            live.transient = True  # the job goes on, so its last state would be wrong
            raise


def _lines_for(console: Console, view: JobView, goals: Sequence[GoalView]) -> list[Text]:
    lines = screen(view, goals, now_ms(), console.width, max(1, console.height - 1))
    for line in lines if console.options.ascii_only else ():
        # Each character is replaced by one, so the styles stay in place and no line grows.
        line.plain = line.plain.translate(_ASCII).encode("ascii", "replace").decode()
    return lines
