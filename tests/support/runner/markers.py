"""A pytest plugin that derives the markers of each test, and gives the test only what they declare."""

import os
from collections.abc import Iterator

import pytest

from codeconvoy.workers.sandbox.sandbox import bubblewrap
from codeconvoy.workers.sandbox.toolchains import toolchains
from tests.support.runner.needs import BY_FIXTURE, BY_SUITE, NEEDS, OUTSIDE, PRODUCT
from tests.support.runner.search_path import missing_programs, program_folder, search_path

SLOW_SUITES = ("e2e", "faults", "integration", "sandbox")
"""Their tests start fleets or sandboxes, so they all have the marker `slow`."""
JOURNEY_NEEDS = frozenset({"agents", "browser", "gitea", "kafka"})
"""An extended test with one of these needs has the marker `journey`."""
_LAST_ON_PATH = toolchains._LAST_ON_PATH


def needs_of(item: pytest.Item) -> frozenset[str]:
    """Return the names of a test's needs."""
    return frozenset(marker.name for marker in item.iter_markers() if marker.name in NEEDS)


def pytest_configure(config: pytest.Config) -> None:
    """Register `extended`, `journey`, `slow`, `smoke`, and a marker for each need."""
    config.addinivalue_line("markers", "extended: a costly test or a further seed; left to `make test-all`")
    config.addinivalue_line("markers", "journey: an extended test that CI runs only if it has the time")
    config.addinivalue_line("markers", "slow: a file of costly tests, `extended` unless they are `smoke`")
    config.addinivalue_line("markers", "smoke: one of the few tests of a slow file that `make test` runs")
    for name in NEEDS:
        target = "test" if name in PRODUCT else "test-all"
        config.addinivalue_line("markers", f"{name}: a need of the test; `make {target}` provides it")


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark a test with the needs of its suite and of its fixtures, and by its cost."""
    suite = item.nodeid.removeprefix("tests/").partition("/")[0]
    by_fixture = [BY_FIXTURE.get(name, ()) for name in getattr(item, "fixturenames", ())]
    for need in set(BY_SUITE.get(suite, ())).union(*by_fixture):
        item.add_marker(need)
    if suite in SLOW_SUITES:
        item.add_marker("slow")
    is_slow = item.get_closest_marker("slow") and not item.get_closest_marker("smoke")
    if is_slow or not needs_of(item).isdisjoint(OUTSIDE):
        item.add_marker("extended")
    if item.get_closest_marker("extended") and not needs_of(item).isdisjoint(JOURNEY_NEEDS):
        item.add_marker("journey")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Hide each program that a test has not declared, before its fixtures are made."""
    needs = needs_of(item)
    if missing := missing_programs(needs):
        pytest.fail(f"Not installed: {', '.join(missing)}. Run `make programs`", pytrace=False)
    os.environ["PATH"] = search_path(needs)
    # A sandbox with the default policy ignores the worker's PATH.
    toolchains._LAST_ON_PATH = (str(program_folder(needs)), *_LAST_ON_PATH)
    if "sandbox" not in needs:
        bubblewrap.cache_clear()


@pytest.fixture(autouse=True)
def _declared_servers(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a test that got a server through `getfixturevalue` without having its marker."""
    yield
    used = {BY_FIXTURE[name][0] for name in request.fixturenames if name in BY_FIXTURE}
    if undeclared := used - needs_of(request.node):
        pytest.fail(f"The test lacks the marker {' and '.join(sorted(undeclared))}", pytrace=False)
