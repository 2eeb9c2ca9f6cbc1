"""Agents that work in a checkout for a while, and what hostile ones try: shell scripts in the sandbox."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import psutil
import pytest

from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.sandboxed_git import SandboxedGit
from codeconvoy.workers.sandbox import sandbox as sandbox_module
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import Sandbox, open_sandbox
from codeconvoy.workers.sandbox.session import Session
from tests.support.samples.git_repos import git
from tests.support.worlds.checkout_world import CheckoutWorld

MIB = 1024**2
LIMITS = Limits(wall_seconds=120, disk_bytes=64 * MIB, files=3_000)
FILES = {
    "a.py": b"a = 1\nb = 1\nc = 1\nd = 1\ne = 1\n",
    "pkg/b.py": b"b = 1\n",
    "pkg/sub/c.py": b"c = 1\n",
    ".gitignore": b"*.log\n",
}


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> CheckoutWorld:
    return CheckoutWorld(tmp_path_factory.mktemp("world"), FILES)


class Agent:
    """A sandbox with a checkout."""

    def __init__(self, world: CheckoutWorld, sandbox: Sandbox, checkout: Checkout) -> None:
        self.world = world
        self.sandbox = sandbox
        self.checkout = checkout

    async def start(self, script: str, environment: Mapping[str, str] | None = None) -> Session:
        command = ["/bin/sh", "-c", script]
        return await self.sandbox.start(
            command, environment, read_only=self.checkout.tree.shared, has_input=True
        )

    async def run(self, script: str) -> list[bytes]:
        """The lines that a script prints."""
        session = await self.start(script)
        session.close_stdin()
        lines = [line async for line in session.lines()]
        assert await session.wait() == 0, session.errors()
        return lines

    async def edits(self) -> dict[str, bytes | None]:
        return {edit.path: edit.content for edit in (await self.checkout.collect()).edits}


@asynccontextmanager
async def agent(world: CheckoutWorld, limits: Limits = LIMITS) -> AsyncIterator[Agent]:
    async with await open_sandbox(limits) as sandbox:
        reader = SandboxedGit(sandbox)
        yield Agent(world, sandbox, await world.checkouts.open("w", sandbox.checkout, git=reader))


HOSTILE: dict[str, tuple[str, dict[str, bytes | None], set[str]]] = {
    "deletes .git": ("rm -rf .git", {}, set()),
    "makes .git a link that leads out": ("rm -rf .git; ln -s /tmp .git", {}, set()),
    "commits and deletes the branch": (
        "git checkout -qb other; echo 2 > a.py; git commit -qam x; git branch -qD convoy-work; git gc -q",
        {"a.py": b"2\n"},
        set(),
    ),
    "makes pipes of files": (
        "rm a.py .gitignore; mkfifo a.py .gitignore pipe",
        {},
        {"a.py", ".gitignore"},
    ),
    "makes links that lead out": (
        "ln -s /etc/passwd out; ln -s ../../x pkg/up; ln -sf .. a.py",
        {},
        {"out", "pkg/up", "a.py"},
    ),
    "replaces a directory by a link": (
        "rm -r pkg; ln -s /etc pkg",
        {"pkg/b.py": None, "pkg/sub/c.py": None},
        {"pkg"},
    ),
    "takes rights away": ("echo y > y; chmod 0 y a.py pkg/sub pkg", {"y": b"y\n"}, set()),
    "makes names that git can't have": (
        "touch .GIT \"$(printf 'a\\nb')\" \"$(printf '\\377')\"",
        {},
        {".GIT", "a\nb", "\udcff"},
    ),
    "makes a repository of its own": ("git init -q inner; echo 1 > inner/x", {"inner/x": b"1\n"}, set()),
    "makes more files than it may": ("seq -f %g.log 5000 | xargs touch 2>/dev/null; rm 1*.log", {}, set()),
    "fills its disk": (
        "for i in 1 2 3 4 5; do head -c 40000000 /dev/zero > $i.log; done 2>/dev/null; rm 1.log",
        {},
        set(),
    ),
}
"""By name: the script, the edits that are found besides `new`, and what is left out."""


@pytest.mark.parametrize(("script", "edits", "left_out"), HOSTILE.values(), ids=HOSTILE)
def test_whatever_an_agent_does_its_edits_are_found(
    world: CheckoutWorld, script: str, edits: dict[str, bytes | None], left_out: set[str]
) -> None:
    async def check() -> None:
        async with agent(world) as one:
            await one.run(f"{script}; echo x > new")
            found = await one.checkout.collect()
            assert {edit.path: edit.content for edit in found.edits} == {**edits, "new": b"x\n"}
            assert left_out <= found.left_out.keys()

    asyncio.run(check())


def test_a_deep_tree_is_cut(world: CheckoutWorld) -> None:
    async def check() -> None:
        async with agent(world) as one:
            await one.run(
                "deep=$(printf 'dddddddddd/%.0s' $(seq 300)); "
                "for i in 1 2 3 4 5; do mkdir -p $deep; cd -P $deep; done; echo x > new; true"
            )
            found = await one.checkout.collect()
            assert not found.edits
            assert len(found.left_out) == 1

    asyncio.run(check())


def test_nothing_is_written_through_an_agents_links(tmp_path: Path) -> None:
    world = CheckoutWorld(tmp_path, FILES)
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "b.py").write_text("mine")

    async def check() -> None:
        async with agent(world) as one:
            await one.run(f"rm -r pkg .git; ln -s {outside} pkg; ln -s {outside} .git")
            world.world.edit({"pkg/b.py": b"b = 2\n"})
            assert (await one.checkout.move_to(1)).snapshot == 1
            assert await one.run("cat pkg/b.py") == [b"b = 2"]

    asyncio.run(check())
    assert {path.name: path.read_text() for path in outside.iterdir()} == {"b.py": "mine"}


def test_a_full_disk_moves_nothing(tmp_path: Path) -> None:
    world = CheckoutWorld(tmp_path, FILES)

    async def check() -> None:
        async with agent(world) as one:
            await one.run("head -c 60M /dev/zero > 1.log; head -c 60M /dev/zero > 2.log; true")
            world.world.edit({"a.py": b"2\n", "pkg/b.py": b"b" * 100_000})
            with pytest.raises(AgentError, match="No space left"):
                await one.checkout.move_to(1)
            assert await one.edits() == {}
            await one.run("rm *.log")
            assert (await one.checkout.move_to(1)).snapshot == 1

    asyncio.run(check())


def test_no_edit_is_lost_while_both_sides_write(tmp_path: Path) -> None:
    """One command of an agent may edit a file while another one asks for the changes of others."""
    lines = [b"%d\n" % number for number in range(60)]
    world = CheckoutWorld(tmp_path, {"a.txt": b"".join(lines)})
    script = 'while read x; do sed -i "1s/.*/mine $x/" a.txt; echo $x; done'

    async def check() -> None:
        async with agent(world) as one:
            session = await one.start(script)
            printed = session.lines()
            for number in range(1, 26):
                lines[2 * number + 5] = b"others %d\n" % number
                world.world.edit({"a.txt": b"".join(lines)})
                moving = asyncio.create_task(one.checkout.move_to(number))
                await session.write(b"%d\n" % number)
                await anext(printed)
                await moving
                assert (one.checkout.path / "a.txt").read_bytes().startswith(b"mine %d\n" % number)

    asyncio.run(check())


def test_a_session_hears_and_answers_and_goes_on_later(world: CheckoutWorld) -> None:
    async def check() -> None:
        async with agent(world) as one:
            session = await one.start(
                "read x; echo $x $KEY; echo $x > ~/said; echo $(head -n 1)", {"KEY": "k"}
            )
            await session.write(b"hello\n")
            lines = session.lines()
            assert await anext(lines) == b"hello k"
            await session.write(b"x" * 3_000_000 + b"\n")
            assert len(await anext(lines)) == 3_000_000
            assert await session.wait() == 0
            assert await one.run("cat ~/said; git status --short") == [b"hello"]

    asyncio.run(check())


@pytest.mark.parametrize(("number", "name"), [(signal.SIGINT, "INT"), (signal.SIGTERM, "TERM")])
def test_an_interrupt_reaches_all_processes_of_the_program(
    world: CheckoutWorld, number: signal.Signals, name: str
) -> None:
    wait = f"trap 'echo $0 got it; exit 7' {name}; echo $0 waits; while :; do sleep 0.05; done"

    async def check() -> None:
        async with agent(world) as one:
            session = await one.start(f'sh -c "{wait.replace("$", chr(92) + "$")}" child & {wait}')
            lines = session.lines()
            waiting = {await anext(lines), await anext(lines)}
            session.interrupt(number)
            assert waiting == {b"child waits", b"/bin/sh waits"}
            assert b"/bin/sh got it" in [line async for line in lines]
            assert await session.wait() == 7

    asyncio.run(check())


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_program_that_a_shutdown_has_stopped_has_not_failed(world: CheckoutWorld, number: int) -> None:
    async def check() -> None:
        async with agent(world) as one:
            session = await one.start("echo waits; sleep 600")
            await anext(session.lines())
            outsider = await asyncio.create_subprocess_shell(f"kill -{number} {session.pid}")
            await outsider.wait()
            with pytest.raises(Unavailable, match="shutdown"):
                await session.wait()
            session = await one.start("echo waits; sleep 600")
            await anext(session.lines())
            assert await session.kill() == await session.wait() == 128 + signal.SIGKILL
            session = await one.start(f"kill -{number} $$")
            assert await session.wait() == 128 + number

    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # `make` runs the tests with that signal ignored
    try:
        asyncio.run(check())
    finally:
        signal.signal(signal.SIGHUP, before)


def test_files_that_were_opened_one_by_one_are_told_from_searches(tmp_path: Path) -> None:
    files = {**FILES, **{f"many/{number}.py": b"x\n" for number in range(30)}}
    world = CheckoutWorld(tmp_path, files)

    async def check() -> None:
        async with agent(world) as one:
            await one.run("git status; ls -lR; find . -name '*.py'")
            assert (await one.checkout.collect()).reads == {}
            await one.run("grep -r x . > /dev/null")
            await one.checkout.collect()
            await one.run("cat many/7.py a.py > /dev/null; echo y > pkg/b.py")
            found = await one.checkout.collect()
            assert found.reads == {"many/7.py": 0, "a.py": 0}

    asyncio.run(check())


def test_without_a_sandbox_agents_run_only_if_that_is_allowed(
    world: CheckoutWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing() -> str:
        raise Unavailable("Sandbox", "bubblewrap is not installed", "Install it")

    async def check() -> None:
        with pytest.raises(Unavailable, match="not installed"):
            await open_sandbox(LIMITS)
        async with await open_sandbox(LIMITS, policy=SandboxPolicy(unsandboxed=True)) as sandbox:
            one = Agent(world, sandbox, await world.checkouts.open("w", sandbox.checkout))
            assert await one.run("git status --short; echo x > new; echo $HOME") == [
                os.fsencode(sandbox.home)
            ]
            assert await one.edits() == {"new": b"x\n"}
        assert not sandbox.home.exists()

    monkeypatch.setattr(sandbox_module, "bubblewrap", missing)
    asyncio.run(check())


def test_nothing_runs_on_after_a_session(world: CheckoutWorld) -> None:
    marker = f"5678.{os.getpid()}"

    async def check() -> None:
        async with agent(world) as one:
            await one.run(f"(setsid sleep {marker} > /dev/null 2>&1 &)")
            assert not running(marker)
            session = await one.start(f"trap '' TERM INT; (setsid sleep {marker} &); sleep {marker}")
            while not await asyncio.to_thread(running, marker):
                assert session.cpu_seconds() < 60
        assert not running(marker)
        assert await session.wait() == 137

    asyncio.run(check())


def running(marker: str) -> bool:
    """True while a process has the marker among its arguments."""
    return any(marker in (one.info["cmdline"] or []) for one in psutil.process_iter(["cmdline"]))


def test_a_program_whose_output_nobody_reads_can_be_ended(world: CheckoutWorld) -> None:
    async def check() -> None:
        async with agent(world) as one:
            session = await one.start("yes")
            assert await anext(session.lines()) == b"y"
            assert await session.kill() == 137
            await one.start("yes")  # ended by the end of the sandbox

    asyncio.run(check())


def test_processor_time_tells_work_from_waiting(world: CheckoutWorld) -> None:
    async def check() -> None:
        async with agent(world) as one:
            session = await one.start("read x; (while :; do :; done)")
            assert session.cpu_seconds() < 1
            await session.write(b"\n")
            while await asyncio.to_thread(session.cpu_seconds) < 1:  # without end, if nothing is counted
                assert not session.timed_out
                await asyncio.sleep(0.05)

    asyncio.run(check())


def test_an_updated_checkout_is_writable_and_its_history_is_only_readable(tmp_path: Path) -> None:
    async def check() -> None:
        async with agent(world) as one:
            world.world.edit({"a.py": b"theirs\n", "new/x": b"x\n"})
            await one.checkout.move_to(1)
            await one.run(
                "set -e; echo mine >> a.py; chmod +x new/x; git describe --abbrev=0 > new/version; "
                "git commit -qam Mine; ! touch $(cat .git/objects/info/alternates)/pack/x 2>/dev/null"
            )
            made = {edit.path: edit.content for edit in (await one.checkout.collect()).edits}
            assert made == {"a.py": b"theirs\nmine\n", "new/x": b"x\n", "new/version": b"v1\n"}

    world = CheckoutWorld(tmp_path, FILES)
    git(tmp_path / "repo", "tag", "-am", "Release", "v1")
    umask = os.umask(0o077)
    try:
        asyncio.run(check())
    finally:
        os.umask(umask)
