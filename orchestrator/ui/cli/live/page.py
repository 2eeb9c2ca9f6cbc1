"""A long text that scrolls, such as a transcript."""

from collections.abc import Iterable

from rich.console import Console
from rich.text import Text


class Page:
    """A scrollable text with a title, in the live view.

    If it is scrolled to its end, it keeps showing the end as lines are added.
    """

    def __init__(self, title: str, texts: Iterable[Text] = (), *, follows: bool = True) -> None:
        self.title = title
        self.texts = list(texts)
        self._top: int | None = None if follows else 0
        """The first row that is shown; None: the page shows its end."""
        self._rows: list[Text] = []
        self._wrapped = 0
        self._width = 0
        self._height = 0

    def clear(self) -> None:
        self.texts = []
        self._rows = []
        self._wrapped = 0

    def scroll(self, rows: int = 0, pages: int = 0) -> None:
        last = max(0, len(self._rows) - self._height)
        top = max(0, (last if self._top is None else self._top) + rows + pages * self._height)
        self._top = None if top >= last else top

    def lines(self, console: Console, width: int, height: int) -> list[Text]:
        if width != self._width:
            self._rows = []
            self._wrapped = 0
            self._width = width
        for text in self.texts[self._wrapped :]:
            self._rows += text.wrap(console, width, overflow="fold")
        self._wrapped = len(self.texts)
        self._height = max(1, height - 1)
        last = max(0, len(self._rows) - self._height)
        top = last if self._top is None else min(self._top, last)
        rows = self._rows[top : top + self._height]
        position = f"  {top + 1}-{top + len(rows)} of {len(self._rows)}" if last else ""
        title = Text(self.title, "bold")
        title.truncate(max(1, width - len(position)), overflow="ellipsis")
        return [Text.assemble(title, (position, "dim")), *rows]
