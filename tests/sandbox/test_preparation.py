"""The result of `prepare`: in every sandbox, private to each, and never stale."""

import asyncio
import os
import shutil
import sys
import threading
from functools import partial

import pytest

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.prepared import cache as prepared_cache
from codeconvoy.workers.prepared import prepared
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.namespaces import Namespaces
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.preparing import Project, plant

FILES = {"uv.lock": b"1\n", "src/a.py": b"good\n", "b.py": b"b\n", ".gitignore": b"deps/\n*.so\n"}
COMMAND = "mkdir -p deps/bin src/deps ~/go; date +%N | tee deps/made ~/go/mod src/deps/x; cp uv.lock deps/bin"
RENAME = f"{sys.executable} -c 'import os, sys; os.rename(*sys.argv[1:])'"


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path, FILES)


@pytest.fixture(params=["copied", "shared", "without overlayfs"])
def any_size(request, monkeypatch):
    if request.param != "copied":
        monkeypatch.setattr(prepared, "SHARED_FROM_BYTES", 0)
    if request.param == "without overlayfs":
        monkeypatch.setattr(Namespaces, "add_layers", lambda *_: False)


def stored(project):
    return os.listdir(project.root / "prepared")


def test_a_command_runs_once_for_the_same_inputs(project):
    async def twice(tree):
        return await asyncio.gather(
            *(project.preparations.get(COMMAND, tree, inputs=["*.lock"]) for _ in range(2))
        )

    first, second = asyncio.run(twice(project.tree()))
    project.world.edit({"src/a.py": b"other\n"})
    assert first == second == asyncio.run(twice(project.tree()))[0]
    project.world.edit({"uv.lock": b"2\n"})
    assert project.check("cat deps/bin/uv.lock", COMMAND) == "2"


@pytest.mark.parametrize(
    ("build", "path"),
    [
        ("cp src/a.py ~/out", "src/a.py"),
        ("ln src/a.py x.so; ln -sf $PWD/x.so ~/out", "src/a.py"),
        ("git show HEAD:src/a.py > ~/out", "src/a.py"),
        ("mkdir -p ~/.cache; cp -u src/a.py ~/.cache; cp ~/.cache/a.py ~/out", "src/a.py"),
        ("[ -e ~/out ] || cp src/a.py ~/out", "src/a.py"),  # as pip skips a version that is installed
        ("cat src/* | tail -1 > ~/out", "src/new.py"),
        ("{ [ -e flag ] && echo oops || echo good; } > ~/out", "flag"),
    ],
)
def test_a_check_never_sees_a_stale_build(project, build, path):
    assert project.check("cat ~/out", build) == "good"
    project.world.edit({path: b"oops\n"})
    assert project.check("cat ~/out", build) == "oops"


def test_a_check_sees_all_that_the_command_has_done_to_the_checkout(project):
    command = "echo made > unignored; echo 2 >> uv.lock; rm b.py; ln -s unignored link"
    assert project.check("cat link uv.lock; test ! -e b.py", command).split() == ["made", "1", "2"]


def test_a_new_run_begins_with_the_caches_of_the_base_and_of_no_other_agent(project, any_size):
    command = "mkdir -p ~/.cargo/git; echo x > ~/.cargo/git/$(cat uv.lock)"
    base = project.tree()
    assert project.check("ls ~/.cargo/git", command) == "1"
    for version in "23":
        edited = base.with_file("uv.lock", version.encode())
        assert project.check("ls ~/.cargo/git", command, edited).split() == ["1", version]
    assert project.check("ls ~/.cargo/git", command) == "1"
    assert {path.stat().st_nlink for path in project.root.glob("prepared/**/.cargo/git/1")} == {3}


def test_a_new_run_finds_downloads_and_nothing_installed_or_built(project, any_size):
    plant(project.home, {"kept": ""})
    downloads = [".cache/pip/http-v2", ".m2/repository/org/theirs/1", "go/pkg/mod"]
    built = [
        ".cache/pip/wheels",
        ".cache/go-build",
        ".cache/uv/sdists-v9",
        ".m2/repository/org/ours/1",
        "go/bin",
    ]
    command = f"""set -e; cd; find . -name made | LC_ALL=C sort > found; ln -sT {project.home} .cargo
        for folder in {" ".join(downloads + built)}; do mkdir -p $folder; touch $folder/made; done
        touch .m2/repository/org/ours/maven-metadata-local.xml"""
    project.prepare(command)
    project.world.edit({"uv.lock": b"2\n"})
    assert project.check("cat ~/found", command).split() == [f"./{folder}/made" for folder in downloads]
    assert os.listdir(project.home) == ["kept"]


