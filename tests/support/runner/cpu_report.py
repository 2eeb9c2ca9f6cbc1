"""A pytest plugin that prints the CPU time of a parallel run, and its most costly files.

pytest's `--durations` has elapsed times, which say little: tests wait, and share their cores.
"""

import shlex
import sys
import time
from collections import Counter
from collections.abc import Generator

import psutil
import pytest

from tests.support.runner import reaper

COSTLY_FILES = 20


class _Meter:
    """Adds the cost of each file to the report of its last test, in a worker of xdist."""

    def __init__(self) -> None:
        self._reaper = psutil.Process().parent()
        self._measured = 0.0
        self._is_last_of_file = False

    def _measure_increase(self) -> float:
        before = self._measured
        self._measured = reaper.measure_descendants(self._reaper)
        return self._measured - before

    def pytest_collection_finish(self) -> None:
        self._measure_increase()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item, nextitem: pytest.Item | None) -> None:
        self._is_last_of_file = nextitem is None or nextitem.path != item.path

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.when == "teardown" and self._is_last_of_file:
            report.cpu_seconds = self._measure_increase()
        return report


class _Summary:
    """Sums the workers' reports, in the main process."""

    def __init__(self) -> None:
        self._files: Counter[str] = Counter()

    def pytest_xdist_setupnodes(self, specs: list) -> None:
        reaper.adopt_orphans()  # xdist kills the reaper of a worker that takes ten seconds to exit
        for spec in specs:
            spec.python = shlex.join((*reaper.PREFIX, sys.executable))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._files[report.fspath] += getattr(report, "cpu_seconds", 0.0)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        total = time.process_time() + reaper.measure_descendants(psutil.Process())
        terminalreporter.section("most costly files, in CPU seconds")
        for path, seconds in self._files.most_common(COSTLY_FILES):
            terminalreporter.line(f"{seconds:7.1f}  {path}")
        terminalreporter.line(f"{total - self._files.total():7.1f}  collecting tests, and the shared servers")
        terminalreporter.line(f"{total / 60:.1f} CPU minutes in all")


def pytest_configure(config: pytest.Config) -> None:
    """Measure a run with `--numprocesses`."""
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(_Meter())
    elif config.getoption("numprocesses", None):
        config.pluginmanager.register(_Summary())
