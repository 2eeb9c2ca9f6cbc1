"""Running tests and checks on snapshots of a real repository, in the sandbox."""

import asyncio
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.schemas.errors import Relocated
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Checked, Tested
from codeconvoy.schemas.tasks import CheckWork, RunWork, Work
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.consumers.runner.executor import RunnerTasks
from codeconvoy.workers.consumers.runner.sandbox_tasks import SandboxTasks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.machine.relocation import Relocation, relocatable
from tests.support.samples.git_repos import repository
from tests.support.worlds.git_world import GitWorld
from tests.support.worlds.task_world import a_task

pytestmark = [pytest.mark.sandbox, pytest.mark.slow]

TEST = b"""import unittest

from a import one


class T(unittest.TestCase):
    def test_one(self):
        self.assertEqual(one(), 1)
"""
COMMAND = "{python} -m unittest {path}"
FAILED = "test_one (test_a.T.test_one) failed"


def run(tmp_path: Path, edits: dict[str, bytes | None], work: Work, directory: str = "") -> Proposed:
    """What a task comes to after somebody has edited files."""
    world = GitWorld(repository(tmp_path / "repo", {"a.py": b"def one():\n    return 1\n"}))
    world.open("*.py")
    world.edit(edits)

    async def go() -> Proposed:
        files = FileReader(world.log, world.cache)
        runner = RunnerTasks(
            AsyncMock(), world.log, SandboxTasks(files, "runner/1", Preparations(world.cache), Mock())
        )
        try:
            return await runner.execute(
                a_task(work, path="test_a.py", after=1, role="runner", directory=directory)
            )
        finally:
            await runner.close()

    return asyncio.run(go())


@pytest.mark.parametrize(
    ("content", "test", "outcome", "cause"),
    [
        (b"def one():\n    return 2 - 1\n", TEST, "passed", ""),
        (b"def one():\n    return 2\n", TEST, "regressed", FAILED),
        (b"def one():\n    return 3\n", TEST.replace(b", 1)", b", 2)"), "failed", FAILED),
    ],
)
def test_tests_are_run_on_the_snapshot_and_judged_by_the_difference(
    tmp_path: Path, content: bytes, test: bytes, outcome: str, cause: str
) -> None:
    made = run(tmp_path, {"a.py": content, "test_a.py": test}, RunWork(command=COMMAND, subjects=("a.py",)))
    assert isinstance(made.result, Tested)
    assert (made.result.outcome, made.result.cause) == (outcome, cause), made.result.detail
    assert (made.snapshot, made.reads) == (1, ("test_a.py", "a.py"))


@pytest.mark.parametrize("directory", ["", "service"])
def test_tests_run_in_the_projects_environment_and_not_in_the_workers(tmp_path: Path, directory: str) -> None:
    prepare = "python3 -m venv --without-pip .venv && cd .venv/lib/*/site-packages && echo OWN = 1 > click.py"
    edits: dict[str, bytes | None] = {"test_a.py": b"from click import OWN\n" + TEST, "service/b.py": b""}
    made = run(tmp_path, edits, RunWork(command=COMMAND, subjects=("a.py",), prepare=prepare), directory)
    assert isinstance(made.result, Tested)
    assert made.result.outcome == "passed", made.result.detail


@pytest.mark.smoke
def test_a_check_sees_the_whole_snapshot(tmp_path: Path) -> None:
    made = run(tmp_path, {"b.txt": b"b\n"}, CheckWork(command="echo; cat a.py b.txt; exit 3"))
    assert isinstance(made.result, Checked)
    assert (made.result.passed, made.result.exit_code) == (False, 3)
    assert made.result.detail == "def one():\n    return 1\nb"


@pytest.mark.smoke
def test_a_last_check_whose_prepare_fails_says_so(tmp_path: Path) -> None:
    work = CheckWork(command="true", prepare="! echo Error: two packages", is_fresh=True)
    made = run(tmp_path, {"b.txt": b"b\n"}, work)
    assert (made.result.passed, made.result.reason) == (False, "prepare failed: Error: two packages")


