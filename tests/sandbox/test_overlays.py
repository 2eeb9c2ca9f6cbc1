"""A checkout on a shared layer behaves like a full copy, and holds only what has changed."""

import asyncio
import contextlib
import os
import random
import shutil
import sys
import threading
from dataclasses import dataclass
from functools import cache, partial
from unittest.mock import patch

import pytest

from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.overlay import mount_snapshot
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.prepared import prepared
from codeconvoy.workers.sandbox import opened_files
from codeconvoy.workers.sandbox.limits import OVERLAY_FILES, Limits
from codeconvoy.workers.sandbox.namespaces import Namespaces
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import Sandbox, open_sandbox
from codeconvoy.workers.snapshots import layers
from tests.support.processes.fleets import until
from tests.support.samples.git_repos import repository
from tests.support.worlds.checkout_world import CheckoutWorld, shell
from tests.support.worlds.preparing import Project

TEXT = b"".join(b"line %d\n" % number for number in range(9))
PATHS = ("a", "b", "d/a", "d/b", "d/e/a", "f/a", "f/x.bat")
FILES = {
    **{path: path.encode() + TEXT for path in PATHS},
    **{f"many/{number % 3}/{number}": b"%d\n" % number for number in range(30)},
    ".gitignore": b"*.log\n",
    ".gitattributes": b"*.bat eol=crlf\n",
}
PYTHON = f"{sys.executable} -S -c"
STATE = "git status --porcelain; git ls-files --stage; find . -name .git -prune -o -printf '%p %y\\n' | sort"
STALE = """stale() { git diff-files --name-only >/tmp/a; git update-index -q --refresh || true
    git diff-files --name-only | diff /tmp/a - || true; }; [ ! -e lib/.git ] || (cd lib; stale); stale"""
"""Prints the files that git takes for edited only because of their status in the index."""


@dataclass
class Agent:
    sandbox: Sandbox
    checkout: Checkout

    async def run(self, script: str) -> str:
        session = await self.sandbox.start(["sh", "-ec", script], read_only=self.checkout.tree.shared)
        output = b"".join([chunk async for chunk in session.chunks()])
        assert await session.wait() == 0, session.errors()
        return output.decode()

    async def edited(self) -> set[str]:
        return {edit.path for edit in (await self.checkout.collect()).edits}


@contextlib.asynccontextmanager
async def agent_in(place: CheckoutWorld, overlay_files=1, result=None):
    tree = await place.checkouts.snapshots.read("w", place.world.log.workspace.changes)
    async with await open_sandbox(Limits(), SandboxPolicy(overlay_files=overlay_files)) as sandbox:
        overlay = await mount_snapshot(sandbox, tree, result)
        assert (overlay is not None) == bool(overlay_files)
        checkout = await place.checkouts.open("w", sandbox.checkout, tree.number, overlay)
        if result is not None:
            await checkout.install(result, sandbox)
        yield Agent(sandbox, checkout)


def compare(place: CheckoutWorld, steps) -> None:
    """Run scripts and land changes, on an overlay and on a copy. Then do so for an agent that starts late."""

    async def observe(agent: Agent, step):
        if isinstance(step, str):
            result = await agent.run(f"{step}; {STATE}")
        else:
            moved = await agent.checkout.move_to(place.world.log.workspace.changes)
            assert await agent.run(STALE) == ""
            result = moved, await agent.run(STATE)
        made = await agent.checkout.collect()
        return result, made.snapshot, made.edits, made.left_out

    async def work(steps):
        async with agent_in(place) as shared, agent_in(place, 0) as copy:
            for step in steps:
                if not isinstance(step, str):
                    await asyncio.to_thread(place.world.edit, step)
                assert await observe(shared, step) == await observe(copy, step), step

    asyncio.run(work(steps))
    asyncio.run(work(["grep -r --exclude-dir=.git . | sort"]))


