"""git reads an agent's commits in its sandbox. A broken `.git` neither hangs the worker nor is missed."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import Mock

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.checkouts.overlay import mount_snapshot
from codeconvoy.workers.checkouts.sandboxed_git import SandboxedGit, UnreadableCheckout
from codeconvoy.workers.checkouts.side_work import find_side_work
from codeconvoy.workers.sandbox import sandbox as sandboxes
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from tests.support.worlds.checkout_world import CheckoutWorld

WORK = "git switch -qc mine; echo 2 > a; git commit -qam Two -m Why; echo 2 > b; git stash -q"


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    return CheckoutWorld(tmp_path_factory.mktemp("world"), {"a": b"1\n", "b": b"1\n", ".mailmap": b"\n"})


@asynccontextmanager
async def running_agent(world, script, overlay_files=0, unsandboxed=False):
    """Yield the checkout, the git and the session of an agent that has run a script and waits for input."""
    policy = SandboxPolicy(overlay_files=overlay_files, unsandboxed=unsandboxed)
    async with await open_sandbox(Limits(), policy) as sandbox:
        assert sandbox.is_isolated != unsandboxed
        tree = await world.checkouts.snapshots.read("w", 0)
        git = SandboxedGit(sandbox)
        overlay = await mount_snapshot(sandbox, tree, None)
        checkout = await world.checkouts.open("w", sandbox.checkout, 0, overlay, git)
        argv = ["sh", "-ec", f"{script}; echo done; cat"]
        session = await sandbox.start(argv, read_only=tree.shared, has_input=True)
        assert await anext(session.lines(), None) == b"done", session.errors()
        yield checkout, git, session


@pytest.mark.parametrize(("overlay_files", "unsandboxed"), [(0, False), (1, False), (0, True)])
def test_packed_work_is_read_while_the_agent_runs(world, monkeypatch, overlay_files, unsandboxed):
    if unsandboxed:
        monkeypatch.setattr(sandboxes, "bubblewrap", Mock(side_effect=Unavailable("Sandbox", "missing", "")))
    script = f"{WORK}; git gc -q"

    async def check():
        async with running_agent(world, script, overlay_files, unsandboxed) as (
            checkout,
            _,
            agent,
        ):
            before = await checkout.collect()
            (stashed,) = await find_side_work(checkout, before.edits)
            assert (stashed.path, stashed.reason, before.left_out) == ("b", "in stash@{0}", {})
            assert stashed.patch.endswith(b"-1\n+2\n")
            assert checkout.commits.messages == ["Two\n\nWhy"]
            assert (await checkout.collect()).reads == before.reads
            await agent.write(b"still there\n")
            assert await anext(agent.lines()) == b"still there"

    asyncio.run(check())


@pytest.mark.parametrize(("overlay_files", "unsandboxed"), [(0, False), (1, False), (0, True)])
def test_worktrees_and_clones_are_found_wherever_the_agent_can_write(
    world, monkeypatch, overlay_files, unsandboxed
):
    if unsandboxed:
        monkeypatch.setattr(sandboxes, "bubblewrap", Mock(side_effect=Unavailable("Sandbox", "missing", "")))
    script = """
        git worktree add -qd .trees/x; touch .trees/x/nested
        git worktree add -qd "$TMPDIR/x"; touch "$TMPDIR/x/temporary"
        git clone -q . ~/.cache/x; touch ~/.cache/x/home
        mkdir .git/hooks; hook=.git/hooks/post-index-change
        printf '#!/bin/sh\\ntouch ~/ran' > $hook; chmod +x $hook"""

    async def check():
        async with running_agent(world, script, overlay_files, unsandboxed) as (checkout, git, _):
            before = await checkout.collect()
            found = await find_side_work(checkout, before.edits)
            assert sorted(file.path for file in found if file.patch) == ["home", "nested", "temporary"]
            assert (await checkout.collect()).reads == before.reads
            assert not (git.sandbox.home / "ran").exists()

    asyncio.run(check())


def test_the_search_for_clones_starts_no_program_and_follows_no_link(world, tmp_path, monkeypatch):
    (tmp_path / "private/.git").mkdir(parents=True)
    script = f"echo 2 > a; ln -s {tmp_path} ~/link; mkdir -p ~/{'deep/' * 300}.git"

    async def check():
        async with running_agent(world, script) as (checkout, git, _):
            monkeypatch.setattr(git.sandbox, "start_beside", Mock(side_effect=AssertionError))
            assert await find_side_work(checkout, ()) == ()

    asyncio.run(check())


def test_a_repository_whose_name_is_not_utf_8_hides_no_clone(world):
    script = "git init -q ~/$(printf '\\377'); git clone -q . ~/x; touch ~/x/new"

    async def check():
        async with running_agent(world, script) as (checkout, _, _):
            assert [file.path for file in await find_side_work(checkout, ())] == ["new"]

    asyncio.run(check())


def test_the_agent_s_settings_start_no_program_and_change_no_result(world):
    settings = {
        **dict.fromkeys(("core.fsmonitor", "core.pager", "diff.external", "gpg.program"), "touch /tmp/ran #"),
        **{
            "color.ui": "always",
            "diff.renames": "true",
            "i18n.logOutputEncoding": "UTF-16",
            "core.abbrev": "7",
        },
    }
    script = "; ".join((WORK, *(f"git config {name} '{value}'" for name, value in settings.items())))

    async def check():
        async with running_agent(world, script) as (checkout, git, _):
            assert [file.path for file in await find_side_work(checkout, ())] == ["b"]
            assert checkout.commits.messages == ["Two\n\nWhy"]
            assert b"ran" not in (await git.run("ls /tmp", "", 1_000, ())).split()

    asyncio.run(check())


@pytest.mark.parametrize(
    ("damage", "seconds", "place", "reason"),
    [
        ("rm .git/config; mkfifo .git/config", 1, ".git", "git did not read it in time"),
        ("echo '[' >> .git/config", 60, ".git", "git can't read it: fatal: bad config"),
        ("rm .git/objects/$(git rev-parse stash:b | sed 's,..,&/,')", 60, "stash@{0}", "missing or damaged"),
    ],
)
def test_what_git_cannot_read_is_named(world, damage, seconds, place, reason):
    async def check():
        async with running_agent(world, f"{WORK}; {damage}") as (checkout, _, _):
            checkout.commits.timeout_seconds = seconds
            (named,) = await find_side_work(checkout, ())
            assert named.path == place
            assert reason in named.reason

    asyncio.run(check())


def test_a_script_changes_no_file_and_its_output_is_limited(world):
    async def check():
        async with running_agent(world, ":") as (checkout, git, _):
            with pytest.raises(UnreadableCheckout, match="too large"):
                await git.run("touch new || :; yes", "", 1_000, ())
            assert not (await checkout.collect()).edits

    asyncio.run(check())
