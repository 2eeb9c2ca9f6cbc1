"""The release before this one. Its source comes from git's history, and runs with today's dependencies."""

import subprocess
import sys

from tests.support.pages import ROOT
from tests.support.processes.fleets import Done, executed
from tests.support.waits import WAIT_SECONDS

COMMIT = "3c435aebc"
VERSION = "0.10.0"
_MAIN = """
import runpy, socket, sys
sys.path.insert(0, {source!r})
socket.gethostname = lambda: {host!r}
runpy.run_module("codeconvoy.orchestrator", run_name="__main__")
"""


class Release:
    def __init__(self, directory, commit=COMMIT):
        self._source = directory
        directory.mkdir()
        command = ["git", "archive", "--prefix=codeconvoy/", commit, "orchestrator", "schemas", "workers"]
        archive = subprocess.check_output(command, cwd=ROOT)
        subprocess.run(["tar", "--extract", "-C", directory], input=archive, check=True)
        # The release reads its number from the package's metadata, and would otherwise find today's.
        metadata = directory / f"codeconvoy-{VERSION}.dist-info"
        metadata.mkdir()
        (metadata / "METADATA").write_text(f"Name: codeconvoy\nVersion: {VERSION}\n")

    def program(self, host):
        return executed(*self.argv(host))

    def convoy(self, fleet, *arguments):
        done = subprocess.run(
            [*self.argv("laptop"), *arguments],
            cwd=fleet.directory,
            env=fleet.environment,
            capture_output=True,
            text=True,
            timeout=WAIT_SECONDS,
            check=False,
        )
        return Done(done.returncode, done.stdout, done.stderr)

    def argv(self, host):
        return sys.executable, "-c", _MAIN.format(source=str(self._source), host=host)
