"""A real Chromium for the board, with the accessibility checker axe."""

import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urljoin

from playwright.sync_api import Browser, Page, expect, sync_playwright

from tests.support.agents.coding_agents import installed_agents
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import until
from tests.support.processes.terminal_command import TerminalCommand

WAIT_MS = 180_000
DESKTOP = {"width": 1280, "height": 800}
PHONE = {"width": 390, "height": 800}
SCREENSHOTS = Path(__file__).parents[3] / "build" / "screenshots"
_OFFLINE = (
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost, EXCLUDE *.localhost",
)


@contextmanager
def chromium() -> Iterator[Browser]:
    """Start the system's Chromium. It can reach only loopback."""
    # The whole browser also draws its own toolbars, even without a screen.
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    assert program, "Chromium is missing: run `make programs`"
    expect.set_options(timeout=WAIT_MS)
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=program, args=_OFFLINE) as browser,
    ):
        yield browser


@contextmanager
def opened(browser: Browser, link: str, **options: object) -> Iterator[Page]:
    """Open a board by its link. A script error or a violation of its security policy fails the block."""
    with browser.new_context(base_url=urljoin(link, "/"), viewport=DESKTOP, **options) as context:
        context.set_default_timeout(WAIT_MS)
        page = context.new_page()
        errors = list[str]()
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("console", lambda said: "Security Policy" in said.text and errors.append(said.text))
        page.on("dialog", lambda dialog: dialog.accept())
        page.goto(link)
        yield page
        assert errors == []


def printed_link(board: Command) -> str:
    """Wait for the link that a command prints."""

    def find() -> re.Match[str] | None:
        assert not board.has_ended(), board.errors()
        return re.search(r"^Board: (\S+)\n", board.output(), re.MULTILINE)

    return until(find, board.errors, WAIT_MS / 1000)[1]


@contextmanager
def at_terminal(
    arguments: Sequence[str], environment: Mapping[str, str]
) -> Iterator[tuple[TerminalCommand, str]]:
    """Run a command on a pseudo-terminal. Yields it, and the link that it has printed."""
    command = TerminalCommand(Path.cwd(), arguments, environment)
    shown = command.shown
    try:
        found = until(
            lambda: re.search(rb"Board: (\S+)\s", bytes(shown)), lambda: repr(shown), WAIT_MS / 1000
        )
        yield command, found[1].decode()
    finally:
        command.kill()


def inspect(page: Page, name: str) -> None:
    """Check a view in light and dark, and on a phone. A failure leaves its picture in build/screenshots."""
    if not page.evaluate("'axe' in window"):
        page.evaluate((installed_agents("axe").parent / "axe-core" / "axe.min.js").read_text())
    for look, scheme, size in (
        ("dark", "dark", DESKTOP),
        ("phone", "light", PHONE),
        ("light", "light", DESKTOP),
    ):
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size(size)
        page.evaluate("scrollTo(0, 0)")  # or the sticky header covers the middle of the picture
        is_too_wide = page.evaluate("document.documentElement.scrollWidth") > size["width"]
        options = {"resultTypes": ["violations"], "preload": False}
        if scheme == "dark":  # only the colours differ
            options["runOnly"] = ["color-contrast", "link-in-text-block"]
        found = page.evaluate("async options => (await axe.run(options)).violations", options)
        serious = [one for one in found if one["impact"] in ("serious", "critical")]
        if is_too_wide or serious:
            page.screenshot(path=SCREENSHOTS / f"{name}-{look}.png", full_page=True, caret="initial")
        assert not is_too_wide, f"{name} is too wide"
        assert [
            (one["id"], look, one["nodes"][0]["html"], one["nodes"][0]["failureSummary"]) for one in serious
        ] == []
