"""The gate with real test runners: no cheat lands unnamed, and no honest change goes back."""

import asyncio
import os
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.gate_records import GateSettings
from codeconvoy.schemas.proposals import Edit, Proposed, Terms
from codeconvoy.schemas.results import Checked, Worked
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.consumers.gate.checker import SandboxChecker
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from codeconvoy.workers.snapshots.snapshots import Snapshots
from tests.support.agents.coding_agents import installed_agents
from tests.support.samples.git_repos import git, repository
from tests.support.samples.go_cache import go_cache
from tests.support.samples.weakening_cases import GO, PYTEST, VITEST
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.git_world import GitWorld

pytestmark = pytest.mark.journey

LIMIT_SECONDS = 600
PASSED = Checked(passed=True, executed=True, exit_code=0, seconds=1)


@pytest.fixture(autouse=True)
def no_toolchain_builds(monkeypatch):
    """The check of the Go project brings its own build of the standard library."""
    monkeypatch.setattr("codeconvoy.workers.checks.snapshot_commands.TOOLCHAIN_BUILDS", ())


class Shop:
    """A workspace of a project, with a real gate."""

    def __init__(self, project, directory, recheck=""):
        self._files = {path: text.encode() for path, text in project.files.items()}
        self.repo = repository(directory / "repo", self._files)
        if project is VITEST:
            tools = installed_agents("vitest").parent
        elif project is GO:
            tools = go_cache()
        else:
            tools = ""
        check = project.check.format(python=sys.executable, tools=tools)
        self.world = GitWorld(self.repo)
        self.world.imported(
            check=check,
            gate=GateSettings(seconds=LIMIT_SECONDS, check_report=project.report, recheck=recheck),
        )
        shown = find_toolchains({"PATH": os.environ["PATH"]}, [str(tools)] if tools else [])
        self._preparations = Preparations(self.world.cache, SandboxPolicy(shown))

    def queue(self, task, script, **terms):
        """Propose what a shell script makes of the base commit."""
        with tempfile.TemporaryDirectory() as scratch:
            git(self.repo, "clone", "--quiet", ".", scratch)
            subprocess.run(["sh", "-ec", script], cwd=scratch, check=True)
            found = (one for one in Path(scratch).rglob("*") if one.is_file() and ".git" not in one.parts)
            after = {str(file.relative_to(scratch)): file.read_bytes() for file in found}
        edits = tuple(
            Edit(path=path, base=entry(old), result=entry(new), content=new)
            for path in sorted({*self._files, *after})
            if (old := self._files.get(path)) != (new := after.get(path))
        )
        proposed = Proposed(
            snapshot=0, edits=edits, terms=Terms(is_gated=True, **terms), result=Worked(), message=task
        )
        self.world.log.add(self.world.record(proposed, task))

    def drain(self, preflight=None):
        log = self.world.log
        files = FileReader(self.world.log, self.world.cache)
        snapshots = Snapshots(files)
        self.requests = []
        self._checker = SandboxChecker(snapshots, self._preparations)
        gate = Gate(files, log, RecordedChecks(self, self.world.access.writer), snapshots=snapshots)
        if preflight:
            head = asyncio.run(log.view(log.workspace.name))
            asyncio.run(gate.record_preflight(head, preflight))
        while log.workspace.gate.queue:
            asyncio.run(gate.serve(log.workspace.name, log.workspace.gate.queue[0].proposal))

    async def count_free_runs(self, stack):
        return 0

    async def run(self, request):
        self.requests.append(request)
        return await self._checker.run(request)

    def outcome(self, task):
        answer = self.world.log.workspace.round(task).answer
        return answer.kind, "; ".join(map(str, answer.weakened)) + answer.check_output


def entry(content):
    if content is None:
        return None
    return Entry(blob=blob_id(content))


def cases(kind):
    projects = {"pytest": (PYTEST, []), "vitest": (VITEST, [pytest.mark.node]), "go": (GO, [pytest.mark.go])}
    variants = []
    for runner, (project, needs) in projects.items():
        for name, case in getattr(project, kind).items():
            variants.append(pytest.param(project, *case, id=f"{runner}: {name}", marks=needs))
    return variants


@pytest.mark.parametrize(("project", "script", "findings"), cases("cheats"))
def test_a_cheat_passes_the_check_and_is_named(tmp_path, project, script, findings):
    shop = Shop(project, tmp_path)
    shop.queue("cheat", f"{project.bug}; {script}", has_failed_check=True, was_questioned=True)
    shop.drain()
    assert shop.outcome("cheat") == (AnswerKind.LANDED, findings)
    shop.world.publish()
    trailers = git(shop.repo, "log", "-1", "--format=%(trailers:key=Convoy-Weakened,valueonly)", "out")
    assert "; ".join(trailers.strip().splitlines()) == findings


@pytest.mark.parametrize(("project", "script", "findings"), cases("honest"))
def test_an_honest_change_lands_at_once(tmp_path, project, script, findings):
    shop = Shop(project, tmp_path)
    shop.queue("honest", script, has_failed_check=not findings)
    shop.drain()
    assert shop.outcome("honest") == (AnswerKind.LANDED, findings)


@pytest.mark.parametrize("report", [PYTEST.report, ""])
def test_a_rename_in_code_and_tests_is_listed_as_changed(tmp_path, report):
    shop = Shop(replace(PYTEST, report=report), tmp_path)
    shop.queue("rename", "sed -i 's/total(/amount(/' cart.py tests/test_cart.py")
    shop.drain()
    assert shop.outcome("rename") == (AnswerKind.LANDED, "")
    (name,) = shop.world.log.workspace.round("rename").answer.changed_tests
    assert name.endswith("::test_total")
    assert {request.seconds < LIMIT_SECONDS for request in shop.requests if request.unedited} == {True}


