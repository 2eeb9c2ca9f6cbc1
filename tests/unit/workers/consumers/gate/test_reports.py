"""The gate with a real pytest in the sandbox: reports, `recheck`, and the commits of a batch."""

import asyncio
import sys

import pytest

from codeconvoy.orchestrator.views.tasks.versions import runs_in
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.gate_records import GateSettings, HeadChecked
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.schemas.proposals import Edit, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.checks import time_limits
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.whole_check import run_check
from codeconvoy.workers.consumers.gate.checker import SandboxChecker
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.machine.relocation import Relocation, relocatable
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.tasks.command_outputs import CommandOutputs, read_log, read_output
from tests.support.samples.git_repos import git, repository
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.git_world import GitWorld

pytestmark = pytest.mark.sandbox

TESTS = b"""from os.path import exists
def test_old(): assert exists("fix")
def test_new(): assert not exists("bug")
"""
PYTEST = f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable} -m pytest --junitxml=report.xml"


def serve(tmp_path, files, proposals, check=PYTEST, report="report.xml", recheck="", **terms):
    """Queue proposals of whole files, by name, and run the gate until they have left the queue."""
    world = GitWorld(repository(tmp_path / "repo", files))
    world.imported(check=check, gate=GateSettings(seconds=120, check_report=report, recheck=recheck))
    for name, written in proposals.items():
        edits = tuple(
            Edit(
                path=path,
                base=Entry(blob=blob_id(files[path])) if path in files else None,
                result=Entry(blob=blob_id(content)),
                content=content,
            )
            for path, content in written.items()
        )
        proposed = Proposed(
            snapshot=0, edits=edits, terms=Terms(is_gated=True, **terms), result=Worked(), message=name
        )
        world.log.add(world.record(proposed, name))
    reader = FileReader(world.log, world.cache)
    outputs = CommandOutputs(world.access.writer, str, world.log)
    checker = SandboxChecker(Snapshots(reader), Preparations(world.cache), outputs)
    checks = RecordedChecks(checker, world.access.writer)
    queued = world.log.workspace
    asyncio.run(Gate(reader, world.log, checks).serve(queued.name, queued.gate.queue[-1].proposal))
    return world


@pytest.mark.extended
def test_on_a_red_head_the_new_failure_alone_finds_its_cause(tmp_path):
    proposals = {name: {name: b"x"} for name in ("bug", "other", "fix")}
    world = serve(tmp_path, {"tests/test_it.py": TESTS}, proposals, recheck=PYTEST)
    answer = world.log.workspace.round("bug").answer
    assert answer.check_output.startswith("AssertionError")
    assert answer.check_output.count("tests.test_it::") == 1
    assert answer.check_cause == "tests.test_it::test_new failed"
    assert answer.failed_tests.names == ("tests.test_it::test_new",)
    world.publish()
    assert git(tmp_path / "repo", "log", "--format=%s", "main..out").split() == ["fix", "other"]
    assert [change.stamp.is_green for change in world.log.landed] == [False, True]


@pytest.mark.extended
def test_after_a_landing_on_a_red_head_only_the_remaining_failures_are_quoted(tmp_path):
    world = serve(tmp_path, {"tests/test_it.py": TESTS, "bug": b"x"}, {"fix": {"fix": b"x"}})
    gate = world.log.workspace.gate
    assert (gate.red, gate.red_cause) == (1, "tests.test_it::test_new failed")
    assert (gate.red_counts.passed, gate.red_counts.failed) == (1, 1)
    assert ("test_new" in gate.red_output, "test_old" in gate.red_output) == (True, False)


@pytest.mark.extended
def test_mending_an_import_lands_and_breaking_one_does_not(tmp_path):
    files = {"test_it.py": b"import jsno\n" + TESTS, "test_other.py": b"def test_fine(): pass\n"}
    proposals = {"mends": {"test_it.py": TESTS}, "breaks": {"test_other.py": b"import jsno\n"}}
    workspace = serve(tmp_path, files, proposals).log.workspace
    assert (workspace.changes, workspace.round("breaks").answer.check_cause) == (1, "test_other failed")


