"""Remembers on disk which commands of a check have passed on which files, for all processes of a machine.

Only runs in a fresh sandbox on a fresh copy of a tree are stored, so no leftover file of an agent has a part
in one. A failure is never stored: blame needs a fresh run.
"""

import contextlib
import json
import logging
import os
import re
import secrets
import time
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from pathlib import Path

import msgspec
import pygit2

from codeconvoy.schemas import decoding
from codeconvoy.workers.isolation.checkouts.prepare_inputs import digest, history_of
from codeconvoy.workers.isolation.checkouts.prepared import Prepared
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.junit import JunitReport

VALID_SECONDS = 3600
"""A check may also depend on the clock, or on a file of the machine that no fingerprint covers."""
MAX_KEPT = 256
_MAX_COMPARED = 8
"""The latest passes of a command whose inputs are compared with a tree."""
_FILE_NAME = re.compile(r"[0-9a-f]{24}(\.[0-9a-f]{24}){2}|new\.[0-9a-f]{16}")

logger = logging.getLogger(__name__)


class Reuse(Enum):
    """The earlier passes that may replace a run."""

    NONE = auto()
    SAME_TREE = auto()
    SAME_INPUTS = auto()
    """Also one on another tree, if the command has read nothing that differs. That is likely to be right,
    but access times show neither `stat` nor a search for an absent file."""


class Pass(msgspec.Struct, frozen=True, kw_only=True):
    """A run of one command that has passed."""

    seconds: float
    output: bytes
    tests_passed: int
    junit: JunitReport | None


@dataclass(frozen=True)
class CommandPasses:
    """The passes of one command in one environment, as they bear on one tree. All calls block."""

    directory: Path
    key: str
    """A hash of the command, its settings and the worker's tools."""
    tree: SnapshotTree
    prepared: Prepared | None = None

    def on_same_tree(self) -> Pass | None:
        """Return the pass on exactly these files, with the same history and result of `prepare`."""
        return _read(self._path)

    def latest(self) -> Pass | None:
        """Return the command's latest pass on any tree."""
        return next(self._latest(f"{self.key}.*"), None)

    def add(self, passed: Pass) -> None:
        """Store a pass on this tree. If that fails, the command only runs again."""
        new = self.directory / f"new.{secrets.token_hex(8)}"
        try:
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)  # output may hold secrets
            # The json module also takes file names that are not UTF-8.
            new.write_text(json.dumps(msgspec.to_builtins(passed)))
            new.replace(self._path)
            remove_passes(self.directory)
        except OSError as error:
            logger.warning("a pass of the check was not stored: %s", error)

    def note_failure(self) -> None:
        """Forget all passes of the command if one of them would have replaced the run that has failed."""
        if self.on_same_tree():
            for path in self.directory.glob(f"{self.key}.*"):
                path.unlink(missing_ok=True)

    @property
    def _prefix(self) -> str:
        return f"{self.key}.{digest(self.prepared.directory.name if self.prepared else '')}"

    @cached_property
    def _path(self) -> Path:
        tree = self.tree
        files = tree.history.store.repo[tree.commit()].peel(pygit2.Tree).id
        return self.directory / f"{self._prefix}.{digest(str(files), history_of(tree), sorted(tree.missing))}"

    def _latest(self, pattern: str) -> Iterator[Pass]:
        paths = list(_times(self.directory, pattern))[:_MAX_COMPARED]
        return filter(None, map(_read, paths))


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


def _read(path: Path) -> Pass | None:
    try:
        with path.open() as file:
            if abs(time.time() - os.fstat(file.fileno()).st_mtime) > VALID_SECONDS:
                return None
            return decoding.convert(json.load(file), Pass)
    except (OSError, ValueError, msgspec.ValidationError):  # absent, damaged, or of another version
        return None