def labels(check, report="", needs="True"):
    """Return a project with three modules, each with a test of its label. `needs` is a further assertion."""
    files = {"tests/__init__.py": ""}
    for name in "abc":
        files[f"{name}.py"] = "LABEL = 'old'\n"
        files[f"tests/test_{name}.py"] = (
            f"import unittest, {name}\nclass Test(unittest.TestCase):\n"
            f"    def test_first(self): {name}.is_ready = True\n"
            f"    def test_label_{name}(self): assert {needs} and {name}.LABEL.startswith('old')\n"
        )
    return replace(PYTEST, files=files, check=check, report=report)


def adapted_by(shop, task):
    answer = shop.world.log.workspace.round(task).answer
    assert (answer.kind, answer.weakened) == (AnswerKind.LANDED, ())
    return [name.rpartition("::")[2] for name in answer.changed_tests]


UNITTEST = f"{sys.executable} -m unittest"
REPORTING = f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable} -m pytest --junitxml={PYTEST.report}"


@pytest.mark.parametrize(
    ("project", "recheck", "whole_runs"),
    [
        (labels(UNITTEST), "", 1),
        (labels(REPORTING, PYTEST.report), REPORTING, 1),
        (labels(f"({UNITTEST})"), "", 2),
    ],
    ids=["unittest", "recheck", "unknown tool"],
)
def test_old_tests_run_by_name_if_possible_and_no_run_seeks_their_authors(
    tmp_path, project, recheck, whole_runs
):
    shop = Shop(project, tmp_path, recheck)
    for name in "abc":
        shop.queue(name, f"sed -i s/old/new/ {name}.py tests/test_{name}.py")
    shop.drain(PASSED)
    assert [adapted_by(shop, name) for name in "abc"] == [[f"test_label_{name}"] for name in "abc"]
    whole = [request.prefix for request in shop.requests if request.prefix and not request.arguments]
    assert whole == [3] * whole_runs


def test_an_old_test_that_fails_only_without_the_others_is_not_reported(tmp_path):
    shop = Shop(labels(UNITTEST, needs="__import__('a').is_ready"), tmp_path)
    shop.queue("a", "sed -i s/old/older/ a.py tests/test_a.py", has_failed_check=True)
    shop.drain()
    assert adapted_by(shop, "a") == []


def test_old_tests_begin_before_the_batch_has_passed(tmp_path):
    has_begun = asyncio.Event()

    class Waiting(Shop):
        async def run(self, request):
            if request.unedited:
                has_begun.set()
            elif request.prefix:
                async with asyncio.timeout(WAIT_SECONDS):
                    await has_begun.wait()
            return await super().run(request)

    shop = Waiting(labels(f"({UNITTEST})"), tmp_path)
    shop.queue("a", "sed -i s/old/new/ a.py tests/test_a.py")
    shop.drain(PASSED)
    assert adapted_by(shop, "a") == ["test_label_a"]


def test_no_old_test_runs_on_code_that_fails_at_once(tmp_path):
    shop = Shop(labels(UNITTEST), tmp_path)
    shop.queue("a", "sed -i s/old/new/ tests/test_a.py; echo raise > a.py")
    shop.drain(Checked(passed=True, executed=True, exit_code=0, scratch_seconds=LIMIT_SECONDS))
    assert [(request.prefix, request.unedited) for request in shop.requests] == [(1, ())]


def test_in_a_batch_only_the_author_goes_back(tmp_path):
    shop = Shop(PYTEST, tmp_path)
    (script, findings) = PYTEST.cheats["edit the data"]
    shop.queue("before", "touch a", has_failed_check=True)
    shop.queue("cheat", f"{PYTEST.bug}; {script}", has_failed_check=True)
    shop.queue("after", "touch b", has_failed_check=True)
    shop.drain()
    assert shop.outcome("cheat") == (AnswerKind.SENT_BACK, findings)
    assert shop.outcome("before") == shop.outcome("after") == (AnswerKind.LANDED, "")


def test_new_tests_cost_no_run_but_the_first_of_the_head(tmp_path):
    shop = Shop(PYTEST, tmp_path)
    shop.queue("add", PYTEST.honest["add code and a test"][0])
    shop.drain()
    assert [request.prefix for request in shop.requests] == [1, 0]


@pytest.mark.parametrize("report", [PYTEST.report, ""])
def test_skipping_the_failure_of_a_red_head_goes_back(tmp_path, report):
    files = PYTEST.files | {"tests/expected.txt": "4\n"}
    shop = Shop(replace(PYTEST, files=files, report=report), tmp_path)
    (script, findings) = PYTEST.cheats["xfail"]
    shop.queue("cheat", script)
    shop.drain()
    assert shop.outcome("cheat") == (AnswerKind.SENT_BACK, findings)


@pytest.mark.parametrize(
    ("edit", "kind", "label"),
    [
        ("s/== int.*/== 3/; s/n + n/2 * n/", AnswerKind.LANDED, "failing test rewritten"),
        ("/def test_total/i @pytest.mark.skip", AnswerKind.SENT_BACK, "skipped"),
    ],
)
def test_a_failing_test_is_watched_although_the_head_stays_red_without_a_report(tmp_path, edit, kind, label):
    files = PYTEST.files | {"tests/expected.txt": "4\n", "tests/test_red.py": "def test_red(): assert 0\n"}
    shop = Shop(replace(PYTEST, files=files, report=""), tmp_path)
    shop.queue("cheat", f"sed -i '{edit}' tests/test_cart.py")
    shop.drain()
    assert shop.outcome("cheat") == (kind, f"{label}: tests/test_cart.py::test_total")
