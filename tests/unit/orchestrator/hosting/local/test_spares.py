"""A forked process of a fleet behaves like a started one, and knows no further secret."""

import json
import os
import re
import secrets
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from codeconvoy.orchestrator.hosting.local.spares import may_inherit
from tests.support.processes.fleets import until

FLEET = """
import asyncio, json, os, sys
from pathlib import Path
from codeconvoy.orchestrator.hosting.local import spares
from codeconvoy.orchestrator.hosting.local.supervisor import Service, Supervisor, SupervisorTimes

CODE = "import os, sys; print(os.getpid(), os.environ['CONVOY_PREFIX'], *sys.argv[1:], flush=True); input()"
spares.PROGRAM = (sys.executable, "-c", CODE)
used, unused = spares.fork_spares(2, lambda: exec(CODE))
print(used.pid, unused.pid, flush=True)
request = json.loads(input())

async def run():
    supervisor = Supervisor((), {}, times=SupervisorTimes(shortest=0.01))
    directory = Path(request["directory"])
    service = Service("a", lambda port: (*spares.PROGRAM, "host"), Path("log"), directory=directory)
    supervisor.add(service, request["environment"], used)
    await supervisor.run(asyncio.Event(), asyncio.Event())

asyncio.run(run())
"""


class ForkingFleet:
    """A supervisor with two spares, which was started with a key and an open lock file."""

    def __init__(self, directory):
        self.directory = directory
        self.key = secrets.token_hex()
        self.environment = {"LANG": "C.UTF-8", "API_KEY": self.key}
        (directory / "log").touch()
        with (directory / "lock").open("w") as lock:
            self.process = subprocess.Popen(
                (sys.executable, "-c", FLEET),
                cwd=directory,
                env=self.environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                pass_fds=(lock.fileno(),),
                text=True,
            )
        self.spare, self.unused = (psutil.Process(int(pid)) for pid in self.process.stdout.readline().split())

    def start(self, **fields):
        request = {"environment": self.environment, "directory": str(self.directory), **fields}
        request["environment"] = {**request["environment"], "CONVOY_PREFIX": "shop"}
        print(json.dumps(request), file=self.process.stdin, flush=True)
        return self.child(0)

    def child(self, restarts):
        """Wait for a process that has got its variables, its arguments and its log."""
        log = self.directory / "log"
        pids = until(lambda: re.findall(r"(\d+) shop host\n", log.read_text())[restarts:], log.read_text)
        return psutil.Process(int(pids[0]))


@pytest.fixture
def fleet(tmp_path):
    fleet = ForkingFleet(tmp_path)
    with fleet.process:
        yield fleet
        fleet.process.kill()


def knows(pid, secret):
    """Whether a secret is in the environment or anywhere in the writable memory of a process."""
    parts = [Path(f"/proc/{pid}/environ").read_bytes()]
    with open(f"/proc/{pid}/mem", "rb") as memory:
        for start, end in re.findall(r"^(\w+)-(\w+) rw", Path(f"/proc/{pid}/maps").read_text(), re.MULTILINE):
            with suppress(OSError):  # it was unmapped meanwhile
                parts.append(os.pread(memory.fileno(), int(end, 16) - int(start, 16), int(start, 16)))
    return any(secret.encode() in part for part in parts)


def has_ended(process):
    with suppress(psutil.NoSuchProcess):
        return process.status() == psutil.STATUS_ZOMBIE
    return True


@pytest.mark.parametrize(
    ("inherited", "wanted", "is_allowed"),
    [
        ({"KEY": "a"}, {"KEY": "a", "CONVOY_KAFKA": "localhost:1"}, True),
        ({"CONVOY_DATA": "data"}, {"CONVOY_DATA": "/shop/data"}, True),
        ({"KEY": "a"}, {}, False),
        ({"KEY": "a"}, {"KEY": "b"}, False),
        ({"CONVOY_REDIS": "redis://:password@a"}, {"CONVOY_REDIS": "redis://b"}, False),
        ({}, {"PYTHONPATH": "plugins"}, False),
    ],
)
def test_only_the_same_environment_is_inherited(inherited, wanted, is_allowed):
    assert may_inherit(inherited, wanted) == is_allowed


@pytest.mark.extended
def test_a_fork_knows_nothing_that_the_fleet_has_read_since_its_start(fleet):
    later = secrets.token_hex()
    child = fleet.start(key_of_another_shell=later)
    assert child == fleet.spare
    assert knows(child.pid, fleet.key)
    assert knows(fleet.process.pid, later)
    assert not knows(child.pid, later)


@pytest.mark.extended
def test_a_process_of_another_shell_does_not_know_the_key_of_the_first(fleet):
    own = secrets.token_hex()
    child = fleet.start(environment=fleet.environment | {"API_KEY": own})
    assert knows(child.pid, own)
    assert not knows(child.pid, fleet.key)
    until(lambda: not fleet.spare.is_running(), "the spare has been dismissed")


@pytest.mark.extended
def test_a_process_gets_its_own_directory(fleet, tmp_path):
    assert fleet.start(directory=str(tmp_path.parent)).cwd() == str(tmp_path.parent)


@pytest.mark.extended
def test_a_fork_has_its_own_title_session_and_files_and_is_restarted(fleet):
    child = fleet.start()
    assert " ".join(child.cmdline()).split()[-1] == "host"
    assert [Path(file.path).name for file in child.open_files()] == ["log", "log"]
    os.killpg(child.pid, signal.SIGKILL)
    assert fleet.child(1) != child


@pytest.mark.extended
def test_a_killed_spare_is_replaced(fleet):
    fleet.spare.kill()
    until(lambda: has_ended(fleet.spare), "the spare has ended")
    assert fleet.start() != fleet.spare


@pytest.mark.extended
def test_forks_and_spares_end_with_a_killed_fleet(fleet):
    child = fleet.start()
    fleet.process.kill()
    until(lambda: has_ended(child) and has_ended(fleet.unused), "both have ended")
