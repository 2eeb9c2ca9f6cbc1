"""A real terminal with a shell, in a tmux server of its own."""

import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.processes.fleets import until
from tests.support.waits import WAIT_SECONDS


class Terminal:
    def __init__(self, socket: Path, environment: Mapping[str, str]) -> None:
        self._socket = socket
        self._environment = environment

    def tmux(self, *arguments: str) -> str:
        argv = ("tmux", "-u", "-f", "/dev/null", "-S", self._socket, *arguments)
        return subprocess.run(argv, env=self._environment, check=True, capture_output=True, text=True).stdout

    def press(self, *keys: str) -> None:
        self.tmux("send-keys", *keys)

    def enter(self, text: str) -> None:
        self.tmux("send-keys", "-l", text)
        self.press("Enter")

    def run(self, command: str) -> None:
        """Type a command on an empty screen."""
        self.press("C-l")
        until(lambda: self.screen() == "$", self.screen, WAIT_SECONDS)
        self.enter(command)

    def returns(self, *texts: str, seconds: float = WAIT_SECONDS) -> str:
        """Wait for these texts, and for the shell's prompt below them."""
        self.shows(*texts, seconds=seconds)
        until(lambda: self.screen().endswith("\n$"), self.screen, seconds)
        return self.screen()

    def resize(self, columns: int, rows: int) -> None:
        self.tmux("resize-window", "-x", str(columns), "-y", str(rows))

    def screen(self, *, with_scrollback: bool = False, with_colours: bool = False) -> str:
        return self.tmux(
            "capture-pane", "-p", *("-S", "-") * with_scrollback, *("-e",) * with_colours
        ).rstrip()

    def shows(self, *texts: str, seconds: float = WAIT_SECONDS) -> str:
        """Wait until the screen has all of these texts, and return it."""

        def look() -> str | None:
            screen = self.screen()
            if all(text in screen for text in texts):
                return screen
            return None

        return until(look, self.screen, seconds)


@contextmanager
def terminal(
    directory: Path, environment: Mapping[str, str], columns: int = 80, rows: int = 24
) -> Iterator[Terminal]:
    with TemporaryDirectory() as folder:
        opened = Terminal(Path(folder, "tmux"), {**environment, "LANG": "C.UTF-8", "CI": ""})
        size = ("-x", str(columns), "-y", str(rows))
        opened.tmux("new-session", "-d", *size, "-c", str(directory), "env", "PS1=$ ", "bash", "--norc")
        try:
            opened.shows("$")
            yield opened
        finally:
            opened.tmux("kill-server")
