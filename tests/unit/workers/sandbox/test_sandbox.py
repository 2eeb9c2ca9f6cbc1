"""The wall around tests that agents wrote, tried with what hostile ones would do."""

import asyncio
import gc
import os
import resource
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from unittest.mock import AsyncMock

import psutil
import pytest

from codeconvoy.schemas.errors import NoSandbox, Unavailable
from codeconvoy.workers.checks.runs.outcome import OUTPUT_CHARS, CommandOutcome
from codeconvoy.workers.sandbox import cgroups, namespaces, sandbox
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.session import Session
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from tests.support.processes.descendants import descendants_running
from tests.support.samples.directories import copy_of
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.sandboxed import run_sandboxed

pytestmark = pytest.mark.sandbox

MIB = 1024**2
BLIND = "import os; os.path.exists = lambda path: False; "
"""For the launcher: the kernel doesn't list a process's children."""


def no_bubblewrap() -> str:
    raise Unavailable("Sandbox", "bubblewrap is not installed", "See CONVOY_UNSANDBOXED")


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    directory = tmp_path / "tree"
    (directory / "pkg").mkdir(parents=True)
    (directory / "pkg" / "mod.py").write_text("VALUE = 41\n")
    return directory


@pytest.fixture(params=["bubblewrap", "unsandboxed"])
def either(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Both ways to run a command."""
    if request.param == "unsandboxed":
        monkeypatch.setattr(sandbox, "bubblewrap", no_bubblewrap)
    yield request.param


def run(command: Sequence[str] | str, checkout: Path, limits: Limits = Limits()) -> CommandOutcome:
    return asyncio.run(
        run_sandboxed(command, copy_of(checkout), limits, policy=SandboxPolicy(unsandboxed=True))
    )


def run_to_time_limit(clock, command, checkout, when, limits=Limits()):
    work = run_sandboxed(command, copy_of(checkout), limits, policy=SandboxPolicy(unsandboxed=True))
    return asyncio.run(clock.expiring(limits.wall_seconds, work, when))


def python(code: str) -> list[str]:
    return [sys.executable, "-c", code]


def running(marker: str) -> bool:
    """True while a process has the marker among its arguments."""
    return any(marker in (one.info["cmdline"] or []) for one in psutil.process_iter(["cmdline"]))


def gone(marker: str) -> bool:
    """Poll until nothing with the marker runs."""
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        if not running(marker):
            return True
        time.sleep(0.02)
    return False


@pytest.mark.extended
def test_the_interpreter_works_and_imports_from_the_checkout(checkout: Path, either: str) -> None:
    outcome = run(python("import ssl, sqlite3, pkg.mod; print(pkg.mod.VALUE)"), checkout)
    assert (outcome.exit_code, outcome.output, outcome.isolation.is_sandboxed) == (
        0,
        "41",
        either == "bubblewrap",
    )
    assert not outcome.timed_out


@pytest.mark.parametrize(("command", "code"), [("exit 7", 7), ("kill -9 $$", 137), ("nosuchprogram", 127)])
def test_exit_codes_pass_through(checkout: Path, either: str, command: str, code: int) -> None:
    assert run(command, checkout).exit_code == code


def test_signals_are_as_a_shell_expects_them(checkout: Path, either: str) -> None:
    assert run("yes | head -1; true", checkout).output == "y"  # `yes` is ended by SIGPIPE


def test_the_command_works_on_a_copy_of_the_checkout(checkout: Path, either: str) -> None:
    (checkout / "tool").write_text("#!/bin/sh\nexec cat pkg/mod.py link")
    (checkout / "tool").chmod(0o755)
    (checkout / "link").symlink_to("pkg/mod.py")
    outcome = run("./tool && echo x > pkg/mod.py && rm link && chmod 0 pkg && echo done", checkout)
    assert outcome.output == "VALUE = 41\nVALUE = 41\ndone"
    assert (checkout / "link").read_text() == "VALUE = 41\n"


@pytest.mark.extended
def test_network_is_unreachable(checkout: Path) -> None:
    listener = "import socket; s = socket.create_server(('127.0.0.1', 0)); print(s.getsockname()[1])"
    assert run(python(listener), checkout).exit_code == 0  # its own loopback is there
    devices = run(python("import socket; print(*dict(socket.if_nameindex()).values())"), checkout)
    assert "lo" in devices.output.split()
    assert run("tail -n +2 /proc/net/route", checkout).output == "", "no route leads out"


def test_the_workers_python_may_be_reached_through_links(checkout, tmp_path, monkeypatch):
    target = sys.executable
    for name in ("user/bin/python3", "environment/bin/python"):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).symlink_to(target)
        target = str(tmp_path / name)
    monkeypatch.setattr(sys, "executable", target)
    assert run(python("print('ran')"), checkout).output == "ran"


def test_a_server_of_the_host_is_unreachable(checkout: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        code = f"import socket; socket.create_connection({address}, 5)"
        assert "Connection refused" in run(python(code), checkout).output


def test_files_and_environment_of_the_host_are_hidden(
    checkout: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = tmp_path / "secret"
    secret.write_text("hunter2")
    monkeypatch.setenv("API_KEY", "hunter2")
    look = f"cat {secret}; cat /etc/shadow /etc/passwd; cat /proc/*/environ; env; ls -A $HOME /home"
    outcome = run(look, checkout)
    assert "hunter2" not in outcome.output
    assert "root:" not in outcome.output
    assert "API_KEY" not in outcome.output
    assert "PYTHONPATH" in outcome.output  # /proc was read


def test_the_environment_is_clean_without_the_wall_too(
    checkout: Path, monkeypatch: pytest.MonkeyPatch, either: str
) -> None:
    monkeypatch.setenv("API_KEY", "hunter2")
    assert "hunter2" not in run("env", checkout).output


def test_only_the_checkout_and_tmp_are_writable(checkout: Path) -> None:
    outcome = run(
        "for d in / /usr /dev /etc /proc; do touch $d/x && echo wrote $d; done; touch /tmp/x x", checkout
    )
    assert "wrote" not in outcome.output
    assert outcome.exit_code == 0


def test_processes_are_bounded(checkout: Path) -> None:
    code = (
        "import os, time\n"
        "made = 0\n"
        "for _ in range(300):\n"
        "    try: pid = os.fork()\n"
        "    except OSError: break\n"
        "    if pid == 0: time.sleep(60); os._exit(0)\n"
        "    made += 1\n"
        "print(made)"
    )
    outcome = run(python(code), checkout, Limits(processes=20, wall_seconds=30))
    assert outcome.isolation.unset_limits == ()
    assert 10 <= int(outcome.output) <= 24


@pytest.mark.extended
def test_a_fork_bomb_ends(clock, checkout):
    bomb = "import os, sys\nwhile True:\n    try: os.fork()\n    except OSError: pass"
    argv = [*python(bomb), "fork-bomb-marker"]
    outcome = run_to_time_limit(
        clock, argv, checkout, lambda: len(descendants_running(*argv)) >= 20, Limits(processes=30)
    )
    assert outcome.timed_out
    assert gone("fork-bomb-marker")


@pytest.mark.extended
def test_memory_is_bounded_for_all_processes_together(checkout: Path) -> None:
    code = (
        "import os, time\n"
        "for _ in range(4):\n"
        "    if os.fork() == 0: x = bytearray(60 * 2**20); time.sleep(20); os._exit(0)\n"
        "print(os.wait()[1] != 0)"
    )
    outcome = run(python(code), checkout, Limits(memory_bytes=150 * MIB, wall_seconds=60))
    assert outcome.isolation.unset_limits == ()
    assert outcome.exit_code == 137 or outcome.output == "True"


@pytest.mark.extended
def test_memory_is_bounded(checkout: Path, either: str) -> None:
    outcome = run(
        python("x = bytearray(400 * 2**20); print('got it')"), checkout, Limits(memory_bytes=150 * MIB)
    )
    assert outcome.exit_code != 0
    assert "got it" not in outcome.output


def test_files_in_memory_are_bounded_too(checkout: Path) -> None:
    limits = Limits(memory_bytes=50 * MIB, file_bytes=1024 * MIB)
    assert run("head -c 200000000 /dev/zero > /tmp/big && echo got it", checkout, limits).exit_code != 0


@pytest.mark.extended
def test_file_size_and_cpu_time_are_bounded(checkout: Path, either: str) -> None:
    outcome = run("head -c 3000000 /dev/zero > big; stat -c %s big", checkout, Limits(file_bytes=1000_000))
    assert "1000000" in outcome.output
    outcome = run("while :; do :; done", checkout, Limits(cpu_seconds=1, wall_seconds=60))
    assert outcome.exit_code == 137
    assert not outcome.timed_out


@pytest.mark.extended
def test_of_endless_output_the_end_is_kept(clock, checkout, either):
    chunks = Session.chunks
    sizes = []

    async def counted_chunks(session):
        async for chunk in chunks(session):
            sizes.append(len(chunk))
            yield chunk

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Session, "chunks", counted_chunks)
        outcome = run_to_time_limit(clock, "yes; true", checkout, lambda: sum(sizes) > OUTPUT_CHARS)
    assert outcome.timed_out
    assert OUTPUT_CHARS - 1 <= len(outcome.output) <= OUTPUT_CHARS
    assert outcome.output.endswith("\nstopped after 120 s, its time limit")
    assert run("yes | head -100000; echo the end", checkout).output.endswith("y\nthe end")


@pytest.mark.parametrize(
    "escape", ["sleep {m}", "(setsid sleep {m} &) ; sleep {m}", "trap '' TERM; sleep {m}"]
)
def test_the_time_limit_kills_all_descendants(clock, checkout, either, escape):
    marker = f"1234.{os.getpid()}{abs(hash((either, escape))) % 10**6}"

    def have_all_started():
        return len(descendants_running("sleep", marker)) == escape.count("sleep")

    outcome = run_to_time_limit(clock, escape.format(m=marker), checkout, have_all_started)
    assert outcome.timed_out
    assert outcome.exit_code == 137
    assert gone(marker)


def test_what_is_left_in_the_background_is_killed(checkout: Path, either: str) -> None:
    marker = f"2345.{os.getpid()}{either == 'bubblewrap':d}"
    outcome = run(f"sleep {marker} > /dev/null 2>&1 & echo done", checkout, Limits(wall_seconds=60))
    assert outcome.output == "done"
    assert gone(marker)


@pytest.mark.extended
def test_cancelling_kills_all_descendants(checkout: Path, either: str) -> None:
    marker = f"3456.{os.getpid()}{either == 'bubblewrap':d}"

    async def cancelled() -> None:
        task = asyncio.create_task(
            run_sandboxed(
                f"sleep {marker}", copy_of(checkout), Limits(), policy=SandboxPolicy(unsandboxed=True)
            )
        )
        while not await asyncio.to_thread(running, marker):
            assert not task.done()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    asyncio.run(cancelled())
    assert gone(marker)


@pytest.mark.extended
def test_a_killed_worker_takes_its_command_along(checkout: Path, either: str) -> None:
    marker = f"4567.{os.getpid()}{either == 'bubblewrap':d}"
    missing = "sandbox.bubblewrap = missing" if either == "unsandboxed" else ""
    code = f"""
import asyncio
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.sandbox import limits, policy, sandbox
def missing(): raise Unavailable("Sandbox", "", "")
from tests.support.worlds.sandboxed import run_sandboxed
{missing}
command = "trap '' TERM; (setsid sleep {marker} &); sleep {marker}"
lenient = policy.SandboxPolicy(unsandboxed=True)
asyncio.run(run_sandboxed(command, lambda checkout: None, limits.Limits(), policy=lenient))
"""
    with subprocess.Popen(python(code), cwd=Path(__file__).parents[4]) as worker:
        while not running(marker):
            assert worker.poll() is None
        worker.kill()
    assert gone(marker)


def test_without_bubblewrap_nothing_runs_unless_allowed(
    checkout: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(sandbox, "bubblewrap", no_bubblewrap)
    with pytest.raises(NoSandbox, match="CONVOY_UNSANDBOXED"):
        asyncio.run(run_sandboxed(f"touch {tmp_path}/ran", copy_of(checkout), Limits()))
    assert not (tmp_path / "ran").exists()
    allowed = run(f"touch {tmp_path}/ran", checkout)
    assert (allowed.isolation.is_sandboxed, allowed.isolation.unset_limits) == (False, ("files",))
    assert (tmp_path / "ran").exists()


def test_a_bubblewrap_that_may_not_run_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "which", lambda name: "/bin/false")
    with pytest.raises(Unavailable, match="can't be used here: exit status 1"):
        sandbox.bubblewrap.__wrapped__()
    monkeypatch.setattr(shutil, "which", lambda name: None)
    with pytest.raises(Unavailable, match="not installed"):
        sandbox.bubblewrap.__wrapped__()


def test_sandboxes_that_open_together_share_one_probe(monkeypatch: pytest.MonkeyPatch) -> None:
    probe = AsyncMock(wraps=sandbox._probe)
    monkeypatch.setattr(sandbox, "_probe", probe)
    sandbox.bubblewrap.cache_clear()

    async def open_three() -> None:
        for opened in await asyncio.gather(*(sandbox.open_sandbox(Limits()) for _ in range(3))):
            await opened.close()

    asyncio.run(open_three())
    assert probe.await_count == 1


def test_namespaces_that_are_forbidden_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    forbid = "opener.libc = type('', (), {'unshare': lambda flags: -1}); opener.main"
    start = namespaces._START_OPENER.replace("opener.main", forbid)
    monkeypatch.setattr(namespaces, "_START_OPENER", start)
    with pytest.raises(Unavailable, match=r"can't be made here: unshare.*CONVOY_UNSANDBOXED"):
        sandbox.bubblewrap.__wrapped__()


@pytest.mark.extended
def test_limits_hold_without_cgroups_too(
    checkout: Path, monkeypatch: pytest.MonkeyPatch, either: str
) -> None:
    monkeypatch.setattr(cgroups, "create", lambda memory_bytes, processes: ())
    reserve = "import mmap; mmap.mmap(-1, 400 * 2**20, flags=mmap.MAP_PRIVATE)"
    outcome = run(python(reserve), checkout, Limits(memory_bytes=200 * MIB))
    assert outcome.exit_code == 0  # only memory that is used counts
    fill = "import time; x = bytearray(400 * 2**20); time.sleep(60)"
    outcome = run(python(fill), checkout, Limits(memory_bytes=200 * MIB))
    assert "killed the command for its memory: over 200 MiB" in outcome.output
    assert "memory" not in outcome.isolation.unset_limits
    code = (
        "import os, time\nfor _ in range(4):\n    if not os.fork(): x = bytearray(60 * 2**20); time.sleep(60)"
    )
    outcome = run(python(f"{code}\ntime.sleep(60)"), checkout, Limits(memory_bytes=150 * MIB))
    assert outcome.exit_code == 137
    assert "killed the command for its memory: over 150 MiB" in outcome.output


@pytest.mark.cmake
@pytest.mark.parametrize("has_cgroups", [True, False])
def test_address_sanitizer_passes_sound_code_and_fails_an_overflow(checkout, monkeypatch, has_cgroups):
    if not has_cgroups:
        monkeypatch.setattr(cgroups, "create", lambda memory_bytes, processes: ())
    (checkout / "a.c").write_text("int main(int n, char **v) { int a[2] = {0}; return a[n]; }")
    command = "gcc -fsanitize=address a.c && ./a.out && echo sound && ./a.out x"
    policy = SandboxPolicy(find_toolchains({"PATH": os.environ["PATH"]}), unsandboxed=True)
    outcome = asyncio.run(run_sandboxed(command, copy_of(checkout), Limits(), policy=policy))
    assert outcome.output.startswith("sound")
    assert "stack-buffer-overflow" in outcome.output


def test_a_limit_that_nothing_holds_is_named_and_refused(
    checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cgroups, "create", lambda memory_bytes, processes: ())
    monkeypatch.setattr(sandbox, "_START_LAUNCHER", BLIND + sandbox._START_LAUNCHER)
    with pytest.raises(NoSandbox, match="no limit can be set here on: memory"):
        asyncio.run(run_sandboxed("echo ran", copy_of(checkout), Limits()))
    allowed = run("echo ran", checkout)
    assert (allowed.output, allowed.isolation.is_sandboxed, allowed.isolation.unset_limits) == (
        "ran",
        True,
        ("memory",),
    )


@pytest.mark.extended
def test_nothing_is_left_behind(clock, checkout: Path, either: str) -> None:
    made: list[cgroups.ControlGroup] = []
    create = cgroups.create

    def noted(memory_bytes: int, processes: int) -> tuple[cgroups.ControlGroup, ...]:
        made.extend(create(memory_bytes, processes))
        return tuple(made)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cgroups, "create", noted)
        gc.collect()  # the garbage of earlier tests may hold descriptors
        descriptors = len(os.listdir("/proc/self/fd"))
        command = "(setsid sleep 999 &) ; sleep 999"
        run_to_time_limit(clock, command, checkout, lambda: len(descendants_running("sleep", "999")) == 2)
    assert len(os.listdir("/proc/self/fd")) == descriptors
    assert not any(group.path.exists() for group in made)


def test_the_parent_keeps_its_own_limits(checkout: Path) -> None:
    before = [resource.getrlimit(number) for number in (resource.RLIMIT_AS, resource.RLIMIT_NPROC)]
    run("true", checkout)
    assert [resource.getrlimit(number) for number in (resource.RLIMIT_AS, resource.RLIMIT_NPROC)] == before


def test_homes_of_version_1_below_a_mount_root() -> None:
    cgroup = "8:pids:/docker/ab/x\n4:memory:/docker/ab\n3:cpu,cpuacct:/\n0::/\n"
    mountinfo = (
        "35 31 0:32 /docker/ab /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n"
        "39 31 0:36 /docker/ab /sys/fs/cgroup/pids rw shared:9 - cgroup cgroup rw,pids\n"
        "40 31 0:37 / /proc rw - proc proc rw\n"
    )
    assert cgroups.homes(cgroup, mountinfo) == {
        "memory": Path("/sys/fs/cgroup/memory"),
        "pids": Path("/sys/fs/cgroup/pids/x"),
    }


def test_home_of_version_2() -> None:
    mountinfo = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
    home = Path("/sys/fs/cgroup/user.slice/a.scope")
    assert cgroups.homes("0::/user.slice/a.scope\n", mountinfo) == {"": home}
    assert cgroups.homes("0::/../other\n", mountinfo) == {}
    assert cgroups.homes("", "") == {}


def test_a_cgroup_that_may_not_be_made_is_no_error(tmp_path: Path) -> None:
    (tmp_path / "cgroup").write_text("0::/a/b\n")
    (tmp_path / "mountinfo").write_text(f"30 23 0:26 / {tmp_path}/fs rw - cgroup2 cgroup2 rw\n")
    assert cgroups.create(MIB, 5, tmp_path) == ()  # nothing is mounted there
    (tmp_path / "fs" / "a" / "b").mkdir(parents=True)
    assert cgroups.create(MIB, 5, tmp_path) == ()  # no controllers there
    assert list((tmp_path / "fs" / "a").iterdir()) == [tmp_path / "fs" / "a" / "b"]


def test_what_a_group_lists_and_hides_is_not_killed(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    group = cgroups.ControlGroup(("memory",), tmp_path)
    group.procs.write_text("0\n41\n0\n42\n")
    killed: list[int] = []
    monkeypatch.setattr(os, "kill", lambda pid, number: killed.append(pid))
    group.kill()
    assert sorted(killed) == [41, 42]