STORIES = {
    "folders are renamed": [
        "git mv d g; cd many; git mv 1 ../f/",
        {"d/a": b"d/a" + TEXT + b"new\n"},
        "git add -A; git mv g d",
    ],
    "renames by descriptor and through a link": [
        f"""{PYTHON} 'import os; os.rename("e/", "g", src_dir_fd=os.open("d", 0))'""",
        f"""ln -s /checkout /tmp/link; {PYTHON} 'import os; os.rename("/tmp/link/many", "f/many")'""",
        f"""{PYTHON} 'import ctypes; assert ctypes.CDLL(None).renameat2(-100, b"d", -100, b"f", 2) == 0'""",
    ],
    "a rename fails": ["! mv -T d f; ! mv absent x"],
    "a folder is made again": ["rm -r d; mkdir -p d/e; echo x > d/b", "git checkout -q ."],
    "files and folders swap": ["rm -r d a; echo x > d; mkdir a; echo x > a/x", {"b": None, "b/x": b"x\n"}],
    "an ignored file is in the way": ["touch d/e/x.log", {"d/e/a": None, "d/e": b"x\n"}],
    "files are untracked": ["echo d >> .gitignore; git rm -rq --cached d/e f", {"b": b"2\n"}],
    "a change is taken back": [{"d/e/a": None, "n/n": b"n\n"}, "rm -r n", {"d/e/a": FILES["d/e/a"]}],
    "attributes change": [
        "echo '* -text' > d/.gitattributes; echo x >> f/x.bat",
        {".gitattributes": b"b eol=crlf\n"},
    ],
    "others make the same edit": ["echo same > a", {"a": b"same\n"}],
    "modes, links and commits": ["chmod +x d/a; ln b c; echo x >> c; git commit -qam x", {"a": b"2\n"}],
}


@pytest.mark.parametrize("steps", STORIES.values(), ids=STORIES)
def test_an_overlay_behaves_like_a_copy(tmp_path, steps):
    compare(CheckoutWorld(tmp_path, FILES), steps)


@pytest.mark.parametrize("seed", range(2))
def test_it_does_so_in_a_random_history(tmp_path, seed):
    rng = random.Random(seed)
    steps = []
    commands = ("echo x >> {}", "rm -r {}", "git mv {} {}", "mv {} {}", "git add -A", "git checkout -q {}")
    for number in range(4):
        lines = (
            one.format(*rng.sample((*PATHS, "d", "d/e", "f", "g"), 2)) for one in rng.choices(commands, k=3)
        )
        steps.append("; ".join(f"({line}) || echo failed" for line in lines))
        steps.append({rng.choice(PATHS): b"%d\n" % number + TEXT, f"many/{number % 3}/{number}": None})
    compare(CheckoutWorld(tmp_path, FILES), steps)


def test_it_does_so_with_a_submodule_and_lfs(tmp_path):
    repository(tmp_path / "library", {"inner/x": b"x\n"})
    repo = repository(tmp_path / "repo", {**FILES, "d/e/.gitattributes": b"a filter=lfs\n"})
    shell(repo, "git submodule add ../library lib; git commit -m Library")
    steps = ["cat lib/inner/x; git -C lib status -s", {"a": b"2\n"}, "rm d/e/.gitattributes lib/inner/x"]
    compare(CheckoutWorld(tmp_path, repo), steps)


def test_a_file_that_is_older_than_the_layers_stays_clean_in_a_move(tmp_path):
    place = CheckoutWorld(tmp_path, FILES)
    place.world.edit({"a": b"1\n"})

    async def work():
        async with agent_in(place) as first:
            await asyncio.to_thread(place.world.edit, {"a": FILES["a"]})
            async with agent_in(place) as second:
                await asyncio.to_thread(place.world.edit, {"b": b"3\n"})
                for agent in (first, second):
                    await agent.checkout.move_to(3)
                    assert await agent.run("git diff-files") == ""

    asyncio.run(work())


@pytest.mark.parametrize("watches", [0, 4, 100])
def test_each_agent_has_its_own_reads_and_edits(tmp_path, monkeypatch, watches):
    monkeypatch.setattr(opened_files, "_allowance", lambda name: watches)
    monkeypatch.setattr(opened_files, "_shares", cache(opened_files._Shares))
    repo = repository(tmp_path / "repo", FILES)
    shell(repo, "ln -s d/b link; git add link; git commit -m Link")
    place = CheckoutWorld(tmp_path, repo)

    async def work():
        async with agent_in(place) as one, agent_in(place) as other:
            mapped = """'import mmap, os; mmap.mmap(os.open("d/e/a", 0), 0, prot=1)[0]'"""
            await one.run(f"git status; cat a link; {PYTHON} {mapped}; echo mine > b; git mv f g")
            assert await other.run("cat b f/a") == f"b{TEXT.decode()}f/a{TEXT.decode()}"
            await asyncio.to_thread(place.world.edit, {"a": b"2\n", "d/a": b"2\n"})
            await one.checkout.move_to(1)
            assert (await one.checkout.collect()).reads == {"a": 0, "link": 0, "d/b": 0, "d/e/a": 0}
            await one.run("cat a")
            assert (await one.checkout.collect()).reads["a"] == 1
            assert await other.edited() == set()
            await other.run("cat many/*/*")
            made = await other.checkout.collect()
            assert made.reads.keys() == {"b", "f/a"}

    asyncio.run(work())
    assert "opened-files" not in [thread.name for thread in threading.enumerate()]


