"""The verdict of `.ci/run`, with stand-ins for make and git."""

import os
import re
import subprocess

import pytest

from tests.support.pages import ROOT
from tests.support.waits import WAIT_SECONDS


def run_ci(directory, pattern, action, *options, commit="0" * 40):
    """Run CI with a make that does something if its arguments match a pattern, and passes otherwise."""
    for name, script in (("make", f'case "$*" in {pattern}) {action};; esac'), ("git", f"echo {commit}")):
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    environment = os.environ | {"PATH": f"{directory}{os.pathsep}{os.environ['PATH']}"}
    argv = [ROOT / ".ci/run", *options]
    return subprocess.run(
        argv, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS, process_group=0
    )


def test_the_counts_of_all_steps_are_added(tmp_path):
    done = run_ci(tmp_path, "test*", "echo '50 passed, 3 warnings in 61.20s (0:01:01)'")
    assert done.returncode == 0
    assert done.stdout.endswith("\n104 passed, 0 failed\n")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("pattern", "action"),
    [
        ("docs", "exit 2"),
        ("test", "echo '1 failed, 5 passed in 1.00s'; exit 2"),
        ("test", "echo '5 passed in 1.00s'; kill -9 $$"),
        ("test", "echo '5 passed, 1 error in 1.00s'; exit 2"),
        ("soak*", "exit 2"),
    ],
)
def test_a_step_that_fails_or_is_killed_fails_the_run(tmp_path, pattern, action):
    done = run_ci(tmp_path, pattern, action)
    assert done.returncode == 1
    assert done.stdout.count(": FAILED\n") == 1
    assert done.stdout.endswith(" passed, 1 failed\n")


def test_ctrl_c_lets_the_step_finish_its_output_and_starts_no_other(tmp_path):
    # A pipe holds less than these numbers, so tee has started when the signal is sent.
    done = run_ci(tmp_path, "test", "seq 30000; trap '' INT; kill -INT 0; echo stopped; exit 2")
    assert done.returncode == 130
    assert done.stdout.endswith("\nstopped\n")


def test_commits_take_the_soaks_in_turn_and_one_option_runs_everything(tmp_path):
    def steps(target, *options, commit="0" * 40):
        output = run_ci(tmp_path, "nothing", "true", *options, commit=commit).stdout
        return re.findall(rf"^===== make {target} ?(.*) =====$", output, re.MULTILINE)

    soaks = steps("soak", "--all")
    assert len(set(soaks)) == 8
    assert [steps("soak", commit=f"{number:016x}") for number in range(8)] == [[soak] for soak in soaks]
    assert steps("test-extended", "--all") == [""]
    assert steps("test-extended", commit="d462f44d" * 5) == ["ROTATE=d462f44d"]