def test_a_check_may_start_as_many_threads_as_compilers_and_test_runners_do(tmp_path: Path) -> None:
    code = (
        "import threading as t\n"
        "done = t.Event()\n"
        "try:\n"
        "    for _ in range(200): t.Thread(target=done.wait).start()\n"
        "finally: done.set()\n"
    )
    made = run(tmp_path, {"go.py": code.encode()}, CheckWork(command="python3 go.py"))
    assert isinstance(made.result, Checked)
    assert made.result.passed, made.result.detail


def test_tests_and_checks_find_what_their_job_has_prepared(tmp_path: Path) -> None:
    edits: dict[str, bytes | None] = {
        ".gitignore": b"deps/\n*.cfg\n",
        "test_a.py": TEST.replace(b"from a", b"import deps.one\nfrom a"),
    }
    prepare = "mkdir deps; touch deps/one.py; echo 1 > x.cfg"
    made = run(tmp_path / "1", edits, RunWork(command=COMMAND, subjects=("a.py",), prepare=prepare))
    assert isinstance(made.result, Tested)
    assert made.result.outcome == "passed", made.result.detail
    made = run(tmp_path / "2", edits, CheckWork(command="cat x.cfg deps/one.py", prepare=prepare))
    assert isinstance(made.result, Checked)
    assert made.result.passed, made.result.detail


@pytest.mark.parametrize(
    ("prepare", "content"),
    [
        ("! grep nonsense requirements.txt", b"def one():\n    return 1\n"),
        ("mkdir deps && cp requirements.txt deps/", b"def one():\n    return 2\n"),
    ],
    ids=["broken by the job", "impossible before the job"],
)
def test_a_change_is_judged_also_if_not_every_snapshot_can_be_prepared(
    tmp_path: Path, prepare: str, content: bytes
) -> None:
    edits: dict[str, bytes | None] = {
        ".gitignore": b"deps/\n",
        "requirements.txt": b"nonsense\n",
        "a.py": content,
        "test_a.py": TEST,
    }
    made = run(tmp_path, edits, RunWork(command=COMMAND, subjects=("a.py",), prepare=prepare))
    assert isinstance(made.result, Tested)
    assert made.result.outcome == "regressed", made.result.detail


@pytest.mark.parametrize("kind", [CheckWork, partial(RunWork, subjects=())], ids=["last check", "tests"])
@pytest.mark.parametrize("command", ["absent-tool || exit 3", "test ! -e new || absent-tool"])
def test_a_task_leaves_a_runner_that_lacks_a_tool(tmp_path, kind, command):
    with relocatable(Relocation(other_workers=lambda: ["other"])), pytest.raises(Relocated):
        run(tmp_path, {"new": b"", "test_a.py": TEST}, kind(command=f"({command}) && python3 -m unittest"))


def test_a_failure_that_the_change_causes_stays_on_its_runner(tmp_path):
    edits = {"new": b"", "test_a.py": TEST}
    with relocatable(Relocation(other_workers=lambda: ["other"])):
        checked = run(tmp_path / "1", edits, CheckWork(command="test ! -e new")).result
        tested = run(
            tmp_path / "2", edits, RunWork(command=f"test ! -e new && {COMMAND}", subjects=())
        ).result
    assert (checked.passed, tested.outcome) == (False, "regressed")


@pytest.mark.parametrize(
    ("content", "prepare", "passed"),
    [(b"green", "true", True), (b"red", "true", False), (b"green", "false", False)],
)
def test_a_shared_check_runs_with_its_own_settings_and_the_jobs_prepare_must_pass_too(
    tmp_path: Path, content: bytes, prepare: str, passed: bool
) -> None:
    shared = DirectoryCheck(directory="api", prepare="echo green > wanted", check="grep -f wanted state")
    made = run(tmp_path, {"api/state": content}, CheckWork(command="", prepare=prepare, shared=shared))
    assert isinstance(made.result, Checked)
    assert made.result.passed is passed, made.result.detail