def test_a_module_whose_report_vanishes_is_a_new_failure(tmp_path):
    files = {
        "a/made": b'<testsuite><testcase name="old"><failure/></testcase></testsuite>',
        "b/made": b'<testsuite><testcase classname="shop.CartTest" name="adds"/></testsuite>',
    }
    check = "cp a/made a/TEST-A.xml; test -e typo || cp b/made b/TEST-shop.CartTest.xml; exit 1"
    workspace = serve(tmp_path, files, {"typo": {"typo": b"x"}}, check, "*/TEST-*.xml").log.workspace
    assert workspace.round("typo").answer.check_cause == "shop.CartTest::adds did not run"
    assert workspace.round("typo").answer.failed_tests is None


@pytest.mark.extended
def test_a_service_that_fails_on_the_head_too_blames_nobody_and_lets_nothing_land(tmp_path, monkeypatch):
    monkeypatch.setattr(time_limits, "PATIENCE_SECONDS", 0)
    monkeypatch.setattr(time_limits, "MIN_PAUSE_SECONDS", 0)
    world = GitWorld(repository(tmp_path / "repo", {"a.txt": b"a\n"}))
    service = ServiceSpec(start="echo out of disk; exit 1", ready="false")
    world.imported(check="true", gate=GateSettings(seconds=int(WAIT_SECONDS), services={"db": service}))
    world.log.add(world.record(HeadChecked(head=0, passed=True), ""))  # it worked in the preflight
    edit = Edit(path="b", base=None, result=Entry(blob=blob_id(b"x")), content=b"x")
    proposed = Proposed(snapshot=0, edits=(edit,), terms=Terms(is_gated=True), result=Worked())
    world.log.add(world.record(proposed, "task"))
    files = FileReader(world.log, world.cache)
    checks = RecordedChecks(SandboxChecker(Snapshots(files), Preparations(world.cache)), world.access.writer)
    queue = world.log.workspace.gate.queue
    asyncio.run(Gate(files, world.log, checks).serve(world.log.workspace.name, queue[0].proposal))
    answer = world.log.workspace.round("task").answer
    assert answer.is_head_red
    assert "out of disk" in answer.check_output
    assert world.log.workspace.changes == 0


@pytest.mark.extended
def test_the_output_of_a_flaky_check_keeps_its_failed_run(tmp_path, monkeypatch):
    checks = iter(["echo $((6 * 7)) too early; false"])

    def fail_once(commands, *arguments):
        return run_check(commands.with_setup(check=next(checks, "true")), *arguments)

    monkeypatch.setattr("codeconvoy.workers.consumers.gate.checker.run_check", fail_once)
    # A person's change has no agent that could see the failure early.
    log = serve(tmp_path, {"a": b"a"}, {"good": {"b": b"b"}}, "true", "", may_be_slow=True).log
    assert (log.workspace.changes, log.workspace.gate.flaky) == (1, 1)
    assert "42 too early" in asyncio.run(read_output(log, "good", 1))
    again, control, first = runs_in(None, asyncio.run(read_log(log, "good", 1, is_gate=True)))
    assert (first.result, control.result, again.result) == ("failed", "passed", "passed")
    assert first.files == again.files != control.files
    assert "[gate" not in first.output


@pytest.mark.extended
def test_the_words_of_a_failed_check_do_not_move_it(tmp_path):
    check = "test ! -e b || ! echo sh: 1: lint: not found"
    with relocatable(Relocation(other_workers=lambda: ["other"])):
        log = serve(tmp_path, {"a": b"a"}, {"bad": {"b": b"b"}}, check, "").log
    assert "not found" in log.workspace.round("bad").answer.check_output
