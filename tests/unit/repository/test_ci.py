"""The steps and the verdict of `.ci/run`, in a small repository with stand-ins for make and the clock."""

import os
import re
import shutil
import subprocess

import pytest

from tests.support.pages import ROOT
from tests.support.runner.rotation import GUARANTEES
from tests.support.waits import WAIT_SECONDS


@pytest.fixture
def run_ci(tmp_path):
    """Run CI with a make that does something if its arguments match a pattern, and passes otherwise."""
    clone = tmp_path / "clone"
    shutil.copytree(ROOT / ".ci", clone / ".ci")
    shutil.copy(ROOT / ".gitignore", clone)
    setup = "git init -q; git add .; git -c user.name=a -c user.email=a@b commit -qm a --no-gpg-sign"
    subprocess.run(["sh", "-ec", setup], cwd=clone, check=True)

    def run(*options, pattern="nothing", action="true", commit="0" * 40):
        (tmp_path / "seconds").write_text("0")
        scripts = {
            "make": f'case "$*" in {pattern}) {action};; esac',
            "git": f'[ "$1" = rev-parse ] && echo {commit} || exec {shutil.which("git")} "$@"',
            "date": "cat ../seconds",
        }
        for name, script in scripts.items():
            (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
            (tmp_path / name).chmod(0o755)
        environment = os.environ | {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}"}
        argv = [clone / ".ci/run", *options]
        return subprocess.run(
            argv, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS, process_group=0
        )

    return run


def steps(done, target=""):
    return re.findall(rf"^===== make {target} ?(.*) =====$", done.stdout, re.MULTILINE)


def test_the_counts_of_all_steps_are_added(run_ci):
    done = run_ci(pattern="test*", action="echo '50 passed, 3 warnings in 61.20s (0:01:01)'")
    assert done.returncode == 0
    assert done.stdout.endswith("\n100 passed, 0 failed\n")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("pattern", "action"),
    [
        ("docs", "exit 2"),
        ("test", "echo '1 failed, 5 passed in 1.00s'; exit 2"),
        ("test", "echo '5 passed in 1.00s'; kill -9 $$"),
        ("test", "echo '5 passed, 1 error in 1.00s'; exit 2"),
        ("soak*", "exit 2"),
        ("journeys*", "exit 2"),
    ],
)
def test_a_step_that_fails_or_is_killed_fails_the_run(run_ci, pattern, action):
    done = run_ci(pattern=pattern, action=action)
    assert done.returncode == 1
    assert done.stdout.count(": FAILED\n") == 1
    assert done.stdout.endswith(" passed, 1 failed\n")


def test_ctrl_c_lets_the_step_finish_its_output_and_starts_no_other(run_ci):
    # A pipe holds less than these numbers, so tee has started when the signal is sent.
    done = run_ci(pattern="test", action="seq 30000; trap '' INT; kill -INT 0; echo stopped; exit 2")
    assert done.returncode == 130
    assert done.stdout.endswith("\nstopped\n")


@pytest.mark.parametrize(("used", "rest"), [(20, 21), (50, 0)])
def test_journeys_get_the_time_that_the_required_steps_leave(run_ci, used, rest):
    done = run_ci(pattern="test", action=f"echo {60 * used} > ../seconds", commit="d462f44d" * 5)
    assert steps(done, "test-extended") == ["ROTATE=d462f44d"]
    assert steps(done)[-1] == f"journeys ROTATE=d462f44d MINUTES={rest}"
    assert ("WARNING" in done.stdout) == (rest == 0)


def test_what_was_left_out_is_named_and_not_counted(run_ci):
    done = run_ci(pattern="journeys*", action="echo 70 tests left out; echo no tests ran in 1.00s")
    assert "\n  70 tests" in done.stdout
    assert done.stdout.count("\n  make soak ") == 7
    assert done.stdout.endswith("\n0 passed, 0 failed\n")


@pytest.mark.extended
def test_commits_take_the_soaks_one_by_one_and_one_option_runs_everything(run_ci, pytestconfig):
    done = run_ci("--all")
    suites = [option.replace("SUITE=", "tests/") for option in steps(done, "test-extended")]
    assert sorted(suites) == sorted(pytestconfig.getini("testpaths"))
    assert "newest-sdks" in steps(done)
    soaks = steps(done, "soak")
    assert len(set(soaks)) == 8
    for number, soak in enumerate(soaks):
        assert steps(run_ci(commit=f"{number:016x}"), "soak") == [soak]


@pytest.mark.extended
def test_a_whole_run_is_resumed_until_a_file_changes(run_ci, tmp_path):
    action = "echo '5 passed in 1.00s'; case $* in *=faults) exit 2;; *TEAMS*) kill -INT 0;; esac"
    interrupted = run_ci("--all", pattern="test*|*TEAMS*", action=action)
    assert interrupted.returncode == 130

    resumed = run_ci("--all")
    assert steps(resumed) == ["setup", "programs", "test-extended SUITE=faults", steps(interrupted)[-1]]
    assert resumed.stdout.endswith("\n40 passed, 0 failed\n")

    (tmp_path / "clone/new.py").touch()
    assert steps(run_ci("--all")) == steps(interrupted)


@pytest.mark.extended
def test_a_step_does_not_count_if_a_file_changes_meanwhile(run_ci, tmp_path):
    assert run_ci("--all", pattern="test", action="touch new.py").returncode == 1
    (tmp_path / "clone/new.py").unlink()
    assert steps(run_ci("--all"))[:2] == ["setup", "test"]


def test_each_guarantee_has_a_test_that_always_runs():
    page = (ROOT / "docs/design/guarantees.md").read_text()
    guarantees = re.findall(r"^\*\*(.+?)\*\*", page, re.MULTILINE | re.DOTALL)
    assert guarantees
    assert [text for text in guarantees if not any(words in text for words in GUARANTEES)] == []
    for test in GUARANTEES.values():
        path, name = test.split("::")
        assert f"def {name}(" in (ROOT / path).read_text(), test
