"""Remembers on disk how long a command of a check takes with build caches and without them.

A job's preflight sees only one of the two, and the other may have been measured days ago. The last preflight
is remembered too, for the agents that start before the next one has ended.
"""

import logging
import re
import secrets
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.shards import Cost, MeasuredRun, estimate_cost

KEPT_RUNS = 8
_FILE_NAME = re.compile(r"[0-9a-f]{24}\.(warm|cold|trial|shards|fresh-shards)|new\.[0-9a-f]{16}")

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class CommandTimes:
    """The latest durations of one command in one environment, without `prepare`. All calls block."""

    directory: Path
    key: str
    """See `CommandPasses.key`."""

    def read(self, *, has_build_cache: bool) -> float | None:
        """Return the shortest of the command's recent durations with or without a build cache; None if none.

        The shortest counts, since runs that have shared the cores overstate what a run costs.
        """
        return min(self._latest(has_build_cache), default=None)

    def record(self, outcome: CommandOutcome) -> None:
        if outcome.status is not CheckOutcome.PASSED:  # a failure may end a run early
            return
        latest = [*self._latest(outcome.provenance.has_build_cache), outcome.whole_seconds][-KEPT_RUNS:]
        self._write(self._path(outcome.provenance.has_build_cache), " ".join(map(str, latest)).encode())

    def read_cost(self, *, is_fresh: bool) -> Cost | None:
        """Return the expected time, cores and memory of a run from scratch (`is_fresh`) or with caches.

        If no run of that kind was measured, the other kind is used.
        """
        return estimate_cost(dict(self._read_runs(is_fresh) or self._read_runs(not is_fresh)))

    def record_run(self, shards: int, run: MeasuredRun, *, is_fresh: bool) -> None:
        """Store the measured cost of a run in `shards` shards, from which later runs choose their number.

        Only the latest runs are kept, so one run on a busy machine can't decide that number for ever.
        """
        runs = self._read_runs(is_fresh)
        if not run.is_minimum or all(earlier.is_minimum for _, earlier in runs):
            self._write(self._runs_path(is_fresh), msgspec.json.encode([*runs, (shards, run)][-KEPT_RUNS:]))

    def _read_runs(self, is_fresh: bool) -> list[tuple[int, MeasuredRun]]:
        try:
            content = self._runs_path(is_fresh).read_bytes()
            return decoding.from_json(content, type=list[tuple[int, MeasuredRun]])
        except OSError, msgspec.DecodeError:  # absent or damaged
            return []

    def _runs_path(self, is_fresh: bool) -> Path:
        return self.directory / f"{self.key}.{'fresh-shards' if is_fresh else 'shards'}"

    def record_preflight(self, checked: Checked) -> None:
        self._write(self.directory / f"{self.key}.trial", msgspec.json.encode(checked))

    def read_preflight(self) -> Checked | None:
        try:
            return decoding.from_json((self.directory / f"{self.key}.trial").read_bytes(), type=Checked)
        except OSError, msgspec.DecodeError:  # absent or damaged
            return None

    def _write(self, path: Path, content: bytes) -> None:
        new = self.directory / f"new.{secrets.token_hex(8)}"
        try:
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            new.write_bytes(content)
            new.replace(path)
        except OSError as error:  # it is only measured again
            logger.warning("the duration of the check was not stored: %s", error)

    def _latest(self, has_build_cache: bool) -> list[float]:
        try:
            return [float(word) for word in self._path(has_build_cache).read_text().split()]
        except OSError, ValueError:  # absent or damaged
            return []

    def _path(self, has_build_cache: bool) -> Path:
        return self.directory / f"{self.key}.{'warm' if has_build_cache else 'cold'}"


def remove_timings(directory: Path, before: float) -> None:
    """Remove the durations that were measured before a Unix time."""
    for path in directory.glob("*"):
        with suppress(FileNotFoundError):  # another process has just removed it
            if _FILE_NAME.fullmatch(path.name) and path.stat().st_mtime < before:
                path.unlink()
