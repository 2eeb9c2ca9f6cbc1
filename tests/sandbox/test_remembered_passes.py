"""Which passes of a check replace a run, and how several named commands run."""

import asyncio
import os
import time
from pathlib import Path

import pytest

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.gate_records import GateSettings
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.named_checks import join_checks
from codeconvoy.schemas.proposals import Edit, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.isolation.checkouts.passes import VALID_SECONDS, Reuse
from codeconvoy.workers.isolation.checkouts.preparation import Preparations
from codeconvoy.workers.isolation.checkouts.snapshots import Snapshots, read_commit
from codeconvoy.workers.tasks.agents.coding.check import AgentCheck
from codeconvoy.workers.tasks.checks import whole_check
from codeconvoy.workers.tasks.checks.check_setup import CheckSetup
from codeconvoy.workers.tasks.checks.gate.checker import SandboxChecker
from codeconvoy.workers.tasks.checks.gate.gate import Gate
from codeconvoy.workers.tasks.checks.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.tasks.checks.preflight.preflight import run_preflight
from codeconvoy.workers.tasks.checks.snapshot_commands import SnapshotCommands, output_of
from codeconvoy.workers.tasks.checks.whole_check import run_check
from tests.support.checkout_world import collect
from tests.support.git_repos import repository
from tests.support.git_world import GitWorld
from tests.support.preparing import Project
from tests.support.waits import WAIT_SECONDS

FILES = {".gitignore": b"*.local\n", "api/a.py": b"x = 1\n", "web/b.js": b"let b\n", "docs/c.md": b"c\n"}
REPORT = 'echo \'<testsuite><testcase classname="a" name="adds"/></testsuite>\' > junit.xml'


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path, FILES)


def check(project, command, tree=None, reuse=Reuse.SAME_INPUTS, stops_early=False, **setup):
    line = command if isinstance(command, str) else join_checks(command)
    commands = SnapshotCommands(project.preparations, CheckSetup(check=line, **setup))
    return asyncio.run(
        run_check(commands, tree or project.tree(), WAIT_SECONDS, reuse, stops_early=stops_early)
    )


def test_a_pass_counts_only_for_the_same_files_command_and_environment(project: Project) -> None:
    first = check(project, REPORT, check_report="junit.xml")
    again = check(project, REPORT, check_report="junit.xml")
    assert (first.is_remembered, again.is_remembered, again.is_inferred) == (False, True, False)
    assert (again.junit, again.seconds) == (first.junit, first.seconds) and again.junit.passed
    others = [
        check(project, REPORT, reuse=Reuse.NONE, check_report="junit.xml"),
        check(project, REPORT, project.tree().with_file("docs/c.md", b"d\n"), check_report="junit.xml"),
        check(project, REPORT, check_report="*.xml"),
        check(project, REPORT, check_report="junit.xml", prepare="true"),
        check(project, REPORT, check_report="junit.xml", directory="api"),
    ]
    project.use(TZ="Asia/Tokyo")
    others.append(check(project, REPORT, check_report="junit.xml"))
    assert [(one.exit_code, one.is_remembered) for one in others] == [(0, False)] * len(others)


def test_an_old_or_damaged_pass_does_not_count(project: Project) -> None:
    check(project, "true")
    [stored] = project.preparations.passes.iterdir()
    os.utime(stored, (0, time.time() - VALID_SECONDS - 1))
    assert not check(project, "true").is_remembered
    stored.write_text("{")
    assert not check(project, "true").is_remembered


def test_a_failure_is_not_remembered_and_cancels_an_earlier_pass(project: Project, tmp_path: Path) -> None:
    (flag := tmp_path / "shown/below/up").parent.mkdir(parents=True)
    flag.write_text("")
    project.use(settings={"paths": [str(tmp_path / "shown")]})
    assert check(project, f"test -e {flag}").exit_code == 0
    flag.unlink()
    assert check(project, f"test -e {flag}").is_remembered
    assert check(project, f"test -e {flag}", reuse=Reuse.NONE).exit_code == 1
    assert check(project, f"test -e {flag}").exit_code == 1


def test_a_run_that_hangs_cancels_an_earlier_pass(project: Project, tmp_path: Path) -> None:
    (flag := tmp_path / "shown/below/up").parent.mkdir(parents=True)
    flag.write_text("")
    project.use(settings={"paths": [str(tmp_path / "shown")]})
    line = f"test -e {flag} || sleep 9999"
    assert check(project, line).exit_code == 0
    flag.unlink()
    commands = SnapshotCommands(project.preparations, CheckSetup(check=line))
    for reuse in (Reuse.NONE, Reuse.SAME_TREE):
        assert asyncio.run(run_check(commands, project.tree(), 0.2, reuse)).timed_out


def test_the_run_after_an_agents_turn_counts_but_not_its_ignored_files(project: Project) -> None:
    line, checkout = "grep -qs 1 api/a.py api/a.local", project.checkouts.open()
    agent = AgentCheck(SnapshotCommands(project.preparations, CheckSetup(check=line)), WAIT_SECONDS)
    (checkout.path / "api/a.local").write_text("1")
    (checkout.path / "api/a.py").write_text("x = 2\n")
    assert asyncio.run(agent.failure(checkout.tree, collect(checkout).edits))
    (checkout.path / "api/a.py").write_text("x = 21\n")
    assert not asyncio.run(agent.failure(checkout.tree, collect(checkout).edits))
    assert check(project, line, project.tree().with_file("api/a.py", b"x = 21\n")).is_remembered


