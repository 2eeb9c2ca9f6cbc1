"""Divides the time of a run between measuring test files and trying mutants."""

import functools
import importlib
import math
import os
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Collection
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.mutants.faults import Mutant
from tests.mutants.forks import map_on_cores, warm_up_hypothesis, with_tests
from tests.mutants.reach import MeasuredTest, load_reach, measure_reach, store_sources
from tests.mutants.targets import PACKAGES, find_files, name_module
from tests.mutants.trial import Trial, TrialRunner, order_tests

_SHARE_FOR_MEASURING = 0.6
_CAPS = (2, 6, 20, 60, 200, math.inf)
"""The CPU seconds of a mutant after each round, so that no survivor takes the time of untried mutants."""


class Experiment:
    """Tries mutants with the test files near their sources, and with those that are measured already."""

    def __init__(self, mutants: list[Mutant], test_files: list[str], near: dict[str, list[str]]) -> None:
        self.trials = [Trial(mutant, [], unmeasured_files=len(near[mutant.path])) for mutant in mutants]
        self.reaches = {path: reach for path in test_files if (reach := load_reach(path))}
        self._mutants = mutants
        self._near = near
        self._sources = store_sources(find_files(PACKAGES))

    def run(self, deadline: float, cap: float) -> int:
        """Fill `trials`, and return pytest's exit status."""
        urgency = Counter()
        for mutant in self._mutants:
            for path in self._find_unmeasured(mutant):
                urgency[path] += 1 / (1 + self._near[mutant.path].index(path)) ** 2
        # A test that failed may have been mended in a helper or in the source.
        failing = {path for path, reach in self.reaches.items() if reach.failed}
        urgency.update(dict.fromkeys(failing & set().union(*self._near.values()), 0))
        self._assign_tests()
        files = {test.name.partition("::")[0] for trial in self.trials for test in trial.waiting}

        def use(items: dict[str, pytest.Item]) -> None:
            with ExitStack() as stack:
                if any(item.get_closest_marker("redis") for item in items.values()):
                    _share_redis(stack)
                self._measure([path for path, _ in urgency.most_common()], items.values(), deadline)
                self._assign_tests()
                self._try_mutants(items, deadline, cap)

        files.update(urgency)
        print(f"Collecting {len(files)} test files, of which {len(urgency)} have to be measured.", flush=True)
        return with_tests(files, use) if files else 0

    def _find_unmeasured(self, mutant: Mutant) -> list[str]:
        return [
            path
            for path in self._near[mutant.path]
            if path not in self.reaches or not self.reaches[path].knows(mutant.path, mutant.traced_line)
        ]

    def _measure(self, files: list[str], items: Collection[pytest.Item], deadline: float) -> None:
        now = time.monotonic()
        until = now + (deadline - now) * _SHARE_FOR_MEASURING

        def measure(path: str) -> bool:
            own = [item for item in items if item.nodeid.startswith(f"{path}::")]
            return measure_reach(path, own, self._sources, until)

        for path, is_measured in zip(files, map_on_cores(measure, files), strict=True):
            if is_measured:
                self.reaches[path] = load_reach(path)
                print(f"Measured {path}", flush=True)

    def _assign_tests(self) -> None:
        lines = defaultdict(set)
        for mutant in self._mutants:
            lines[mutant.path].add(mutant.traced_line)
        tests: dict[tuple[str, int], list[MeasuredTest]] = defaultdict(list)
        for reach in self.reaches.values():
            for path in lines:
                for line, found in reach.find_tests(path, lines[path]).items():
                    tests[path, line] += found
        for trial in self.trials:
            mutant = trial.mutant
            trial.waiting = order_tests(tests[mutant.path, mutant.traced_line], set(self._near[mutant.path]))
            trial.unmeasured_files = len(self._find_unmeasured(mutant))

    def _try_mutants(self, items: dict[str, pytest.Item], deadline: float, cap: float) -> None:
        files = {name.partition("::")[0] for name in items} & self.reaches.keys()
        imports = [name for path in sorted(files) for name in self.reaches[path].imports]
        mutated = [name_module(trial.mutant.path) for trial in self.trials if trial.waiting]
        for name in dict.fromkeys(imports + mutated):
            with suppress(ImportError):  # some tests write modules of their own
                importlib.import_module(name)
        warm_up_hypothesis()
        runner = TrialRunner(items, deadline)
        for limit in sorted({min(cap, limit) for limit in _CAPS}):
            pending = {i: one for i, one in enumerate(self.trials) if one.waiting and not one.caught_by}
            if not pending or time.monotonic() >= deadline:
                return
            print(f"Trying {len(pending)} mutants for up to {limit:g} CPU seconds each.", flush=True)
            advanced = map_on_cores(functools.partial(runner.advance, cap=limit), pending.values())
            for index, trial in zip(pending, advanced, strict=True):
                self.trials[index] = trial


def _share_redis(stack: ExitStack) -> None:
    from tests.support.servers.services import redis_for_tests  # it takes a second to load

    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="convoy-mutants-")))
    os.environ["CONVOY_TEST_REDIS"] = stack.enter_context(redis_for_tests(folder))
