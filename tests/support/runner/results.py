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
    """The time of the test, and of the fixtures that were set up or torn down for it."""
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
        known = latest.get(result.name)
        if known is not None:
            weightier = max(known, result, key=lambda one: _RANKS[one.outcome])
            result = msgspec.structs.replace(weightier, seconds=known.seconds + result.seconds)
        latest[result.name] = result
    return list(latest.values())


_RANKS = {"pending": 0, "deselected": 0, "passed": 1, "failed": 2}


@dataclass(eq=False)
class _CollectionWriter:
    """Writes which tests will run, and which will not."""

    path: Path

    def pytest_deselected(self, items: list[pytest.Item]) -> None:
        for item in items:
            is_extended = item.get_closest_marker("extended") is not None
            result = Result(item.nodeid, "deselected", needs=needs_of(item), is_extended=is_extended)
            _append(self.path, result)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        _append(self.path, *(Result(item.nodeid, "pending") for item in session.items))


@dataclass(eq=False)
class _ReportWriter:
    """Writes how the set-up, the call and the teardown of each test have ended."""

    path: Path

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._fail(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.passed:
            outcome: Outcome = "passed" if report.when == "call" else "pending"
            _append(self.path, Result(report.nodeid, outcome, report.duration))
        else:
            self._fail(report)

    def _fail(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        crash = getattr(report.longrepr, "reprcrash", None)
        reason = crash.message if crash else report.longreprtext.strip().rpartition("\n")[2]
        message = "it was skipped" if report.skipped else reason.partition("\n")[0]
        _append(self.path, Result(report.nodeid, "failed", getattr(report, "duration", 0.0), message))


def _append(path: Path, *results: Result) -> None:
    # One write, so that the lines of several processes don't mix.
    with path.open("ab", buffering=0) as file:
        file.write(msgspec.json.Encoder().encode_lines(results))


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option `--results`."""
    parser.addoption("--results", type=Path, metavar="FILE", help="append each result to this file")


def pytest_configure(config: pytest.Config) -> None:
    """Start writing if a file was named."""
    if path := config.getoption("results"):
        config.pluginmanager.register(_CollectionWriter(path))
        if not hasattr(config, "workerinput"):  # xdist repeats each report of a worker in the main process
            config.pluginmanager.register(_ReportWriter(path))