def test_a_pass_of_convoy_init_counts_for_the_preflight(project: Project) -> None:
    tree = project.tree()
    local = read_commit(tree.repositories.source.repo.path, "HEAD", project.world.cache)
    check(project, "true", local, Reuse.NONE)
    assert check(project, "true", tree).is_remembered


@pytest.mark.parametrize(
    ("command", "unaffected", "affected"),
    [
        ("cat api/*", ["web/b.js", "web/new.js"], ["api/a.py", "api/new.py", "-api/a.py", "setup.cfg"]),
        ("test ! -e web/new.js -a -s docs/c.md", ["api/a.py"], ["web/new.js", "docs/c.md", "-docs/c.md"]),
        ("git show HEAD:api/a.py", [], ["web/b.js"]),
    ],
)
def test_a_named_command_is_left_out_if_it_has_read_nothing_that_differs(
    project: Project, command: str, unaffected: list[str], affected: list[str]
) -> None:
    tree = project.tree()
    assert check(project, {"one": command}).exit_code == 0
    commands = SnapshotCommands(project.preparations)

    def edited(path: str):
        return tree.changed({path[1:]: None}) if path.startswith("-") else tree.with_file(path, b"other\n")

    left_out = [
        path
        for path in unaffected + affected
        if commands.passes_of(command, "one", edited(path)).with_same_inputs()
    ]
    assert left_out == unaffected
    for path in unaffected[:1]:
        assert check(project, {"one": command}, edited(path)).is_inferred
        assert not check(project, {"one": command}, edited(path), Reuse.SAME_TREE).has_older_pass


def test_the_first_failure_stops_a_command_that_runs_beside_it(project: Project) -> None:
    ended = check(project, {"slow": "sleep 9999", "lint": "echo unused import; exit 3"}, stops_early=True)
    assert (ended.exit_code, ended.timed_out, output_of(ended)) == (3, False, "[lint failed]\nunused import")
    assert ended.is_incomplete


@pytest.mark.parametrize("broken", ["no-such-linter .", "if lint"])
def test_the_preflight_finds_a_command_that_cannot_start_among_others(project: Project, broken: str) -> None:
    test = "import unittest\nclass T(unittest.TestCase):\n    def test(self): pass\n"
    line = join_checks({"lint": broken, "unit": "python3 -m unittest test_a", "red": "seq 9999; false"})
    commands = SnapshotCommands(project.preparations, CheckSetup(check=line))
    found = asyncio.run(run_preflight(commands, project.tree().with_file("test_a.py", test.encode())))
    assert not found.executed and found.reason.startswith("the check can't start")


def test_the_quickest_command_starts_first(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(whole_check, "MIN_AT_ONCE", 1)
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    check(project, {"slow": "true"})
    commands = SnapshotCommands(
        project.preparations, CheckSetup(check=join_checks({"slow": "true", "new": ":"}))
    )
    asyncio.run(run_check(commands, project.tree(), WAIT_SECONDS, Reuse.NONE))
    assert commands.log.content().startswith(b"=== new on the base commit")


def test_one_command_writes_the_report_in_which_the_others_count_as_tests(project: Project) -> None:
    report = check(project, {"lint": "false", "test": REPORT}, check_report="junit.xml").junit
    assert ([*map(str, report.passed)], [*map(str, report.failed)]) == (["a::adds"], ["check::lint"])
    assert check(project, {"lint": "true", "test": REPORT}, check_report="junit.xml").exit_code == 0
    without = check(project, {"lint": "true"}, check_report="junit.xml")
    assert without.exit_code == 1 and "none of its commands wrote a report" in output_of(without)


@pytest.mark.parametrize(("content", "is_sound"), [(b"x = 2\n", True), (b"x = 1000000\n", False)])
def test_the_gate_is_green_only_after_all_commands_have_run(
    tmp_path: Path, content: bytes, is_sound: bool
) -> None:
    unseen = "n=a; test $(stat -c %s api/$n.py) -lt 10"  # it reads nothing, and does not name the file
    line = join_checks({"syntax": "grep -q = api/*", "size": unseen})
    world = GitWorld(repository(tmp_path / "repo", FILES))
    world.imported(check=line, gate=GateSettings(seconds=int(WAIT_SECONDS)))
    log, files = world.log, FileReader(world.log, world.cache)
    checker = SandboxChecker(snapshots := Snapshots(files), Preparations(world.cache))
    gate = Gate(files, log, RecordedChecks(checker, world.access.writer), snapshots=snapshots)

    async def check_head() -> bool:
        head = await log.view("w")
        return (await gate.check_head(head, head.changes, WAIT_SECONDS)).passed

    assert asyncio.run(check_head())
    before, after = (Entry(blob=blob_id(one)) for one in (FILES["api/a.py"], content))
    edit = Edit(path="api/a.py", base=before, result=after, content=content)
    log.add(
        world.record(Proposed(snapshot=0, edits=(edit,), terms=Terms(is_gated=True), result=Worked()), "t")
    )
    asyncio.run(gate.serve("w", log.workspace.gate.queue[0].proposal))
    assert (log.workspace.changes, log.workspace.gate.green) == (1, 0)
    assert (asyncio.run(check_head()), log.workspace.gate.green) == (is_sound, int(is_sound))
