"""A pytest plugin that appends each result to a file at once, and the reader of that file.

`tests.run` shows progress from it, and keeps the results of a pytest that was killed.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Literal

import msgspec
import pytest

from tests.support.runner.markers import needs_of

Outcome = Literal["pending", "deselected", "passed", "failed"]


class Result(msgspec.Struct, frozen=True):
    """The state of one test."""

    name: str
    outcome: Outcome
    seconds: float = 0.0
    message: str = ""
    needs: frozenset[str] = frozenset()
    is_extended: bool = False


def read_results(path: Path) -> list[Result]:
    """Return one result for each test in a file that may still be written."""
    latest: dict[str, Result] = {}
    *lines, _unfinished = (path.read_bytes() if path.exists() else b"").split(b"\n")
    for line in lines:
        result = msgspec.json.decode(line, type=Result)
        # Each worker of xdist collects all tests. A failure in a test's teardown outweighs its pass.
        if result.name not in latest or _RANKS[result.outcome] > _RANKS[latest[result.name].outcome]:
            latest[result.name] = result
    return list(latest.values())


_RANKS = {"pending": 0, "deselected": 0, "passed": 1, "failed": 2}


@dataclass(eq=False)
class _Writer:
    path: Path

    def pytest_deselected(self, items: list[pytest.Item]) -> None:
        for item in items:
            is_extended = item.get_closest_marker("extended") is not None
            self._append(Result(item.nodeid, "deselected", needs=needs_of(item), is_extended=is_extended))

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._append(*(Result(item.nodeid, "pending") for item in session.items))

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._fail(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            self._fail(report)
        elif report.when == "call":
            self._append(Result(report.nodeid, "passed", report.duration))

    def _fail(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        crash = getattr(report.longrepr, "reprcrash", None)
        reason = crash.message if crash else report.longreprtext.strip().rpartition("\n")[2]
        message = "it was skipped" if report.skipped else reason.partition("\n")[0]
        self._append(Result(report.nodeid, "failed", getattr(report, "duration", 0.0), message))

    def _append(self, *results: Result) -> None:
        # One write, so that the lines of several processes don't mix.
        with self.path.open("ab", buffering=0) as file:
            file.write(msgspec.json.Encoder().encode_lines(results))


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option `--results`."""
    parser.addoption("--results", type=Path, metavar="FILE", help="append each result to this file")


def pytest_configure(config: pytest.Config) -> None:
    """Start writing if a file was named."""
    if path := config.getoption("results"):
        config.pluginmanager.register(_Writer(path))
