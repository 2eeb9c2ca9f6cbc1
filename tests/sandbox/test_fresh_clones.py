"""A run from scratch gives the verdict that a real `git clone` in a new folder gives."""

import asyncio
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.runs.running import RunningCommands
from codeconvoy.workers.checks.runs.toolchain_builds import TOOLCHAIN_BUILDS
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.whole_check import run_check
from tests.support.samples.git_repos import git, repository
from tests.support.samples.go_cache import go_cache
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.preparing import Project

pytestmark = pytest.mark.smoke

FILES = {"old.txt": b"old\n", "new.txt": b"new\n"}
PREPARE = "pwd > installed"


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path, FILES)


def run(project: Project, check: str, *, is_fresh: bool = True, **setup: str) -> CommandOutcome:
    commands = SnapshotCommands(project.preparations, CheckSetup(check=check, **setup), is_fresh=is_fresh)
    tree = project.tree().with_file("new.txt", b"edited\n")
    return asyncio.run(run_check(commands, tree, WAIT_SECONDS, Reuse.NONE))


@pytest.mark.parametrize("overlay_files", [0, 1])
def test_a_run_from_scratch_answers_as_a_real_clone_does(project, tmp_path, overlay_files):
    questions = [
        '[ "$PWD" = /checkout ]',
        '[ "$PWD" = "$(cat installed)" ]',
        "find old.txt -mtime -1 | grep -q .",
        "[ old.txt -nt installed ]",
        """[ "$(python3 -c 'print(hash("a"))')" = "$(python3 -c 'print(hash("a"))')" ]""",
        "git diff --quiet HEAD",
    ]
    script = "; ".join(f"{question}; echo $?" for question in questions)
    git(tmp_path, "clone", str(repository(tmp_path / "origin", FILES)), "clone")
    argv = ["env", "-u", "PYTHONHASHSEED", "sh", "-c", f"{PREPARE}; {script}"]
    real = subprocess.run(argv, cwd=tmp_path / "clone", capture_output=True, text=True, check=True)
    policy = replace(project.preparations.policy, overlay_files=overlay_files)
    project.preparations = Preparations(project.root, policy)
    assert run(project, script, prepare=PREPARE).output.split() == real.stdout.split()


def test_each_run_from_scratch_has_a_path_of_its_own(project: Project) -> None:
    assert run(project, "pwd").output != run(project, "pwd").output


def test_an_install_for_one_clone_serves_no_other_sandbox(project: Project) -> None:
    assert run(project, "true", prepare=PREPARE).provenance.is_fresh
    warm = run(project, "cat installed", is_fresh=False, prepare=PREPARE)
    assert warm.output == "/checkout"
    assert not warm.provenance.is_fresh


def test_a_check_of_edits_with_nothing_to_reuse_runs_as_in_a_clone(project: Project) -> None:
    outcome = run(project, "pwd", is_fresh=False)
    assert outcome.provenance.is_fresh
    assert outcome.output != "/checkout"


def test_a_test_that_is_named_after_a_path_keeps_its_name(project: Project) -> None:
    report = """echo "<testsuite><testcase classname='a' name='reads[$PWD/x]'/></testsuite>" > junit.xml"""
    outcome = run(project, report, check_report="junit.xml")
    assert [*map(str, outcome.junit.passed)] == ["a::reads[/checkout/x]"]


def test_a_toolchain_that_fails_to_build_itself_is_not_tried_for_each_run(project, monkeypatch, caplog):
    use_toolchain(monkeypatch, "false")
    for _ in range(2):
        assert run(project, "echo go test").has_passed
    assert caplog.text.count("is not kept") == 1


def use_toolchain(monkeypatch, script="mkdir ~/.cache; touch ~/.cache/parts"):
    build = replace(TOOLCHAIN_BUILDS[0], manifest="old.txt", list_parts="echo part", script=script)
    monkeypatch.setattr("codeconvoy.workers.checks.snapshot_commands.TOOLCHAIN_BUILDS", [build])


@pytest.mark.parametrize(
    ("step", "outputs"),
    [
        (": go version, cargo test", ["", ""]),
        (": go test ./...", ["given", "given"]),
        ("mkdir -p ~/.cache/go-build; truncate -s 9M ~/.cache/go-build/runtime", ["", "given"]),
    ],
)
def test_a_toolchain_is_built_only_for_a_command_that_needs_it(project, monkeypatch, step, outputs):
    use_toolchain(monkeypatch)
    check = f"{step}; [ ! -e ~/.cache/parts ] || echo given"
    assert [run(project, check).output for _ in outputs] == outputs
    assert run(project, "[ ! -e ~/.cache/parts ]").has_passed


def test_the_build_of_a_toolchain_is_reported(project, monkeypatch):
    use_toolchain(monkeypatch)
    shown = []

    async def show(what):
        shown.append(what)

    commands = SnapshotCommands(project.preparations, running=RunningCommands(show), report_delay=show)
    asyncio.run(commands.run(": go vet", project.tree(), WAIT_SECONDS))
    assert shown[1].startswith("Go's standard library is built first")
    assert shown[2:] == [(": go vet", "builds Go's standard library"), (": go vet",)]


@pytest.mark.go
def test_a_run_from_scratch_compiles_the_project_but_not_the_standard_library(tmp_path, monkeypatch):
    """The toolchain's build starts from a cache with Go's runtime. That lacks what the project imports."""
    (build,) = (build for build in TOOLCHAIN_BUILDS if build.manifest == "go.mod")
    seed = f"mkdir -p ~/.cache; cp -rs {go_cache()} ~/.cache/go-build"
    seeded = replace(build, script=f"{seed}\n{build.script}")
    monkeypatch.setattr("codeconvoy.workers.checks.snapshot_commands.TOOLCHAIN_BUILDS", [seeded])
    source = b'package shop\n\nimport "container/ring"\n\nvar Queue = ring.New(1)\n'
    project = Project(tmp_path, {"go.mod": b"module example.invalid/shop\n", "shop.go": source})
    project.use(settings={"paths": [str(go_cache())]}, CGO_ENABLED="0")
    for _ in range(2):
        assert run(project, "go build -v ./...").output == "example.invalid/shop"
