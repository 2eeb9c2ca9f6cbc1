"""Runs as `sitecustomize` in each Python of a sandbox: reports how many tests passed and failed.

The report is a pipe that can only be written to. A line `began` is written before unittest or pytest
loads a test, and `ended PASSED FAILED` after the last one. So neither a test that ends its process
early nor a changed exit status passes for success. PYTEST_DONT_REWRITE: it is imported before pytest.
"""

from __future__ import annotations  # the command's Python may be older than the worker's

import os
import sys

TYPE_CHECKING = False  # importing `typing` would cost each Python milliseconds
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType
    from typing import Any

PIPE = "CODECONVOY_TEST_REPORT"
"""Environment variable with the path of the report."""
SHARD_PLUGIN = "codeconvoy_pytest_shard"
"""The name of the module `pytest_shard` in a sandbox."""


class _Reporter:
    """Reports the outermost run of tests in this process: tests may run tests of their own."""

    def __init__(self, pipe: str) -> None:
        self.pipe = pipe
        self.process = os.getpid()
        self.depth = 0
        """Runs that have begun and not ended, one inside the other."""
        self.open = False
        """True after `began`, until `ended`."""
        self.passed = 0
        self.failed = 0

    def begin(self) -> None:
        if self.depth:
            return
        # Hidden from processes that the tests start: what fails there may be meant to fail.
        for name in (PIPE, "PYTEST_PLUGINS"):
            os.environ.pop(name, None)
        self.announce()

    def announce(self) -> None:
        if not self.open:
            self.open = True
            self.passed = 0
            self.failed = 0
            self._send("began")

    def end(self) -> None:
        if self.open and not self.depth:
            self.open = False
            self._send(f"ended {self.passed} {self.failed}")

    def end_unittest(self, result: Any) -> None:
        """Report a `unittest.TestResult`, unless it is that of a run inside of another one."""
        if self.depth or not self.open:
            return
        self.failed = len(result.failures) + len(result.errors) + len(result.unexpectedSuccesses)
        self.passed = max(0, result.testsRun - len(result.skipped) - self.failed)
        self.end()

    def _send(self, line: str) -> None:
        if self.pipe and os.getpid() == self.process:  # not in a fork that a test made
            pipe = os.open(self.pipe, os.O_WRONLY)
            os.write(pipe, f"{line}\n".encode())
            os.close(pipe)


_reporter = _Reporter(os.environ.get(PIPE, ""))


def pytest_load_initial_conftests(early_config: Any) -> None:
    """Report `began`. pytest calls this hook before it loads any file of the tests."""
    _reporter.begin()
    _reporter.depth += 1


pytest_load_initial_conftests.pytest_impl = {"tryfirst": True}  # type: ignore[attr-defined]


def pytest_runtest_logreport(report: Any) -> None:
    """Count a passed or failed test. pytest calls this hook after each phase of a test, also with xdist."""
    if _reporter.depth == 1:
        if report.when == "call" and report.passed:
            _reporter.passed += 1
        _reporter.failed += report.failed


def pytest_unconfigure(config: Any) -> None:
    """Report `ended` with the counts of tests. pytest calls this hook just before it exits."""
    _reporter.depth -= 1
    _reporter.end()


def _watch_unittest(main: Any) -> None:
    """Report what `unittest.main` and programs with unittest's runner do."""
    program = main.TestProgram
    runner = main.runner.TextTestRunner
    start = program.__init__
    run_tests = program.runTests
    run = runner.run

    def reporting_start(self: Any, *arguments: Any, **named: Any) -> None:
        _reporter.begin()
        start(self, *arguments, **named)

    def reporting_run_tests(self: Any) -> None:
        try:
            run_tests(self)  # exits
        finally:
            if getattr(self, "result", None) is not None:
                _reporter.end_unittest(self.result)  # if another runner than unittest's own made it

    def reporting_run(self: Any, test: Any) -> Any:
        _reporter.begin()
        _reporter.depth += 1
        try:
            result = run(self, test)
        finally:
            _reporter.depth -= 1
        _reporter.end_unittest(result)
        return result

    program.__init__ = reporting_start
    program.runTests = reporting_run_tests
    runner.run = reporting_run


class _UnittestFinder:
    """Finds `unittest.main` as Python does, and changes it once it is loaded."""

    def find_spec(self, name: str, path: Any = None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name != "unittest.main":
            return None
        from importlib.machinery import PathFinder

        sys.meta_path.remove(self)
        spec = PathFinder.find_spec(name, path, target)
        if spec is not None and spec.loader is not None:
            load = spec.loader.exec_module

            def load_and_watch(module: ModuleType) -> None:
                load(module)
                _watch_unittest(module)

            spec.loader.exec_module = load_and_watch  # type: ignore[method-assign]
        return spec


def _is_test_run(argv: list[str]) -> bool:
    if not {"--version", "-V", "--help", "-h"}.isdisjoint(argv):
        return False
    rest = iter(argv[1:])
    for argument in rest:
        if argument in ("-W", "-X"):
            next(rest, None)
        elif argument == "-m" or not argument.startswith("-"):
            program = next(rest, "") if argument == "-m" else os.path.basename(argument)
            return program in ("pytest", "py.test", "unittest")
    return False


if _reporter.pipe:
    # Before anything of the checkout can be imported in place of the framework.
    if _is_test_run(getattr(sys, "orig_argv", [])):
        _reporter.announce()
    os.environ["PYTEST_PLUGINS"] = __name__
    sys.meta_path.insert(0, _UnittestFinder())

# The workers of pytest-xdist have no pipe, but it is they who collect the tests.
if os.environ.get("CONVOY_PYTEST_SHARD", "1/1") != "1/1":
    os.environ["PYTEST_PLUGINS"] = f"{__name__},{SHARD_PLUGIN}" if _reporter.pipe else SHARD_PLUGIN
