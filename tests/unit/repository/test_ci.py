"""The verdict of `.ci/run`, with a stand-in for make."""

import os
import subprocess

import pytest

from tests.support.pages import ROOT
from tests.support.waits import WAIT_SECONDS


def run_ci(directory, pattern, action):
    """Run CI with a make that does something if its arguments match a pattern, and passes otherwise."""
    make = directory / "make"
    make.write_text(f'#!/bin/sh\ncase "$*" in {pattern}) {action};; esac\n')
    make.chmod(0o755)
    environment = os.environ | {"PATH": f"{directory}{os.pathsep}{os.environ['PATH']}"}
    return subprocess.run(
        [ROOT / ".ci/run"], env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS
    )


def test_the_counts_of_all_steps_are_added(tmp_path):
    done = run_ci(tmp_path, "test*", "echo '50 passed, 0 failed in 1 s'")
    assert done.returncode == 0
    assert done.stdout.endswith("\n108 passed, 0 failed\n")


@pytest.mark.parametrize(
    ("pattern", "action"),
    [
        ("docs", "exit 2"),
        ("test", "echo '5 passed, 1 failed in 1 s'; exit 2"),
        ("test", "echo '5 passed, 0 failed in 1 s'; kill -9 $$"),
        ("*OWN_FLEET*", "exit 2"),
        ("*OWN_FLEET*", "kill -9 $PPID"),  # the shell of the step in the background
    ],
)
def test_a_step_that_fails_or_is_killed_fails_the_run(tmp_path, pattern, action):
    done = run_ci(tmp_path, pattern, action)
    assert done.returncode == 1
    assert done.stdout.count(": FAILED\n") == 1
    assert done.stdout.endswith(" passed, 1 failed\n")
