"""Remembers on disk which commands of a check have passed on which files, for all processes of a machine.

Only runs in a new sandbox on a new copy of a tree are stored, so no leftover file of an agent can have caused
a stored pass. A stored failure is never reused in place of a run: it only serves to recognise a flaky
command.
"""

import contextlib
import json
import logging
import os
import re
import secrets
import time
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cached_property
from pathlib import Path

import msgspec
import pygit2

from codeconvoy.schemas.text import decoding
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.timings import CommandTimes
from codeconvoy.workers.prepared.inputs import digest, history_of
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

VALID_SECONDS = 3600
"""How long a pass may be reused. A check may depend on the clock, or on files that no fingerprint covers."""
MAX_KEPT = 256
_FILE_NAME = re.compile(r"[0-9a-f]{24}(\.[0-9a-f]{24}){1,2}|new\.[0-9a-f]{16}")

logger = logging.getLogger(__name__)


class Reuse(Enum):
    """Which stored passes of a check's command may be used instead of running the command again."""

    NONE = auto()
    SAME_TREE = auto()
    SAME_FILES = auto()
    """Also reuse a pass from scratch on the same files with another git history. Used for a job's base."""


class StoredPass(msgspec.Struct, frozen=True, kw_only=True):
    """A run of one command that has passed."""

    outcome: CommandOutcome
    prepared: str
    """The name of the result of `prepare` that the run has used."""
    job_id: str


class StoredFailure(msgspec.Struct, frozen=True, kw_only=True):
    """A run of one command that has failed."""

    cause: str
    is_fresh: bool


@dataclass(frozen=True)
class CommandPasses:
    """Stores and looks up the passes of one check command on one tree, on disk. All calls block."""

    directory: Path
    key: str
    """A hash of the command, its settings and the worker's tools."""
    tree: SnapshotTree
    job_id: str = ""

    @property
    def times(self) -> CommandTimes:
        return CommandTimes(self.directory.with_name("timings"), self.key)

    def recall(self, prepared: str | None, reuse: Reuse) -> CommandOutcome | None:
        """Return a stored pass that may be used instead of running the command; None if there is none.

        `prepared` names the result of `prepare` that the run would use. It is None for a run from scratch,
        which only a pass from scratch of the same job can replace.
        """
        if self._earlier_failure() is not None:
            return None
        if reuse is Reuse.SAME_FILES and prepared is not None:
            for other in self._on_same_files():
                if other.outcome.provenance.is_fresh:
                    return _remembered(other, is_fresh=False)
        if (stored := _read(self._path, StoredPass)) is None:
            return None
        # Since an earlier job's pass, the date or the package index may have changed.
        is_fresh = stored.outcome.provenance.is_fresh and bool(self.job_id) and stored.job_id == self.job_id
        if not (is_fresh if prepared is None else stored.prepared == prepared):
            return None
        return _remembered(stored, is_fresh=is_fresh)

    def record(self, outcome: CommandOutcome, prepared: str) -> CommandOutcome:
        """Store a run's outcome, and return it.

        If the command has passed on files on which it has failed before, the returned outcome has that
        failure as `earlier_failure`, which marks the command as flaky.
        """
        self.times.record(outcome)
        if not outcome.has_passed:
            self._record_failure(outcome)
            return outcome
        # Without a sandbox, any file of the machine may have had a part in the result.
        if outcome.isolation.is_sandboxed:
            self._write(self._path, StoredPass(outcome=outcome, prepared=prepared, job_id=self.job_id))
        failure = self._earlier_failure()
        # If only the failure has used caches, these may have been outdated.
        if failure is not None and (failure.is_fresh or not outcome.provenance.is_fresh):
            return replace(outcome, earlier_failure=failure.cause)
        return outcome

    def _record_failure(self, outcome: CommandOutcome) -> None:
        """Store a failure. If a stored pass would have replaced this run, forget the command's passes."""
        if self._on_same_files():
            for path in self.directory.glob(f"{self.key}.*"):
                path.unlink(missing_ok=True)
        if self.job_id and not outcome.timed_out:  # the next run may simply have more time
            self._write(
                self._failure_path, StoredFailure(cause=outcome.cause, is_fresh=outcome.provenance.is_fresh)
            )

    def _on_same_files(self) -> list[StoredPass]:
        passes = (_read(path, StoredPass) for path in self.directory.glob(f"{self._path.stem}.*"))
        return [stored for stored in passes if stored is not None]

    def _earlier_failure(self) -> StoredFailure | None:
        if self.job_id:
            return _read(self._failure_path, StoredFailure)
        return None

    def _write(self, path: Path, run: StoredPass | StoredFailure) -> None:
        new = self.directory / f"new.{secrets.token_hex(8)}"
        try:
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)  # output may hold secrets
            # The json module also takes file names that are not UTF-8.
            new.write_text(json.dumps(msgspec.to_builtins(run)))
            new.replace(path)
            remove_passes(self.directory)
        except OSError as error:  # the command only runs again
            logger.warning("a run of the check was not stored: %s", error)

    @property
    def _failure_path(self) -> Path:
        return self.directory / f"{digest(self.key, self.job_id)}{self._path.suffix}"

    @cached_property
    def _path(self) -> Path:
        files = hash_files(self.tree)
        return self.directory / f"{self.key}.{files}.{digest(files, history_of(self.tree))}"


def hash_files(tree: SnapshotTree) -> str:
    """Return a hash of the files that a checkout of a tree has. This blocks."""
    tree_id = tree.history.store.repo[tree.commit()].peel(pygit2.Tree).id
    return digest(str(tree_id), sorted(tree.missing))


def _remembered(stored: StoredPass, *, is_fresh: bool) -> CommandOutcome:
    return replace(stored.outcome, provenance=stored.outcome.provenance.remembered(is_fresh=is_fresh))


def remove_passes(directory: Path, before: float = 0.0) -> None:
    """Remove the passes that have expired, exceed `MAX_KEPT`, or were made before a Unix time."""
    before = max(before, time.time() - VALID_SECONDS)
    for count, (path, stored) in enumerate(_times(directory, "*").items()):
        if stored < before or count >= MAX_KEPT:
            path.unlink(missing_ok=True)


def _times(directory: Path, pattern: str) -> dict[Path, float]:
    """Return when each matching pass was stored, the latest first."""
    times: dict[Path, float] = {}
    for path in directory.glob(pattern):
        with contextlib.suppress(FileNotFoundError):  # another process has just removed it
            if _FILE_NAME.fullmatch(path.name):
                times[path] = path.stat().st_mtime
    return dict(sorted(times.items(), key=lambda item: -item[1]))


def _read[Stored](path: Path, kind: type[Stored]) -> Stored | None:
    try:
        with path.open() as file:
            if abs(time.time() - os.fstat(file.fileno()).st_mtime) > VALID_SECONDS:
                return None
            return decoding.convert(json.load(file), kind)
    except OSError, ValueError, msgspec.ValidationError:  # absent, damaged, or of another version
        return None
