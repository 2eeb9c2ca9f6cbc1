"""A host with one process, and its faults. It has its own name, programs, home and disk."""

import os
import shutil
import sys
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import patch

from tests.soak.disk import Disk
from tests.soak.hosts import agent
from tests.support.processes.command_line import run_command_line
from tests.support.processes.fleets import Member, forked

ROLES = ("agent", "runner", "git", "merge")
AGENT = "soak-agent"
TOOL = "soak-lint"
DISK_MEGABYTES = 300
PROGRAMS = {
    AGENT: f"#!{Path(sys.executable).resolve()} -IS\n{Path(agent.__file__).read_text()}",
    TOOL: f"#!/bin/sh\ntest -s {agent.FILE}\n",
}
BROKEN = "#!/bin/sh\necho 'error while loading shared libraries: libnode.so' >&2\nexit 127\n"


def _run_as(name):
    # A real host name would need root. The fork has inherited its parent's temporary directory.
    with patch("socket.gethostname", lambda: name), patch("tempfile.tempdir", None):
        run_command_line()


class Host:
    """Each fault is a context manager, and is repaired at its end."""

    def __init__(self, fleet, number, *, has_disk=False, roles=ROLES, tools=(TOOL,), release=None):
        self._fleet = fleet
        self._instance = f"test-{number}"
        self.name = f"host{number}"
        directory = fleet.directory.parent / self.name
        disk = directory / "disk"
        self._disk = Disk(disk, DISK_MEGABYTES) if has_disk else None
        self._bin = directory / "bin"
        self._cache = disk / "cache"
        folders = {"HOME": disk / "home", "TMPDIR": disk / "tmp", "CONVOY_CACHE": self._cache}
        for folder in (self._bin, *folders.values()):
            folder.mkdir(parents=True)
        self._install(AGENT, PROGRAMS[AGENT])
        for tool in tools:
            self._install(tool, PROGRAMS[TOOL])
        self._environment = fleet.environment | {name: str(folder) for name, folder in folders.items()}
        self._environment["PATH"] = f"{self._bin}:{os.environ['PATH']}"
        self.start(roles, release)

    def start(self, roles, release=None, **settings):
        """Start the host's process. `release` returns the program of another version for a host's name."""
        self.roles = roles
        arguments = ("host", *roles, "--instance", self._instance, "--metrics-port", "0", "--supervised")
        program = release(self.name) if release else forked(partial(_run_as, self.name))
        log = self._fleet.directory / f"{self.name}.log"
        self.process = Member(self.name, program, arguments, self._environment | settings, log)
        self._fleet.members[self.name] = self.process
        self.process.start()

    def close(self):
        self.process.kill()
        if self._disk:
            self._disk.close()

    def _install(self, name, text):
        new = self._bin / f".{name}"
        new.write_text(text)
        new.chmod(0o755)
        new.replace(self._bin / name)

    @contextmanager
    def broken_agent(self):
        self._install(AGENT, BROKEN)
        try:
            yield
        finally:
            self._install(AGENT, PROGRAMS[AGENT])

    @contextmanager
    def missing_tool(self):
        (self._bin / TOOL).unlink()
        try:
            yield
        finally:
            self._install(TOOL, PROGRAMS[TOOL])

    @contextmanager
    def full_disk(self):
        self._disk.fill()
        try:
            yield
        finally:
            self._disk.free()

    @contextmanager
    def emptied_cache(self):
        assert any(self._cache.iterdir()), f"{self.name} has nothing in its cache"
        shutil.rmtree(self._cache, ignore_errors=True)  # the workers may write there meanwhile
        yield
