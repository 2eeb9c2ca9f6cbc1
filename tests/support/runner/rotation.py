"""A pytest plugin that divides the extended tests for CI, which has no time for all of them.

`--rotate COMMIT` selects the required tests:

1. Each test that is no journey, but only a tenth of the variants with the marker `rotating`.
2. One journey for each guarantee, from guarantees.toml.

With `--optional` it selects all others instead, in the order in which they deserve the remaining time:

3. The journeys of changed files.
4. The other journeys. The commit shuffles them by file, since the tests of a file share a fleet.
5. The other variants.

time_budget.py ends that run, and reports the tests that it did not reach.
"""

import hashlib
import itertools
import tomllib
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

import pytest

from tests.support.changes import list_changed_files

SHARES = 10
GUARANTEES: dict[str, str] = tomllib.loads(Path(__file__).with_name("guarantees.toml").read_text())


def choose_share(commit: str) -> int:
    """Return the share that a commit's id selects, from 0 to `SHARES` - 1."""
    try:
        return int(commit[:8], 16) % SHARES  # `.ci/run` passes eight digits
    except ValueError:
        raise pytest.UsageError(f"--rotate needs a commit's id. Run `git rev-parse {commit}`") from None


def _deal_shares() -> Iterator[int]:
    """Yield the share of each variant of a test.

    Each round starts one share later. Otherwise a share would have only even or only odd seeds, and some
    tests choose their mode by that.
    """
    for first in itertools.count():
        for offset in range(SHARES):
            yield (first + offset) % SHARES


def _draw_lot(commit: str, name: str) -> bytes:
    return hashlib.sha256(f"{commit[:8]} {name}".encode()).digest()


def choose_required(items: Sequence[pytest.Item], commit: str) -> set[pytest.Item]:
    """Return the tests that run however long they take: rules 1 and 2."""
    shares = defaultdict(_deal_shares)
    journeys = defaultdict(list)
    required = set()
    for item in items:
        test = item.nodeid.partition("[")[0]
        if item.get_closest_marker("rotating"):
            if next(shares[test]) == choose_share(commit):
                required.add(item)
        elif item.get_closest_marker("journey"):
            journeys[test].append(item)
        else:
            required.add(item)
    for test in journeys.keys() & GUARANTEES.values():
        required.add(min(journeys[test], key=lambda variant: _draw_lot(commit, variant.nodeid)))
    return required


def order_optional(items: Sequence[pytest.Item], commit: str, changed: Collection[str]) -> list[pytest.Item]:
    """Sort the tests that run only if there is time: rules 3 to 5."""

    def rank(item: pytest.Item) -> tuple[bool, bool, bytes]:
        path = item.nodeid.partition("::")[0]
        is_further_variant = item.get_closest_marker("rotating") is not None
        return is_further_variant, path not in changed, _draw_lot(commit, path)

    return sorted(items, key=rank)


class _Rotation:
    def __init__(self, commit: str) -> None:
        self._commit = commit
        self._share = choose_share(commit)
        self._variants: dict[str, list[str]] = defaultdict(list)

    @pytest.hookimpl(tryfirst=True)  # before `-k` and `-m`, which must not change a variant's share
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        required = choose_required(items, self._commit)
        optional = [item for item in items if item not in required]
        if config.getoption("optional"):
            items[:] = order_optional(optional, self._commit, list_changed_files(config.rootpath))
            config.hook.pytest_deselected(items=list(required))
        else:
            items[:] = [item for item in items if item in required]
            config.hook.pytest_deselected(items=optional)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" and "rotating" in report.keywords:
            test, _, variant = report.nodeid.partition("[")
            self._variants[test].append(variant.removesuffix("]"))

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if terminalreporter.config.getoption("optional"):
            return
        terminalreporter.section(f"commit {self._commit[:8]} selects share {self._share + 1} of {SHARES}")
        for test, variants in sorted(self._variants.items()):
            terminalreporter.line(f"{test}: {' '.join(variants)}")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options `--rotate` and `--optional`."""
    parser.addoption("--rotate", metavar="COMMIT", help="run only the tests that CI requires of this commit")
    parser.addoption("--optional", action="store_true", help="with --rotate: run the other tests instead")


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker `rotating`, and rotate if a commit is named."""
    config.addinivalue_line("markers", "rotating: a further seed or a benchmark; CI runs a share of them")
    if commit := config.getoption("rotate"):
        config.pluginmanager.register(_Rotation(commit))
