"""`convoy init` splits a slow suite only if its shards work, with the real tools."""

import asyncio
import subprocess
import sys
import tomllib
from functools import partial
from unittest.mock import patch

import pytest

from codeconvoy.orchestrator.ui.cli.init import trial as init_trial
from codeconvoy.schemas.parts.named_checks import can_split
from codeconvoy.workers.checks import pieces
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.preflight import split_trial
from codeconvoy.workers.checks.runs import shards
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.spread import Split, Spread
from codeconvoy.workers.checks.whole_check import run_check
from codeconvoy.workers.ecosystems.project import REPORT_FILE
from codeconvoy.workers.ecosystems.python_projects import report_pytest
from tests.support.agents.agent_roles import SED_ROLE
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import repository, tree_of
from tests.support.worlds.hosted_fleet import HostedFleet
from tests.support.worlds.preparing import Project

PYTHON = f"env PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable}"  # plugins take long to load
PREPARE = "mkdir -p .venv/bin && install python.sh .venv/bin/python"
SIX_TESTS = "import pytest\n@pytest.mark.parametrize('n', range(6))\ndef test_it(n): pass\n"
PYTEST = {
    ".gitignore": ".venv\n",
    "python.sh": f'#!/bin/sh\nexec {PYTHON} "$@"\n',
    "requirements.txt": "pytest\n",
    "test_a.py": SIX_TESTS,
}
THRESHOLD = "def pytest_sessionfinish(session):\n    if session.testscollected < 2: session.exitstatus = 1\n"
"""Stands for a low threshold on coverage, which a third of the tests reach."""
ORDERED = "seen = []\ndef test_1(): seen.append(1)\ndef test_2(): assert seen\n"
NESTED = """
import subprocess, sys
def test_nested():
    assert b"6 passed" in subprocess.check_output([sys.executable, "-m", "pytest", "test_a.py"])
"""


def encoded(files):
    return {path: text.encode() for path, text in files.items()}


@pytest.fixture
def fleet(redis_server, tmp_path):
    with (
        patch.object(split_trial, "SLOW_SECONDS", 0),
        HostedFleet(redis_server, tmp_path, roles=SED_ROLE) as hosted,
    ):
        yield hosted


def init(fleet, files, *options):
    """Return the written check, and what `convoy init` has printed about it."""
    fleet.directory = repository(fleet.directory / "shop", encoded(files))
    done = fleet.convoy("init", "--agent", "sed", *options).good()
    return tomllib.loads((fleet.directory / "convoy.toml").read_text())["check"], " ".join(done.err.split())


def test_a_split_check_still_runs_whole_in_the_users_shell(fleet):
    check, printed = init(fleet, PYTEST, "--prepare", PREPARE)
    assert can_split(check), printed
    assert b"6 passed" in subprocess.check_output(f"{PREPARE} && {check}", shell=True, cwd=fleet.directory)
    assert list(fleet.directory.parent.glob("cache/**/*.shards")), "the first job finds the cost"


def test_a_suite_that_outlasts_the_trial_run_is_run_to_its_end(fleet):
    slow = "import time\ndef test_slow(): time.sleep(2)\n"
    with patch.object(init_trial, "run_preflight", partial(init_trial.run_preflight, seconds=1)):
        check, printed = init(fleet, PYTEST | {"test_b.py": slow}, "--prepare", PREPARE)
    assert "it was stopped" in printed
    assert can_split(check), printed


@pytest.mark.parametrize(
    ("files", "reason"),
    [({"conftest.py": THRESHOLD}, "shard 64 of 64 fails"), ({"test_b.py": ORDERED}, "of 3 fails")],
    ids=["threshold", "order"],
)
def test_a_check_stays_whole_if_a_shard_fails(fleet, files, reason):
    check, printed = init(fleet, PYTEST | files, "--prepare", PREPARE)
    assert not can_split(check)
    assert reason in printed.partition("the check stays whole, since")[2]


def test_ctrl_c_keeps_the_whole_check(fleet):
    with patch.object(init_trial, "try_split", side_effect=KeyboardInterrupt):
        check, _ = init(fleet, PYTEST, "--prepare", PREPARE)
    assert not can_split(check)


def run_in_shards(folder, files, options, count):
    project = Project(folder, encoded(files))
    check = report_pytest(f"{PYTHON} -m pytest {options}").split_check
    setup = CheckSetup(check=check, check_report=REPORT_FILE)
    commands = SnapshotCommands(project.preparations, setup, spread=Spread(split=Split({":": count})))
    return asyncio.run(run_check(commands, project.tree(), 200, Reuse.NONE))


@pytest.mark.parametrize("options", ["", "-p xdist.plugin -n 1"], ids=["plain", "xdist"])
def test_each_test_runs_once_and_its_own_pytest_runs_whole(tmp_path, options):
    outcome = run_in_shards(tmp_path, {"test_a.py": SIX_TESTS, "test_b.py": NESTED}, options, 2)
    assert (outcome.has_passed, outcome.tests_passed, outcome.counts.passed) == (True, 7, 7), outcome.output


def test_empty_shards_pass_only_if_another_one_has_a_test(tmp_path):
    outcome = run_in_shards(tmp_path, {"test_a.py": ""}, "", 2)
    assert outcome.cause == "exit status 0, but none of its shards has reported a test"


def go_package(name):
    test = f'package {name}\nimport "testing"\nfunc Test{name.upper()}(t *testing.T) {{\n'
    return {
        f"{name}/code.go": f'package {name}\nfunc Word() string {{ return "old" }}\n',
        f"{name}/code_test.go": test + 'if Word() != "old" { t.Fail() }\n}\n',
    }


@pytest.mark.go
@pytest.mark.journey
def test_a_job_checks_go_in_shards_and_rechecks_by_name(fleet):
    files = {"go.mod": "module shop.invalid/m\ngo 1.21\n", **go_package("a"), **go_package("b")}
    check, printed = init(fleet, files)
    assert can_split(check), printed
    fleet.share(*CORE, "sed")
    good, bad = "RUN sed -i s/old/new/ a/code.go a/code_test.go", "RUN sed -i s/old/bad/ b/code.go"
    with (
        patch.object(shards, "MIN_PIECE_SECONDS", 0.001),
        patch.object(pieces, "count_shards", return_value=3),
        patch.object(SnapshotCommands, "_run", autospec=True, side_effect=SnapshotCommands._run) as runs,
    ):
        job = fleet.convoy("run", good, bad, "--max-rounds", "1", "-o", "json").json()
    landed = tree_of(fleet.directory, job["branch"])
    assert (b"new" in landed["a/code.go"][1], b"old" in landed["b/code.go"][1]) == (True, True), job
    assert "shop.invalid/m/b::TestB" in str(job)
    assert shards.Shard(3, 3) in [call.kwargs.get("shard") for call in runs.call_args_list]
    assert ("TestA",) in [call.args[-1] for call in runs.call_args_list], "the old test runs by its name"
