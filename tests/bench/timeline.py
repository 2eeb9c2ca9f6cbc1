"""Commands in a user's sandboxes report their own runs, so that no count relies on codeconvoy's log."""

import os
import time
from dataclasses import dataclass
from pathlib import Path
from threading import Thread

from tests.bench.user import User
from tests.support.processes.fleets import ProcessFleet

DONE = "BENCH_DONE"
"""Marks each file below `tests` that an agent has worked on."""
# A killed run can't report its end, so it shows every second that it is alive.
_RECORD = f"""#!/bin/sh
pipe=${{0%/*}}/pipe run="$1 $(date +%s%N)-$$ $(grep -rlsI {DONE} tests | wc -l)"
shift
echo "$run" > "$pipe"
while sleep 1; do echo "$run"; done > "$pipe" 2> /dev/null &
"$@"
status=$?
kill $!
echo "$run $status" > "$pipe"
exit $status
"""


@dataclass(slots=True)
class Run:
    """A run of a command. Times are seconds of the monotonic clock."""

    kind: str
    changes: int
    """The number of agents' changes in its files."""
    start: float
    end: float
    status: int | None = None
    """None: it was killed, or is still running."""

    def describe(self, origin: float) -> str:
        result = {None: "killed", 0: "passed"}.get(self.status, f"failed with status {self.status}")
        times = f"{self.start - origin:7.1f} to {self.end - origin:7.1f} s"
        return f"{times}  {self.kind:8} with {self.changes:3} changes  {result}"


class Timeline:
    """Reads a pipe in a directory that the user's sandboxes see."""

    def __init__(self, user: User | ProcessFleet, directory: Path) -> None:
        directory.mkdir()
        self.script = directory / "record"
        """Runs a command and reports that. Its arguments are the kind of run, and the command."""
        pipe = directory / "pipe"
        self.script.write_text(_RECORD)
        self.script.chmod(0o755)
        os.mkfifo(pipe)
        pipe.chmod(0o666)
        user.environment["CONVOY_SANDBOX_PATHS"] = str(directory)
        self._pipe = os.open(pipe, os.O_RDWR)
        self._runs: dict[str, Run] = {}
        self._reader = Thread(target=self._read, daemon=True)
        self._reader.start()

    def recorded(self, kind: str, command: str) -> str:
        """Return a simple command that reports its runs. Arguments may be appended."""
        return f"{self.script} {kind} {command}"

    def runs(self, *kinds: str) -> list[Run]:
        """Return the runs of these kinds, or all runs, in the order of their starts."""
        return [run for run in list(self._runs.values()) if run.kind in kinds or not kinds]

    def close(self) -> None:
        """Read what has been reported so far, and stop."""
        os.write(self._pipe, b"\n")
        self._reader.join()

    def _read(self) -> None:
        with open(self._pipe) as pipe:
            while words := pipe.readline().split():
                (kind, name, changes, *status), now = words, time.monotonic()
                run = self._runs.setdefault(name, Run(kind, int(changes), now, now))
                run.end = now
                if status:
                    run.status = int(status[0])
