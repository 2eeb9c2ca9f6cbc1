"""How `tests.run` counts, with the real pytest on a small project."""

import os
import re
import textwrap

import pytest

from tests import conftest, run
from tests.support.pages import ROOT
from tests.support.runner.results import read_results

TESTS = """
    import os, pytest

    def test_plain(): pass

    @pytest.mark.redis
    def test_server(): pass

    @pytest.mark.redis
    @pytest.mark.node
    def test_outside(): pass

    @pytest.mark.extended
    def test_repeat(): pass

    @pytest.mark.extended
    @pytest.mark.node
    def test_outside_repeat(): pass
"""


@pytest.fixture
def summary(tmp_path, monkeypatch):
    def summarize(selection, more="", options=()):
        (tmp_path / "tests/unit").mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests/unit/test_it.py").write_text(textwrap.dedent(TESTS) + textwrap.dedent(more))
        monkeypatch.chdir(tmp_path)
        plugins = "xdist.plugin,tests.support.runner.markers,tests.support.runner.results"
        environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_PLUGINS": plugins}
        environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        suites = run.Suites(tmp_path, ("-m", run.SELECTIONS[selection], *options), environment)
        suites.run("unit")
        return list(run.summary(suites.results(), selection, 0))

    return summarize


@pytest.mark.extended
@pytest.mark.parametrize("options", [(), ("-n", "2")])
def test_the_tests_that_were_left_out_are_named_with_their_target(summary, options):
    assert summary("quick", options=options)[-4:] == [
        "left to `make test`: 1 tests that need redis (1)",
        "left to `make test-all`: 1 slower tests in unit (1)",
        "left to `make test-all`: 2 tests that need node (2)",
        "1 passed, 0 failed in 0 s",
    ]


def test_ci_runs_each_test_once(summary, tmp_path):
    steps = re.findall(r"^step make (test\S*)", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    selected = []
    for step in steps:
        summary(step.removeprefix("test-"), options=["--collect-only"])
        selected += [result.name for result in read_results(tmp_path / "unit") if result.outcome == "pending"]
        (tmp_path / "unit").unlink()
    assert len(selected) == len(set(selected)) == TESTS.count("def test_")


@pytest.mark.parametrize(
    ("more", "message", "counts"),
    [
        ("def test_it(): pytest.skip()", "it was skipped", "2 passed, 1 failed"),
        ("def test_it(): os.kill(os.getpid(), 9)", "SIGKILL, and 1 tests did not run", "2 passed, 1 failed"),
        ("def test_it(request): request.addfinalizer(lambda: 1 / 0)", "by zero", "2 passed, 1 failed"),
        ("os._exit(0)", "status 0", "0 passed, 1 failed"),
        ("import missing", "No module named", "0 passed, 1 failed"),
        (
            """
            @pytest.fixture
            def redis_server(): pass
            def test_it(request): request.getfixturevalue("redis_server")
            """,
            "lacks the marker redis",
            "2 passed, 1 failed",
        ),
    ],
)
def test_whatever_does_not_pass_is_a_failure(summary, more, message, counts):
    lines = summary("test", more)
    assert message in lines[lines.index("\nfailures") + 1]
    assert lines[-1].startswith(counts)


@pytest.mark.parametrize("options", [(), ("-n", "1")])
def test_the_time_of_a_test_includes_its_fixtures_once(summary, tmp_path, options):
    (tmp_path / "conftest.py").write_text(
        "import pytest\n"
        "@pytest.hookimpl(wrapper=True)\n"
        "def pytest_runtest_makereport():\n"
        "    report = yield\n"
        "    report.duration = {'setup': 100, 'call': 20, 'teardown': 3}[report.when]\n"
        "    return report\n"
    )
    assert "  123.0 s  tests/unit/test_it.py::test_plain" in summary("quick", options=options)


def test_a_suite_that_hangs_outside_of_a_test_is_stopped(summary, monkeypatch):
    monkeypatch.setattr(run, "SILENT_SECONDS", 1)
    lines = summary("test", "import signal; signal.pause()")
    assert "tests/unit: pytest had no result for 1 s, and was stopped" in lines


def test_the_repository_of_a_git_hook_is_hidden_from_the_tests(monkeypatch):
    monkeypatch.setenv("GIT_DIR", "/nonexistent")
    monkeypatch.setenv("GIT_INDEX_FILE", "/nonexistent")
    conftest.pytest_configure()
    assert not {"GIT_DIR", "GIT_INDEX_FILE"} & set(os.environ)


def test_every_folder_with_tests_is_run_once():
    root = ROOT / "tests"
    folders = {path.relative_to(root).parts[0] for path in root.rglob("test_*.py")}
    assert sorted(run.SUITES) == sorted(folders - {"agents", "data"})  # `make agents` runs those
