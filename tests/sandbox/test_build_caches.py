"""Builds begin with a private copy of the base's caches, and are never stale."""

import asyncio
import os
from functools import partial

import pytest

from codeconvoy.workers.checkouts.overlay import mount_snapshot
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.ecosystems.catalog import detect_kinds
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.prepared import build_caches
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from codeconvoy.workers.snapshots.snapshots import read_commit
from tests.support.samples.git_repos import commit
from tests.support.worlds.preparing import Project

FILES = {
    "a.c": b"a1\n",
    "b.c": b"b1\n",
    "who": b"base\n",
    "lib.rs": b"1\n",
    **{f"docs/{n}.md": b"x\n" for n in range(12)},
}
OBJECTS = "build/deps"
BUILD = f"""mkdir -p {OBJECTS}; touch build/.cargo-lock
    for f in *.c; do o={OBJECTS}/$f.o; [ $o -nt $f ] || {{ echo compile $f; cat $f > $o; }}; cat $o; done"""
"""Trusts modification times, as Cargo does."""
MARK = "mkdir -p ~/.cache/go-build; touch ~/.cache/go-build/by-$(cat who); cd ~/.cache/go-build; echo by-*"


@pytest.fixture(params=["copied", "shared"])
def project(request, tmp_path, monkeypatch):
    project = Project(tmp_path, FILES)
    if request.param == "shared":
        monkeypatch.setattr(build_caches, "SHARED_FROM_BYTES", 0)
        project.preparations = Preparations(tmp_path, SandboxPolicy(overlay_files=1))
    return project


def build(project, tree=None):
    return " ".join(project.check(BUILD, "", tree).split())


def run(project, command, tree, seconds=280, prepare="", report="", **options):
    commands = SnapshotCommands(project.preparations, CheckSetup(prepare=prepare, check_report=report))
    return asyncio.run(commands.run(command, tree, seconds, **options))


def test_only_what_differs_from_the_base_is_built(project):
    assert build(project) == "compile a.c a1 compile b.c b1"
    assert build(project) == "a1 b1"
    assert build(project, project.tree().with_file("b.c", b"b2\n")) == "a1 compile b.c b2"
    project.world.edit({"a.c": b"a3\n"})
    assert build(project) == "compile a.c a3 b1"


def test_no_check_gets_the_cache_of_an_agents_edits(project):
    edited = {name: project.tree().with_file("who", name.encode()) for name in ("ann", "bob")}
    assert project.check(MARK, "", edited["ann"]) == "by-ann"
    assert project.check(MARK) == "by-base"
    for name, tree in edited.items():
        assert set(project.check(MARK, "", tree).split()) == {"by-base", f"by-{name}"}


def test_a_cache_of_landed_work_stays_in_its_workspace_and_notices_a_revert(project):
    project.world.edit({"a.c": b"a2\n"})
    build(project)
    assert build(project, project.tree().with_file("a.c", b"a1\n")) == "compile a.c a1 b1"
    other = read_commit(str(project.root / "repo"), "main", project.world.cache)
    assert build(project, other) == "compile a.c a1 compile b.c b1"


def test_a_new_commit_builds_on_the_cache_even_if_its_first_run_has_built_nothing(project):
    build(project)
    commit(project.root / "repo", {"a.c": b"a2\n"})
    tree = read_commit(str(project.root / "repo"), "main", project.world.cache)
    project.check("touch build/.cargo-lock", "", tree)
    assert build(project, tree) == "compile a.c a2 b1"


def test_a_killed_build_leaves_only_caches_that_survive_that(project):
    run(project, f"mkdir .mypy_cache; touch .mypy_cache/half; {MARK}; kill -9 $$", project.tree())
    edited = project.tree().with_file("who", b"ann")
    assert project.check(f"! test -e .mypy_cache && {{ {MARK}; }}", "", edited) == "by-ann by-base"


def test_objects_are_not_trusted_with_another_result_of_prepare(project):
    prepare = "cp who made.c; touch -d 2001-01-01 made.c"
    project.check(BUILD, prepare)
    assert project.check(BUILD, prepare, project.tree().with_file("who", b"new\n")).endswith("new")


def test_a_check_is_clean_for_gits_plumbing_after_a_new_commit(project):
    build(project)
    commit(project.root / "repo", {"a.c": b"a2\n"})
    tree = read_commit(str(project.root / "repo"), "main", project.world.cache)
    output = project.check(f"git diff-files --name-only; {BUILD}", "", tree)
    assert output.splitlines() == ["compile a.c", "a2", "b1"]


