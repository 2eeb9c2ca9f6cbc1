"""Starts each job from a process of its own, so that it outlives a server that ends while a fleet starts.

That process is this module. It writes notes and errors to a log, whose lock it holds until it ends.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.fleet.connection import find_redactor
from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local.data_directory import LOGS, open_lock
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.text import decoding

_ACCEPTED = "The fleet has the job."
_NOTES = 3
_LISTED_SECONDS = 7 * 24 * 3_600


@dataclass(frozen=True, slots=True)
class Launch:
    """The state of a process that starts a job."""

    job_id: str
    is_running: bool
    notes: Sequence[str]
    failure: Unavailable | None


class Launches:
    """Starts each job from a background process, and reads these processes' states from their log files.

    The logs are in the fleet's directory, so all servers that use this directory see the same launches.
    """

    def __init__(self, data: Path) -> None:
        self._data = data.absolute()
        self._processes: dict[Path, subprocess.Popen[bytes]] = {}

    def begin(self, job_id: str, spec: JobSpec, key: str) -> bool:
        """Start a background process that submits a job, unless one is running for `job_id`.

        Return True if the job was not launched before, or if its last launch has failed.
        """
        earlier = self.find(job_id)
        if earlier is not None and earlier.is_running:
            return False
        # A fleet that has the job ignores it. One whose data was removed needs it again.
        name = f"{LOGS}/start-{job_id}.log"
        with open_lock(self._data, name) as log, tempfile.TemporaryFile() as job:
            lock(log)
            log.truncate(0)
            job.write(msgspec.json.encode(spec))
            job.seek(0)
            self._processes[self._data / name] = subprocess.Popen(
                (sys.executable, "-P", "-m", __name__, key),
                env={**os.environ, "CONVOY_DATA": str(self._data)},
                stdin=job,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        return earlier is None or earlier.failure is not None

    def find(self, job: str) -> Launch | None:
        """Return the launch of the job whose id begins with `job`; None unless exactly one matches."""
        logs = [log for log in (self._data / LOGS).glob("start-*.log") if log.name.startswith(f"start-{job}")]
        if not job or len(logs) != 1:
            return None
        return self._read(logs[0])

    def unfinished(self) -> list[Launch]:
        """Return the recent launches that are running or have failed, the latest first."""
        written = {log: log.stat().st_mtime for log in (self._data / LOGS).glob("start-*.log")}
        recent = (log for log in written if written[log] > time.time() - _LISTED_SECONDS)
        launches = map(self._read, sorted(recent, key=written.__getitem__, reverse=True))
        return [launch for launch in launches if launch.is_running or launch.failure]

    def _read(self, log: Path) -> Launch:
        is_running = (log in self._processes and self._processes[log].poll() is None) or is_locked(log)
        lines = log.read_text(errors="replace").splitlines()
        failure = None
        if not is_running and _ACCEPTED not in lines:
            reason = f"it has not started: {' '.join(lines[-_NOTES:]) or 'its process was killed'}"
            failure = Unavailable("job", reason, f"Call start again once that is corrected. See {log}")
        notes = list(dict.fromkeys(line for line in lines if line != _ACCEPTED))
        return Launch(log.stem.removeprefix("start-"), is_running, notes, failure)


def _start(key: str) -> None:
    redact = find_redactor(os.environ)

    def on_note(line: str) -> None:
        os.write(1, f"{redact(line)}\n".encode(errors="replace"))

    try:
        spec = decoding.from_json(sys.stdin.buffer.read(), type=JobSpec)
        control = JobControl(load_settings(), on_note, directory=Path(spec.repository))
        with control.attend(spec, key=key) as job:
            control.detach(job)
    except ConvoyError as error:
        # If the key is taken, the fleet has the same work, with another budget or other uncommitted changes.
        if not (isinstance(error, BadInput) and error.field == "key"):
            on_note(f"Error: {error}")
            sys.exit(1)
    on_note(_ACCEPTED)


if __name__ == "__main__":
    _start(sys.argv[1])
