"""`make demo` shows a plan, a conflict and a repair after the gate, and ends with a green branch."""

import json
import os
import subprocess
import sys
from pathlib import Path

from tests.support.pages import ROOT
from tests.support.processes.own_fleet import link_jars
from tests.support.samples.git_repos import git
from tests.support.waits import WAIT_SECONDS


def test_the_demo_shows_what_it_announces(tmp_path):
    link_jars(cache := tmp_path / "cache")
    environment = {
        "HOME": str(tmp_path),
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "CONVOY_CACHE": str(cache),
    }
    argv = ["sh", ROOT / "docs/examples/demo.sh", tmp_path / "my demo"]
    done = subprocess.run(
        argv,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=WAIT_SECONDS,
    )
    assert done.returncode == 0, done.stdout
    for shown in (
        "At once: discount, shipping, thousands",
        "2 turns: conflict in cart.py",
        "2 turns: failed check",
        "succeeded · 3 of 3 ready · check passes",
        "Ran 3 tests",
    ):
        assert shown in done.stdout
    status = subprocess.check_output(
        ["convoy", "status", "-o", "json"], cwd=tmp_path / "my demo/shop", env=environment
    )
    [job] = json.loads(status)["jobs"]
    assert job["tally"]["failed_checks"] == 1, "the gate has found the fault, and not the agent's own check"
    assert sorted(git(tmp_path / "my demo/clone", "log", "--format=%s").splitlines()) == [
        "Add a discount to total()",
        "Add shipping to total()",
        "Group thousands in prices",
        "Open the shop",
    ]
