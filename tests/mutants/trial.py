"""Runs tests against a mutant, and decides whether one of them has caught it."""

import gc
import signal
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from pathlib import Path
from types import FunctionType

import pytest

from tests.mutants.faults import Mutant, plant
from tests.mutants.forks import forked, run_test
from tests.mutants.reach import MeasuredTest, read_file

_SLOWDOWN = 10
"""A test is stopped if it takes this many times longer than it did without a mutant, plus a margin."""
_CPU_MARGIN_SECONDS = 3
_MARGIN_SECONDS = 5
_FAR_PENALTY = 4


class Verdict(StrEnum):
    """The result for a mutant."""

    CAUGHT = auto()
    """A test fails or loops forever with it, and passes without it."""
    SURVIVED = auto()
    """All measured tests that run its line pass."""
    UNREACHED = auto()
    """No measured test runs its line."""
    UNFINISHED = auto()
    """No test has caught it, but some were not measured, were not run, or had no clear result."""


class _End(Enum):
    PASSED = auto()
    FAILED = auto()
    LOOPED = auto()
    UNCLEAR = auto()


@dataclass(slots=True)
class Trial:
    """A mutant, and the progress of its tests."""

    mutant: Mutant
    waiting: list[MeasuredTest]
    unmeasured_files: int = 0
    passed: int = 0
    unclear: int = 0
    cpu_seconds: float = 0
    caught_by: str | None = None

    @property
    def verdict(self) -> Verdict:
        if self.caught_by:
            return Verdict.CAUGHT
        if self.waiting or self.unclear or self.unmeasured_files:
            return Verdict.UNFINISHED
        return Verdict.SURVIVED if self.passed else Verdict.UNREACHED


def order_tests(tests: list[MeasuredTest], near: Collection[str]) -> list[MeasuredTest]:
    """Put cheap and near tests first. A further variant of a test is less likely to notice anything."""
    spent = Counter()
    costs = {}
    for test in sorted(tests, key=lambda test: test.cpu_seconds):
        function = test.name.partition("[")[0]
        spent[function] += test.cpu_seconds * (1 if function.partition("::")[0] in near else _FAR_PENALTY)
        costs[test] = spent[function]
    return sorted(tests, key=costs.get)


class TrialRunner:
    """Tries mutants of the modules that were loaded before it was made."""

    def __init__(self, items: dict[str, pytest.Item], deadline: float) -> None:
        self._items = items
        self._deadline = deadline
        self._controls: dict[MeasuredTest, _End] = {}
        self._catchers: dict[tuple[str, str], set[MeasuredTest]] = defaultdict(set)
        self._functions: dict[str, list[FunctionType]] = defaultdict(list)
        gc.unfreeze()  # frozen objects are not listed
        for function in gc.get_objects():
            if type(function) is FunctionType:
                self._functions[function.__code__.co_filename].append(function)
        gc.freeze()

    def advance(self, trial: Trial, cap: float) -> Trial:
        """Run waiting tests until one does not pass, or the mutant has used `cap` CPU seconds in all."""
        catchers = self._catchers[trial.mutant.path, trial.mutant.function]
        trial.waiting.sort(key=lambda test: test not in catchers)
        # Tracing about doubles the cost of a test.
        tests = [test for test in trial.waiting if test.cpu_seconds / 2 <= cap - trial.cpu_seconds]
        for test, end, cpu_seconds in self._run(trial.mutant, tests, cap - trial.cpu_seconds):
            trial.waiting.remove(test)
            trial.cpu_seconds += cpu_seconds
            if end is _End.PASSED:
                trial.passed += 1
            elif end is not _End.UNCLEAR and self._is_caused_by(trial.mutant, test, end):
                trial.caught_by = test.name
                catchers.add(test)
            else:
                trial.unclear += 1
        return trial

    def _is_caused_by(self, mutant: Mutant, test: MeasuredTest, end: _End) -> bool:
        """Run the test alone, without and with the mutant: chance or an earlier test may have failed it."""
        if test not in self._controls:
            self._controls[test] = self._run_alone(None, test)
        return self._controls[test] is _End.PASSED and self._run_alone(mutant, test) is end

    def _run_alone(self, mutant: Mutant | None, test: MeasuredTest) -> _End:
        return next((end for _, end, _ in self._run(mutant, [test], 0)), _End.UNCLEAR)

    def _run(
        self, mutant: Mutant | None, tests: list[MeasuredTest], cap: float
    ) -> list[tuple[MeasuredTest, _End, float]]:
        ends = []
        if not tests or time.monotonic() >= self._deadline:
            return ends
        with forked(self._run_in_fork(mutant, tests)) as receive:
            for test in tests:
                cpu_seconds = 0
                match receive(self._deadline, _MARGIN_SECONDS + _SLOWDOWN * test.seconds):
                    case (has_passed, cpu_seconds):
                        end = _End.PASSED if has_passed else _End.FAILED
                    case signal.SIGPROF:
                        end = _End.LOOPED
                    case _:
                        end = _End.UNCLEAR  # a busy machine looks the same as a mutant that waits forever
                ends.append((test, end, cpu_seconds))
                cap -= cpu_seconds
                if end is not _End.PASSED or cap <= 0:
                    break
        return ends

    def _run_in_fork(self, mutant: Mutant | None, tests: list[MeasuredTest]) -> Iterator[tuple[bool, float]]:
        if mutant:
            plant(mutant, read_file(mutant.path), self._functions[str(Path(mutant.path).absolute())])
        for test in tests:
            limit = _CPU_MARGIN_SECONDS + _SLOWDOWN * test.cpu_seconds
            # The control has half the time, so that a test that is merely near its limit catches nothing.
            signal.setitimer(signal.ITIMER_PROF, limit if mutant else limit / 2)
            yield run_test(self._items[test.name])
