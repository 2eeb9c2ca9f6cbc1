"""A pytest plugin for CI, which runs only a share of the further seeds and of the benchmarks' smoke tests.

With `--rotate COMMIT`, a tenth of the variants with the marker `rotating` run. Without it, all of them do.
"""

import itertools
from collections import defaultdict
from collections.abc import Iterator

import pytest

SHARES = 10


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


class _Rotation:
    def __init__(self, commit: str) -> None:
        self._commit = commit
        self._share = choose_share(commit)
        self._variants: dict[str, list[str]] = defaultdict(list)

    @pytest.hookimpl(tryfirst=True)  # before `-k` and `-m`, which must not change a variant's share
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        shares = defaultdict(_deal_shares)
        kept = []
        left_out = []
        for item in items:
            test = item.nodeid.partition("[")[0]
            if item.get_closest_marker("rotating") and next(shares[test]) != self._share:
                left_out.append(item)
            else:
                kept.append(item)
        items[:] = kept
        config.hook.pytest_deselected(items=left_out)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" and "rotating" in report.keywords:
            test, _, variant = report.nodeid.partition("[")
            self._variants[test].append(variant.removesuffix("]"))

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.section(f"commit {self._commit[:8]} selects share {self._share + 1} of {SHARES}")
        for test, variants in sorted(self._variants.items()):
            terminalreporter.line(f"{test}: {' '.join(variants)}")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option `--rotate`."""
    parser.addoption("--rotate", metavar="COMMIT", help="run only this commit's share of the rotating tests")


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker `rotating`, and rotate if a commit is named."""
    config.addinivalue_line("markers", "rotating: a further seed or a benchmark; CI runs a share of them")
    if commit := config.getoption("rotate"):
        config.pluginmanager.register(_Rotation(commit))
