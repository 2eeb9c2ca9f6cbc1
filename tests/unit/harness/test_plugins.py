"""The plugins in tests/support/runner, with the real pytest on a small project."""

import os
import re
import subprocess
import sys
import textwrap

import pytest

from tests import conftest
from tests.support.pages import ROOT
from tests.support.runner import reaper
from tests.support.runner.rotation import GUARANTEES, SHARES, choose_share
from tests.support.waits import WAIT_SECONDS


@pytest.fixture
def run_pytest(tmp_path):
    def run(plugins, files, *options):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text("import os, pytest\n" + textwrap.dedent(text))
        environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        loaded = [f"-ptests.support.runner.{name}" for name in plugins.split()]
        argv = [sys.executable, "-P", "-m", "pytest", "-q", "-pxdist.plugin", *loaded, *options]
        return subprocess.run(
            argv, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS
        )

    return run


@pytest.mark.extended
def test_make_test_leaves_out_slow_suites_and_outside_programs(run_pytest):
    unit = """
        def test_plain(): pass
        @pytest.mark.redis
        def test_server(): pass
        @pytest.mark.node
        def test_outside(): pass
    """
    slow = """
        def test_journey(): pass
        @pytest.mark.smoke
        def test_smoke(): pass
    """
    files = {"tests/unit/test_unit.py": unit, "tests/e2e/test_slow.py": slow}
    done = run_pytest("markers", files, "--collect-only", "-m", "not extended")
    assert re.findall(r"::test_(\w+)", done.stdout) == ["smoke", "plain", "server"]
    done = run_pytest("markers", files, "--collect-only", "-m", "journey")
    assert re.findall(r"::test_(\w+)", done.stdout) == ["journey"]


def test_the_two_targets_run_each_test_once():
    plan = subprocess.check_output(["make", "--dry-run", "test", "test-extended"], cwd=ROOT, text=True)
    assert re.findall(r"/pytest .* -m (.+?) --", plan) == ["'not extended'", "extended"]


def test_only_the_command_line_makes_a_run_rotate():
    environment = os.environ | {"ROTATE": "abc", "MAKEFLAGS": ""}
    argv = ["make", "--dry-run", "test-extended"]
    assert b"--rotate" not in subprocess.check_output(argv, cwd=ROOT, env=environment)
    assert b"--rotate def" in subprocess.check_output([*argv, "ROTATE=def"], cwd=ROOT, env=environment)


def test_make_starts_workers_only_for_the_cores_that_it_may_use():
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})
    try:
        plan = subprocess.check_output(["make", "--dry-run", "test"], cwd=ROOT, text=True)
    finally:
        os.sched_setaffinity(0, cores)
    assert " -n 1 " in plan


@pytest.mark.extended
def test_whatever_does_not_pass_is_a_failure(run_pytest):
    tests = """
        def test_skipped(): pytest.skip()
        @pytest.mark.xfail
        def test_expected_to_fail(): 1 / 0
        @pytest.fixture
        def redis_server(): pass
        def test_undeclared(request): request.getfixturevalue("redis_server")
    """
    files = {"test_it.py": tests, "test_file.py": "pytest.importorskip('missing')"}
    done = run_pytest("markers no_skips", files, "--continue-on-collection-errors")
    assert done.returncode == 1
    assert "lacks the marker redis" in done.stdout
    assert "2 failed, 1 passed, 2 errors in" in done.stdout


@pytest.mark.extended
def test_ten_commits_run_each_rotating_seed_once_and_each_other_seed_always(run_pytest):
    tests = """
        from tests.support.extended import rotated
        @pytest.mark.parametrize("seed", rotated(range(23), 2, once_failed=[7, 176]))
        def test_it(seed): pass
    """
    rotating = []
    for share in range(SHARES):
        done = run_pytest("rotation", {"test_it.py": tests}, f"--rotate={160 + share:x}", "-rp")
        seeds = [int(seed) for seed in re.findall(r"PASSED \S+\[(\d+)\]", done.stdout)]
        assert seeds[:4] == [0, 1, 7, 176]
        assert f"test_it.py::test_it: {seeds[4]} {seeds[5]}\n" in done.stdout
        rotating += seeds[4:]
    assert sorted(rotating) == [seed for seed in range(2, 23) if seed != 7]


@pytest.mark.extended
def test_a_share_has_even_and_odd_seeds(run_pytest):
    tests = """
        @pytest.mark.rotating
        @pytest.mark.parametrize("seed", range(20))
        def test_it(seed): pass
    """
    done = run_pytest("rotation", {"test_it.py": tests}, "--rotate=4", "--collect-only")
    assert sorted(int(seed) % 2 for seed in re.findall(r"test_it\[(\d+)\]", done.stdout)) == [0, 1]


def commit_all(directory, date):
    script = "git init -qb main; git add .; git -c user.name=a -c user.email=a@b commit -qm a --no-gpg-sign"
    environment = os.environ | {"GIT_COMMITTER_DATE": date}
    subprocess.run(["sh", "-ec", script], cwd=directory, env=environment, check=True)