def test_untouched_folders_are_neither_copied_nor_listed(tmp_path, monkeypatch):
    place = CheckoutWorld(tmp_path, {f"src/{number}/x": TEXT for number in range(OVERLAY_FILES)})

    async def work():
        async with agent_in(place, OVERLAY_FILES) as agent:
            await agent.run("echo x >> src/7/x")
            about = os.statvfs(agent.sandbox.root)
            listed = []
            scandir = os.scandir
            monkeypatch.setattr(os, "scandir", lambda folder: listed.append(folder) or scandir(folder))
            assert await agent.edited() == {"src/7/x"}
            assert len(listed) == 3
            assert about.f_files - about.f_ffree < 50

    asyncio.run(work())


def test_prepared_folders_are_shared_too_and_are_no_edits(tmp_path, monkeypatch):
    monkeypatch.setattr(prepared, "SHARED_FROM_BYTES", 1)
    project = Project(tmp_path, FILES)
    result = project.prepare("mkdir deps ~/cache; echo 1 | tee deps/x deps/y ~/cache/x d/e/made")

    async def work():
        async with agent_in(project.checkouts, result=result) as agent:
            assert len(agent.sandbox.layers) == 3
            assert await agent.run("cat deps/x ~/cache/x d/e/made; echo 2 > deps/y") == "1\n1\n1\n"
            assert await agent.edited() == set()
            await agent.run("git add --force deps/y")
            assert await agent.edited() == {"deps/y"}

    asyncio.run(work())


@pytest.mark.parametrize("kind", ["overlayfs", "tmpfs"])
def test_checks_share_a_layer_if_the_kernel_can_mount_it(tmp_path, monkeypatch, kind):
    if kind == "tmpfs":
        monkeypatch.setattr(Namespaces, "add_layers", lambda *arguments: False)
    project = Project(tmp_path, FILES)
    monkeypatch.setattr(layers, "ScratchDirectory", partial(layers.ScratchDirectory, tmp_path))
    project.preparations = Preparations(tmp_path, SandboxPolicy(overlay_files=1))
    for text in ("1", "2"):
        project.world.edit({"d/a": f"{text}\n".encode()})
        output = project.check("stat -fc %T .; cat d/a b; git status -s; rm -r many", "echo prepared > b")
        assert output.split() == [kind, text, "prepared", "M", "b"]
    kept = int(kind == "overlayfs")
    until(lambda: len(list(tmp_path.glob("*scratch*/checkout"))) == kept, f"{kept} layers are left")


def test_an_extension_module_that_is_compiled_again_is_no_edit(tmp_path):
    project = Project(tmp_path, FILES)
    result = project.prepare("echo 1 > rates.so")

    async def work():
        async with agent_in(project.checkouts, result=result) as agent:
            await agent.run("rm rates.so; echo 2 | tee rates.so fixture.so")
            assert await agent.edited() == {"fixture.so"}

    asyncio.run(work())


@pytest.mark.parametrize("overlay_files", [0, 1])
def test_an_edit_in_a_shared_folder_is_found_without_a_search_of_it(tmp_path, monkeypatch, overlay_files):
    monkeypatch.setattr(prepared, "SHARED_FROM_BYTES", 1)
    project = Project(tmp_path, FILES)
    result = project.prepare(
        "mkdir -p node_modules/x .venv d/.venv; touch node_modules/x/a .venv/b d/.venv/c"
    )

    async def work():
        async with agent_in(project.checkouts, overlay_files, result) as agent:
            await agent.run("echo 2 >> node_modules/x/a; cat .venv/b d/.venv/c")
            collected = await agent.checkout.collect()
            with patch("os.lstat", wraps=os.lstat) as lstat:
                assert agent.checkout.find_dropped(collected, ()) == {"node_modules/"}
            assert {call.args[0] for call in lstat.call_args_list} & {"a", "b"} == {"a"}

    asyncio.run(work())


@pytest.mark.parametrize("overlay_files", [0, 1])
def test_edits_outlive_the_shared_folders_of_prepare(tmp_path, monkeypatch, overlay_files):
    monkeypatch.setattr(prepared, "SHARED_FROM_BYTES", 1)
    project = Project(tmp_path, FILES)
    result = project.prepare("mkdir node_modules; echo 1 > node_modules/x")

    async def work():
        async with agent_in(project.checkouts, overlay_files, result) as agent:
            await agent.run("echo 2 | tee a new d/new out.log; rm b")
            shutil.rmtree(result.directory)
            await agent.run("echo 2 >> f/a; echo 2 > later")
            shutil.rmtree(project.world.cache)
            assert await agent.edited() == {"a", "b", "new", "d/new", "f/a", "later"}

    asyncio.run(work())
