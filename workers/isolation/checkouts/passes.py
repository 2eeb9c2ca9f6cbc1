"""Remembers on disk which commands of a check have passed on which files, for all processes of a machine.

Only runs in a new sandbox on a new copy of a tree are stored, so no leftover file of an agent has a part in
one. A failure never replaces a run. It is stored only to recognise a flaky command.
"""

import contextlib
import json
import logging
import os
import re
import secrets
import time
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from pathlib import Path
from typing import TypeVar

import msgspec
import pygit2

from codeconvoy.schemas import decoding
from codeconvoy.workers.isolation.checkouts.prepare_inputs import digest, history_of
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.junit import JunitReport

VALID_SECONDS = 3600
"""A check may also depend on the clock, or on a file of the machine that no fingerprint covers."""
MAX_KEPT = 256
_FILE_NAME = re.compile(r"[0-9a-f]{24}(\.[0-9a-f]{24}){1,2}|new\.[0-9a-f]{16}")
_Stored = TypeVar("_Stored")

logger = logging.getLogger(__name__)


class Reuse(Enum):
    """The earlier passes that may replace a run."""

    NONE = auto()
    SAME_TREE = auto()


class Pass(msgspec.Struct, frozen=True, kw_only=True):
    """A run of one command that has passed."""

    seconds: float
    output: bytes
    tests_passed: int
    junit: JunitReport | None
    prepared: str
    """The name of the result of `prepare` that the run has used."""
    fresh_for: str
    """The job for which it has run without caches; empty if it has used one."""


class StoredFailure(msgspec.Struct, frozen=True, kw_only=True):
    """A run of one command that has failed."""

    cause: str
    is_fresh: bool


@dataclass(frozen=True)
class CommandPasses:
    """The runs of one command in one environment, as they bear on one tree. All calls block."""

    directory: Path
    key: str
    """A hash of the command, its settings and the worker's tools."""
    tree: SnapshotTree

    def on_same_tree(self) -> Pass | None:
        """Return the pass on exactly these files, with the same history."""
        return _read(self._path, Pass)

    def latest(self) -> Pass | None:
        """Return the command's latest pass on any tree."""
        return next(
            filter(None, (_read(path, Pass) for path in _times(self.directory, f"{self.key}.*"))), None
        )

    def failure_in(self, job_id: str) -> StoredFailure | None:
        """Return the job's latest failure on this tree."""
        return _read(self._failure_path(job_id), StoredFailure) if job_id else None

    def add(self, passed: Pass) -> None:
        """Store a pass on this tree."""
        self._write(self._path, passed)

    def add_failure(self, job_id: str, failure: StoredFailure | None) -> None:
        """Note a run that has not passed. If a pass would have replaced it, all passes are forgotten."""
        if self.on_same_tree():
            for path in self.directory.glob(f"{self.key}.*"):
                path.unlink(missing_ok=True)
        if job_id and failure is not None:
            self._write(self._failure_path(job_id), failure)

    def _write(self, path: Path, run: Pass | StoredFailure) -> None:
        new = self.directory / f"new.{secrets.token_hex(8)}"
        try:
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)  # output may hold secrets
            # The json module also takes file names that are not UTF-8.
            new.write_text(json.dumps(msgspec.to_builtins(run)))
            new.replace(path)
            remove_passes(self.directory)
        except OSError as error:  # the command only runs again
            logger.warning("a run of the check was not stored: %s", error)

    def _failure_path(self, job_id: str) -> Path:
        return self.directory / f"{digest(self.key, job_id)}{self._path.suffix}"

    @cached_property
    def _path(self) -> Path:
        tree = self.tree
        files = tree.history.store.repo[tree.commit()].peel(pygit2.Tree).id
        return self.directory / f"{self.key}.{digest(str(files), history_of(tree), sorted(tree.missing))}"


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


def _read(path: Path, kind: type[_Stored]) -> _Stored | None:
    try:
        with path.open() as file:
            if abs(time.time() - os.fstat(file.fileno()).st_mtime) > VALID_SECONDS:
                return None
            return decoding.convert(json.load(file), kind)
    except (OSError, ValueError, msgspec.ValidationError):  # absent, damaged, or of another version
        return None