def test_an_agent_starts_warm_and_clean_and_proposes_none_of_the_cache(project):
    build(project)
    project.world.edit({"b.c": b"b2\n"})
    tree = project.tree()

    async def work():
        warm = await project.preparations.warm_start("", tree, None)
        assert "lib.rs" in warm.files.outdated  # although it has not changed
        async with await open_sandbox(Limits(), project.preparations.policy) as sandbox:
            overlay = await mount_snapshot(sandbox, tree, warm.files)
            checkout = await project.checkouts.checkouts.open(
                "w", sandbox.checkout, tree.number, overlay, outdated=warm.files.outdated
            )
            await checkout.add_generated(partial(warm.files.install, sandbox))
            git = await sandbox.start(
                ["sh", "-ec", "git diff-files; git status -suno"], read_only=checkout.tree.shared
            )
            assert [chunk async for chunk in git.chunks()] == []
            assert await git.wait() == 0, git.errors()
            collected = await checkout.collect()
            assert (collected.edits, collected.reads) == ((), {})
            session = await sandbox.start(["sh", "-c", BUILD])
            return b"".join([chunk async for chunk in session.chunks()])

    assert asyncio.run(work()) == b"a1\ncompile b.c\nb2\n"


class RealProject(Project):
    """A project with the commands that `convoy init` detects, and the tools of this machine."""

    def __init__(self, root, files):
        super().__init__(root, {path: text.encode() for path, text in files.items()})
        self.preparations = Preparations(root, SandboxPolicy(find_toolchains(os.environ)))
        self.kind = detect_kinds(ProjectFiles(files, lambda path: files[path].encode()))[0]

    def outcome(self, edits=None, check="", **options):
        tree = self.tree()
        for path, text in (edits or {}).items():
            tree = tree.changed({path: None}) if text is None else tree.with_file(path, text.encode())
        ended = run(self, check or self.kind.check, tree, prepare=self.kind.prepare, **options)
        return ended.exit_code == 0, ended.output


@pytest.mark.cmake
def test_cmake_passes_with_its_report_and_sees_a_changed_header(tmp_path):
    lists = """cmake_minimum_required(VERSION 3.20)
        project(shop C)
        enable_testing()
        add_executable(one src/main.c other.c)
        target_include_directories(one PRIVATE include)
        add_test(NAME one COMMAND ${CMAKE_BINARY_DIR}/one)
    """
    files = {
        "CMakeLists.txt": lists,
        "src/main.c": '#include "a.h"\nint main() { return STATUS; }\n',
        "include/a.h": "#ifndef STATUS\n#define STATUS 0\n#endif\n",
        "other.c": "int other;\n",
    }
    project = RealProject(tmp_path, files)
    reporting = project.kind.reporting
    passed, output = project.outcome(check=reporting.check, report=reporting.check_report)
    assert passed, output
    assert not project.outcome({"include/a.h": "#define STATUS 1\n"})[0]


@pytest.mark.cargo
def test_cargo_compiles_only_the_edited_crate_and_runs_its_new_code(tmp_path):
    package = '[package]\nname = "{}"\nversion = "0.1.0"\nedition = "2021"\n[lib]\ndoctest = false\n'
    test = "#[test] fn one() { assert_eq!(base::ONE, 1); }\n"
    files = {
        "Cargo.toml": package.format("shop") + '[dependencies]\nbase = { path = "base" }\n',
        "src/lib.rs": test,
        "base/Cargo.toml": package.format("base"),
        "base/src/lib.rs": "pub const ONE: u8 = 1;\n",
        "query.sql": "select 1",
    }
    project = RealProject(tmp_path, files)
    passed, output = project.outcome()
    assert (passed, "Compiling base" in output) == (True, True), output
    passed, output = project.outcome({"src/lib.rs": test.replace("1", "2")})
    assert (passed, "Compiling base" in output, "left: 1" in output) == (False, False, True), output
    assert "Compiling base" in project.outcome({"query.sql": "select 2"})[1]  # a macro may read it
    assert "left: 2" in project.outcome({"base/src/lib.rs": "pub const ONE: u8 = 2;\n"})[1]


@pytest.mark.go
def test_go_compiles_only_the_edited_package_and_reuses_no_test_result(tmp_path):
    files = {"go.mod": "module shop\n\ngo 1.19\n", "a/a.go": "package a\n", "b/b.go": "package b\n"}
    project = RealProject(tmp_path, files)
    check = "go build -v ./a ./b"
    assert sorted(project.outcome(check=check)[1].split()) == ["shop/a", "shop/b"]
    assert project.outcome({"b/b.go": "package b\nvar B int\n"}, check) == (True, "shop/b")
    # Compiling package testing would take long, so this compares with what Go itself writes.
    newest = "ls -t ~/.cache/go-build/*.txt | head -1"
    ours = project.outcome(
        check=f"cat ~/.cache/go-build/testexpire.txt; go clean -testcache; cat $({newest})"
    )[1]
    before, after = map(int, ours.split())
    assert 0 < after - before < 3600 * 10**9