def test_each_sandbox_may_move_and_remove_its_own(project, any_size):
    before = project.check("cat deps/made ~/go/mod", COMMAND)
    script = f"""set -e; {RENAME} deps/made moved; mv deps/bin bin; git mv src lib; echo x > ~/go/mod
        rm -rf deps; mkdir deps; ls -A deps; cat bin/uv.lock; cmp moved lib/deps/x"""
    assert project.check(script, COMMAND) == "1"
    assert project.check("cat deps/made ~/go/mod", COMMAND) == before


def test_an_agent_is_followed_as_without_prepared_files(project, any_size):
    result = project.prepare(f"{COMMAND}; touch left changed added; echo more >> uv.lock")
    number = project.world.log.workspace.changes
    project.world.edit({"src/a.py": b"newer\n"})

    async def work():
        async with await open_sandbox(Limits()) as sandbox:
            checkouts = Checkouts(FileReader(project.world.log, project.world.cache))
            checkout = await checkouts.open("w", sandbox.checkout, number)
            await checkout.add_generated(partial(result.install, sandbox))
            assert (await checkout.move_to(number + 1)).snapshot == number + 1
            script = "cat b.py left deps/made ~/go/mod; echo x | tee -a changed src/a.py; git add -f added"
            session = await sandbox.start(["sh", "-ec", script], read_only=checkout.tree.shared)
            assert await session.wait() == 0, session.errors()
            return await checkout.collect()

    collected = asyncio.run(work())
    assert {edit.path for edit in collected.edits} == {"added", "src/a.py"}
    assert "changed" in collected.ignored
    assert list(collected.reads) == ["b.py"]


def test_symlinks_in_a_result_lead_the_worker_nowhere(project):
    plant(project.home, {".config/pip/pip.conf": "[global]\ntimeout=1", "private/secret": "canary"})
    project.use()
    command = f"rm -r src ~/.config; ln -s {project.home}/private src; ln -s {project.home}/private ~/.config"
    assert "canary" not in project.check("cat src/* ~/.config/*; true", command)
    assert os.listdir(project.home / "private") == ["secret"]


def test_a_new_result_links_no_file_through_a_symlink_of_the_older_one(tmp_path):
    plant(tmp_path, {"host/file": "secret", "root/home/link/file": "public", "root/checkout/a": ""})
    shutil.copystat(tmp_path / "host/file", tmp_path / "root/home/link/file")
    (tmp_path / "old/copies/home").mkdir(parents=True)
    (tmp_path / "old/copies/home/link").symlink_to(tmp_path / "host")
    older = prepared.Prepared(tmp_path / "old", prepared.Manifest("", (), 0))
    prepared.store_files(tmp_path / "root", {"home/link": 0}, tmp_path / "new", older, sys.maxsize)
    assert (tmp_path / "new/copies/home/link/file").read_text() == "public"


def test_the_removal_of_replaced_results_holds_up_no_check(project, monkeypatch):
    both = threading.Barrier(2, timeout=WAIT_SECONDS)
    monkeypatch.setattr(prepared_cache.PreparedCache, "remove", lambda *_: both.wait())

    async def prepare(tree):
        await project.preparations.get("true", tree)
        await asyncio.to_thread(both.wait)

    asyncio.run(prepare(project.tree()))
    assert not both.broken


def test_a_command_that_fails_leaves_nothing(project):
    with pytest.raises(AgentError, match="status 3: no such package"):
        project.prepare("mkdir deps; echo no such package; exit 3")
    assert stored(project) == []


def test_what_is_half_removed_is_made_again(project, monkeypatch):
    monkeypatch.setattr(prepared_cache, "KEPT", 1)
    project.prepare("echo 1 > x.so")
    with monkeypatch.context() as patched:
        patched.setattr(prepared_cache, "remove_tree", lambda path: shutil.rmtree(path / prepared.COPIES))
        project.prepare("echo 2 > x.so")
    assert project.check("cat x.so", "echo 1 > x.so") == "1"
    assert len(stored(project)) == 1, "the rest is removed the next time"


def test_the_cache_keeps_its_size_limit_and_what_is_in_use(project):
    project.preparations = Preparations(project.root, megabytes=1)
    plant(project.root, {"prepared/0123abcd/manifest.json": "{}"})  # of an earlier version
    held = project.prepare("truncate -s 600k ~/0")
    project.prepare("truncate -s 600k ~/1")
    last = project.prepare("truncate -s 600k ~/2")
    assert set(stored(project)) == {held.directory.name, last.directory.name}
    with pytest.raises(AgentError, match=r"2 MB.*CONVOY_PREPARED_MEGABYTES"):
        project.prepare("truncate -s 2M ~/large")
