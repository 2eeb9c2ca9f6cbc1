"""Finds the machine's browsers that run in a sandbox."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from codeconvoy.schemas.events import Mode
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings
from codeconvoy.workers.sandbox.toolchains.programs import matching
from codeconvoy.workers.sandbox.toolchains.python_packages import HomeFile

PLAYWRIGHT_FOLDER = ".cache/ms-playwright"
_CHROMIUM_NAMES = ("chromium-headless-shell", "chromium", "chromium-browser")
_LAUNCHER_BYTES = 4096


def find_chromium(search_path: Sequence[str]) -> str:
    """Return the command for Chromium; empty if there is none, or only a snap."""
    for name in _CHROMIUM_NAMES:
        if path := shutil.which(name, path=":".join(search_path)):
            with suppress(OSError), open(path, "rb") as program:
                # Ubuntu's `chromium-browser` is a script that starts the snap.
                if Path(path).resolve().name != "snap" and b"/snap/" not in program.read(_LAUNCHER_BYTES):
                    return name
    return ""


def find_playwright_browsers(settings: ToolSettings) -> tuple[Path, ...]:
    """Return the folder of each browser that Playwright has installed for the worker's user.

    Their parent is not returned, since it may also hold profiles, with the user's cookies.
    """
    cache = settings.locate("XDG_CACHE_HOME", ".cache")
    folder = settings.locate("PLAYWRIGHT_BROWSERS_PATH", cache / "ms-playwright")
    return tuple(sorted(marker.parent for marker in matching(folder, ["*/INSTALLATION_COMPLETE"])))


def link_browsers(browsers: Sequence[Path], home: str) -> Iterator[HomeFile]:
    """Yield a symlink in the sandbox's home for each of the user's Playwright browsers.

    Each is linked by itself, so that `prepare` can still install another version beside it.
    """
    for browser in browsers:
        link = f"{PLAYWRIGHT_FOLDER}/{browser.name}"
        if browser != Path(home, link) and browser.exists():
            yield link, bytes(browser), Mode.SYMLINK
