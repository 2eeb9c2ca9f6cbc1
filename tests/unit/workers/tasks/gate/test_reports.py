"""The gate with a real pytest in the sandbox: reports, `recheck`, and the commits of a batch."""

import asyncio
import sys

import pytest

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.gate_records import GateSettings
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import Edit, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.checkouts.snapshots import Snapshots
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.tasks.gate.checker import SandboxChecker
from codeconvoy.workers.tasks.gate.gate import Gate
from codeconvoy.workers.tasks.gate.recorded_checks import RecordedChecks
from tests.support.git_repos import git, repository
from tests.support.git_world import GitWorld

pytestmark = pytest.mark.sandbox

TESTS = b"""from os.path import exists
def test_old(): assert exists("fix")
def test_new(): assert not exists("bug")
"""
PYTEST = f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable} -m pytest --junitxml=report.xml"


def test_on_a_red_head_the_new_failure_alone_finds_its_cause(tmp_path):
    repo = repository(tmp_path / "repo", {"tests/test_it.py": TESTS})
    world = GitWorld(repo)
    world.imported(check=PYTEST, gate=GateSettings(seconds=120, check_report="report.xml", recheck=PYTEST))
    for name in ("bug", "other", "fix"):
        edit = Edit(path=name, base=None, result=Entry(blob=blob_id(b"x")), content=b"x")
        proposed = Proposed(
            snapshot=0, edits=(edit,), terms=Terms(is_gated=True), result=Worked(), message=name
        )
        world.log.add(world.record(proposed, name))
    files = FileReader(world.log, world.cache)
    checks = RecordedChecks(SandboxChecker(Snapshots(files), Preparations(world.cache)), world.access.writer)
    queued = world.log.workspace
    asyncio.run(Gate(files, world.log, checks).serve(queued.name, queued.gate.queue[-1].proposal))
    output = world.log.workspace.round("bug").answer.check_output
    assert "collected 1 item\n" in output
    assert output.endswith("only with it: tests.test_it::test_new")
    world.publish()
    log = git(repo, "log", "--format=%s:%(trailers:key=Convoy-Check,valueonly)", "main..out")
    assert log.split() == ["fix:passed", "other:"]
