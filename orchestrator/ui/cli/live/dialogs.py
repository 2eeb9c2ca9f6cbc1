"""What the live view and the review share: a page that scrolls, a prompt, and the outcome of an action."""

import asyncio
import io
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from redis.exceptions import RedisError
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.ui.cli.live.page import Page
from codeconvoy.orchestrator.ui.cli.terminal.cells import one_line, printable
from codeconvoy.schemas.errors import ConvoyError


@dataclass(frozen=True, slots=True)
class InputRequest:
    """A request for a text, or for a confirmation."""

    label: str
    send: Callable[[str], Awaitable[str]]
    """Acts on the text, and returns the outcome for the user."""
    is_confirmation: bool = False


class FullScreenView(ABC):
    """The state of a view that takes the whole terminal."""

    def __init__(self, console: Console) -> None:
        self.console = console
        self.output = io.StringIO()
        """All that the command has printed while the view is shown."""
        self.has_content = asyncio.Event()
        self.page: Page | None = None
        self.prompt: InputRequest | None = None
        self.draft = ""
        """The text that is being typed."""
        self.message = Text()
        """The outcome of the last action."""
        self._redraw: Callable[[], None] | None = None
        self._actions: set[asyncio.Task[None]] = set()

    @abstractmethod
    def lines(self, width: int, height: int) -> list[Text]:
        """Return what is shown above the prompt and the hints."""

    @contextmanager
    def shown(self, redraw: Callable[[], None]) -> Iterator[None]:
        self._redraw = redraw
        try:
            yield
        finally:
            self._redraw = None

    def printable(self, lines: list[Text]) -> list[Text]:
        return printable(lines, self.console)

    def _changed(self) -> None:
        if self._redraw is not None:
            self._redraw()

    def go_back(self) -> None:
        self.page = None
        self.prompt = None

    def submit(self, text: str) -> None:
        """Send the text of the open prompt in the background."""
        if (prompt := self.prompt) is not None:
            self.message = Text("Sending…", "dim")
            self._actions.add(action := asyncio.create_task(self._send(prompt, text)))
            action.add_done_callback(self._actions.discard)

    async def _send(self, prompt: InputRequest, text: str) -> None:
        try:
            self.message = Text(one_line(await prompt.send(text)), "green")
        except (ConvoyError, RedisError) as error:
            self.message = Text("That has failed. See the note above", "red")
            typed_text = f"Your text: {text}\n" if text else ""
            self.output.write(f"Error: {error}\n" + typed_text)
        self._changed()

    async def finish_actions(self) -> None:
        await asyncio.gather(*self._actions)

    def close(self) -> list[str]:
        """End the work in the background. Return a note on a text that was being typed."""
        self.go_back()
        for action in self._actions:
            action.cancel()
        if self.draft.strip():
            return [f"Not sent: {self.draft}"]
        return []
