"""Shortens what pytest prints about a failed test to one screen, and stores the full text in a file."""

import re
from pathlib import Path
from typing import Any

import pytest

MAX_COLUMNS = 300
MAX_LINES = 40


def shorten_line(line: str) -> str:
    """The beginning and the end of a line that is too long."""
    half = MAX_COLUMNS // 2
    left_out = len(line) - MAX_COLUMNS
    if left_out <= 0:
        return line
    return f"{line[:half]} […{left_out:,} characters…] {line[-half:]}"


def shorten(text: str) -> str:
    """The beginning and the end of a text, if it has too many lines, and of each line."""
    lines = text.split("\n")
    half = MAX_LINES // 2
    left_out = len(lines) - MAX_LINES
    if left_out > 0:
        lines = [*lines[:half], f"[…{left_out:,} lines…]", *lines[-half:]]
    return "\n".join(map(shorten_line, lines))


def shorten_report(report: pytest.TestReport, directory: Path) -> None:
    """Shorten the report of a failed test, and write the full one into this directory if that changes it."""
    full = "\n".join(
        [report.longreprtext, *(f"----- {name} -----\n{content}" for name, content in report.sections)]
    )
    report.sections = [(name, shorten(content)) for name, content in report.sections]
    error: Any = report.longrepr
    if hasattr(error, "reprcrash") and error.reprcrash is not None:
        error.reprcrash.message = shorten_line(error.reprcrash.message.partition("\n")[0])
    for traceback, _, _ in getattr(error, "chain", ()):
        for entry in traceback.reprentries:
            entry.lines = shorten("\n".join(entry.lines)).split("\n")
    short = "\n".join(
        [report.longreprtext, *(f"----- {name} -----\n{content}" for name, content in report.sections)]
    )
    if short != full:
        name = re.sub(r"[^\w.-]+", "-", report.nodeid)[-150:]
        path = directory / f"{name}.{report.when}.txt"
        try:
            directory.mkdir(parents=True, exist_ok=True)
            path.write_text(full, errors="backslashreplace")
        except OSError as error:  # some tests run again as a user who can't write to the checkout
            report.sections.append(("Full output", f"not stored: {error}"))
        else:
            report.sections.append(("Full output", str(path)))
