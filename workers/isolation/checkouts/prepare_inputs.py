"""Describes what a result of `prepare` depends on, and decides whether it is valid for another snapshot."""

import json
import posixpath
import re
from collections.abc import Iterator
from functools import cache
from hashlib import sha256

import msgspec

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.workers.git.trees import Files
from codeconvoy.workers.isolation.checkouts.file_roles import is_manifest, is_plain_data, may_be_probed
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree

_VERSION_LINE = re.compile(rb"(?im)^.*version\w*[ \t]*(?::[^=\n]*)?=(?!=).*$")
_PATHS_SHOWN = 3


class Scope(msgspec.Struct, frozen=True):
    """Selects the files whose mere existence may matter to a command.

    No access time shows that a command has looked for an absent file. So every file counts that is not
    ordinary, and the ordinary ones that the command may have come across.
    """

    folders: dict[str, bool]
    """Whether the ordinary files below a folder count. The nearest entry above a file decides."""
    names: frozenset[str] = frozenset()
    """Names of files that the command or its scripts mention."""
    projects: frozenset[str] = frozenset()
    """Folders of editable Python installs, which may list the packages at their top."""
    source_sets: bool = False
    """Maven and Gradle download more if a module has a folder such as `src/test`."""
    only_installers: bool = False
    """Only package managers have run, so plain data counts as ordinary."""

    def layout(self, tree: SnapshotTree) -> dict[str, str]:
        """Return what can be seen of each selected file without reading it."""
        selected = tree.files.select(may_be_probed)
        if self.only_installers:  # an empty file may have been read, which leaves no trace
            selected = {
                path: entry
                for path, entry in selected.items()
                if not (is_plain_data(path) and tree.length(entry))
            }
        sets: set[str] = set()
        if self.names or self.projects or self.source_sets or any(self.folders.values()):
            counts = cache(self._counts)
            for path, entry in tree.files.items():
                folder, _, name = path.rpartition("/")
                is_package = name == "__init__.py" and posixpath.dirname(folder) in self.projects
                if counts(folder) or name in self.names or (is_package and "test" not in folder):
                    selected[path] = entry
                if self.source_sets and (found := SOURCE_SET.match(path)):
                    sets.add(found[0])
        return {
            **{path: _outward(tree, path, entry) for path, entry in selected.items()},
            **dict.fromkeys(sets, "folder"),
            **dict.fromkeys(tree.missing, "missing"),
        }

    def _counts(self, folder: str) -> bool:
        while folder and folder not in self.folders:
            folder = folder.rpartition("/")[0]
        return self.folders.get(folder, False)


SOURCE_SET = re.compile(r"(?:.*?/)??src/[^/]+/")
"""The beginning of a path of a source file of Maven or Gradle."""


class Inputs(msgspec.Struct, frozen=True):
    """Everything in a snapshot that may have influenced a command."""

    read: dict[str, str]
    """The blob ids of the files whose contents count, by path."""
    skimmed: dict[str, str]
    """The `skim` of each file from which it has only taken a package's metadata."""
    scope: Scope
    layout: dict[str, str]
    """The result of `Scope.layout`."""
    history: str
    """A hash of commits, branches and tags if it has used git; else empty."""

    def is_valid_for(self, tree: SnapshotTree) -> bool:
        """Return whether the command would make the same of this snapshot."""
        return not any(self._changes(tree))

    def why_invalid(self, tree: SnapshotTree) -> str:
        """Return why the command must run again on this snapshot; empty if it need not."""
        return next(self._changes(tree), "")

    def differing(self, files: Files) -> list[str]:
        """Return the files whose contents count and that have another content here, or are absent."""
        return [path for path, blob in self.read.items() if path not in files or files[path].blob != blob]

    def _changes(self, tree: SnapshotTree) -> Iterator[str]:
        """Yield the reasons, the cheapest to find first."""
        if paths := self.differing(tree.files):
            yield f"it reads {_named(paths)}, which changed"
        if paths := [path for path, known in self.skimmed.items() if skim(tree, path) != known]:
            yield f"it takes a package's version or description from {_named(paths)}, which changed"
        if self.history not in ("", history_of(tree)):
            yield "it uses git, and the commits, branches or tags changed"
        layout = self.scope.layout(tree)
        if paths := [*layout.keys() - self.layout.keys()]:
            yield f"it may look for {_named(paths)}, which is new"
        if paths := [path for path, known in self.layout.items() if layout.get(path) != known]:
            yield f"it may look for {_named(paths)}, which is gone or has another mode or size"


def skim(tree: SnapshotTree, path: str) -> str:
    """Return a hash of the lines of a Python file that may set a version. Other files only have to exist."""
    if path not in tree.files:
        return ""
    content = tree.contents.read(tree.files[path].blob) if path.endswith(".py") else b""
    return sha256(b"\n".join(_VERSION_LINE.findall(content))).hexdigest()[:24]


def history_of(tree: SnapshotTree) -> str:
    """Return a hash of all that git shows in a checkout, apart from the snapshot's own commit."""
    history = tree.history
    return digest(history.heads, dict(history.tags), history.branch, dict(history.bases.tips))


def digest(*values: object) -> str:
    """Return a short hash of values that JSON can hold."""
    return sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:24]


def _named(paths: list[str]) -> str:
    return first_names(
        [*map(ascii, sorted(paths, key=lambda path: (not is_manifest(path), path)))], _PATHS_SHOWN
    )


def _outward(tree: SnapshotTree, path: str, entry: Entry) -> str:
    # Attributes decide which bytes the same blobs become on disk. Reading an empty file leaves no trace.
    return f"{entry.mode.name} {entry.blob if path.endswith('.gitattributes') else tree.length(entry) > 0}"
