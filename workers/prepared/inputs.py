"""Selects the files on which a result of `prepare` depends: the declared ones, or else a default."""

import json
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from hashlib import sha256

from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.globs import from_directory, matches
from codeconvoy.workers.ecosystems.catalog import default_inputs
from codeconvoy.workers.snapshots.file_table import Predicate
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_PATHS_SHOWN = 3


def input_globs(command: str, declared: Sequence[str], directory: str) -> tuple[str, ...]:
    """Return the globs of the files that a command depends on; none: it may depend on every file."""
    return tuple(from_directory(glob, directory) for glob in declared) or default_inputs(command)


def select_inputs(
    command: str, declared: Sequence[str], directory: str, tree: SnapshotTree
) -> dict[str, str]:
    """Return the mode and blob id of each file of `tree` on which a `prepare` command depends, by path.

    `declared` are the job's `prepare_inputs`, as globs relative to `directory`. Without them, the command's
    default inputs count, or else all files.
    """
    globs = input_globs(command, declared, directory)
    selected = tree.files.select(_matcher(globs)) if globs else tree.files
    return versions(tree, selected) | dict.fromkeys(tree.missing, "missing")


def versions(tree: SnapshotTree, paths: Iterable[str]) -> dict[str, str]:
    """Return the mode and the blob of each of these files; empty for one that does not exist."""
    entries = ((path, tree.files.get(path)) for path in paths)
    return {path: f"{entry.mode.name} {entry.blob}" if entry else "" for path, entry in entries}


def name_differences(old: Mapping[str, str], new: Mapping[str, str]) -> str:
    """Name the first files in which two results of `select_inputs` differ; empty if they are equal."""
    paths = sorted(path for path in {*old, *new} if old.get(path) != new.get(path))
    return first_names([*map(ascii, paths)], _PATHS_SHOWN)


def history_of(tree: SnapshotTree) -> str:
    """Return a hash of a checkout's history, tags and branches, without the snapshot's own commit."""
    history = tree.history
    return digest(history.heads, dict(history.tags), history.branch, dict(history.bases.tips))


def digest(*values: object) -> str:
    return sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:24]


@lru_cache(maxsize=100)  # a table caches its selections by the identity of the predicate
def _matcher(globs: tuple[str, ...]) -> Predicate:
    return lambda path, entry: matches(globs, path)