@pytest.mark.extended
def test_a_guarantee_has_one_required_journey_and_changed_ones_lead_the_others(run_pytest, tmp_path):
    def collect(files, *options):
        return re.findall(r"^\S+::\S+$", run_pytest("rotation", files, "--co", *options).stdout, re.MULTILINE)

    guaranteed = GUARANTEES["a fresh clone passes"]
    path, name = guaranteed.split("::")
    journey = f"@pytest.mark.journey\n@pytest.mark.parametrize('n', range(3))\ndef {name}(n): pass\n"
    seeds = "@pytest.mark.rotating\ndef test_seed(): pass\ndef test_cheap(): pass"
    files = {f"test_{letter}.py": journey for letter in "abcdef"}
    everything = collect(files | {path: journey, "test_seeds.py": seeds})
    commit_all(tmp_path, "2020-01-01T12:00:00Z")

    required = collect({"test_e.py": f"{journey}# changed"}, "--rotate=1")
    assert [test.partition("[")[0] for test in required] == ["test_seeds.py::test_cheap", guaranteed]
    commit_all(tmp_path, "2020-01-02T12:00:00Z")
    optional = collect({}, "--rotate=1", "--optional")
    assert sorted(required + optional) == sorted(everything)
    assert optional[:3] == [f"test_e.py::{name}[{number}]" for number in range(3)]
    assert optional[-1] == "test_seeds.py::test_seed"

    of_other_commit = collect({}, "--rotate=2", "--optional")
    assert of_other_commit[:3] == optional[:3]
    assert of_other_commit[3:9] != optional[3:9]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("minutes", "audit", "status", "ending"),
    [
        (600, True, 0, "0 tests left out\n3 passed in"),
        (30, True, 0, "2  test_it.py\n2 tests left out\n1 passed in"),
        (30, False, 1, "2 tests left out\n1 passed, 1 error in"),
        (0, True, 0, "3 tests left out\nno tests ran in"),
    ],
)
def test_no_test_starts_when_the_time_is_up(run_pytest, minutes, audit, status, ending):
    tests = f"""
        import time
        @pytest.fixture(scope="module")
        def fleet():
            yield
            assert {audit}
        @pytest.mark.parametrize("number", range(3))
        def test_of_an_hour(fleet, number):
            time.monotonic = lambda before=time.monotonic: before() + 3600
    """
    done = run_pytest("time_budget", {"test_it.py": tests}, "-n1", "-rN", f"--minutes={minutes}")
    assert ending in done.stdout
    assert done.returncode == status


def test_a_commit_has_the_share_of_its_run_in_ci_and_must_be_named_by_its_id():
    assert choose_share("d462f44d" + "0" * 32) == choose_share("d462f44d")
    with pytest.raises(pytest.UsageError, match="git rev-parse HEAD"):
        choose_share("HEAD")


@pytest.mark.extended
def test_the_reaper_starts_in_any_directory(tmp_path):
    argv = [*reaper.PREFIX, "/bin/sh", "-c", "exit 7"]
    assert subprocess.run(argv, cwd=tmp_path, env={}, timeout=WAIT_SECONDS).returncode == 7


@pytest.mark.extended
def test_a_file_is_charged_for_the_processes_that_it_has_orphaned(run_pytest):
    tests = """
        import subprocess, sys
        def test_it():
            burn = "import time\\nwhile time.process_time() < 0.5: pass"
            # The shell ends at once, and the pipe closes when the orphan does.
            subprocess.run(["sh", "-c", '"$0" -c "$1" &', sys.executable, burn], stdout=subprocess.PIPE)
    """
    files = {"test_a.py": "def test_it(): pass", "test_b.py": tests, "test_c.py": "def test_it(): pass"}
    done = run_pytest("cpu_report", files, "-n", "1")
    costs = re.findall(r"^ +(\d+\.\d)  (test_\w\.py)$", done.stdout, re.MULTILINE)
    assert [name for seconds, name in costs if float(seconds) >= 0.4] == ["test_b.py"]
    assert "CPU minutes in all" in done.stdout


def test_the_repository_of_a_git_hook_is_hidden_from_the_tests(monkeypatch):
    monkeypatch.setenv("GIT_DIR", "/nonexistent")
    monkeypatch.setenv("GIT_INDEX_FILE", "/nonexistent")
    conftest.pytest_configure()
    assert not {"GIT_DIR", "GIT_INDEX_FILE"} & set(os.environ)


def test_every_folder_with_tests_is_run_once(pytestconfig):
    folders = {f"tests/{path.relative_to(ROOT).parts[1]}" for path in ROOT.glob("tests/**/test_*.py")}
    left_out = {"tests/agents", "tests/data"}  # `make agents` runs the first
    assert sorted(pytestconfig.getini("testpaths")) == sorted(folders - left_out)
