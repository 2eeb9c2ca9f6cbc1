"""Finds the new files that have to follow a renamed folder. `git merge` does that, and libgit2 does not.

1. A side has renamed a folder if the folder is gone, and more of its files went to one place than to another.
2. A file that the other side has added below it goes there too. The innermost renamed folder decides.
3. The file conflicts if two places got equally many files, or if another file has its new path.
"""

import posixpath
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.merge.history.file_history import find_renames
from codeconvoy.workers.merge.object_store import Tree

MAX_COMPARED = 1_000
"""The most deleted or new files that are compared by similarity. Equal files are paired without a limit."""
_EMPTY = blob_id(b"")


class SideChanges:
    """The files that one side of a merge has deleted and added."""

    def __init__(self, files: Iterable[Changed], has_folder: Callable[[str], bool]) -> None:
        """`has_folder` is asked whether the side still has a folder from which it has deleted a file."""
        listed = [file for file in files if not (file.before and file.after) and is_normal(file.path)]
        self.deleted = {path: old for path, old, _ in listed if old and old.mode is not Mode.SUBMODULE}
        self.added = {path: new for path, _, new in listed if new and new.mode is not Mode.SUBMODULE}
        folders = {folder for path in self.deleted for folder in parents_of(path)}
        self.removed_folders = {folder for folder in folders if not has_folder(folder)}

    def left_behind(self, other: SideChanges) -> list[str]:
        """Return the other side's new files in the folders that this side has removed."""
        return sorted(path for path in other.added if not self.removed_folders.isdisjoint(parents_of(path)))

    @cached_property
    def compared(self) -> list[Changed]:
        """The deleted and the new files whose contents must be compared to find renames with edits.

        Files that were moved unchanged are left out. The list is empty if there are too many to compare.
        """
        paired = {*self._exact_renames, *self._exact_renames.values()}
        deleted = [Changed(path, old, None) for path, old in self.deleted.items() if path not in paired]
        added = [Changed(path, None, new) for path, new in self.added.items() if path not in paired]
        if not (deleted and added) or max(len(deleted), len(added)) > MAX_COMPARED:
            return []
        return [*deleted, *added]

    def find_renames(self, read: Callable[[str], bytes]) -> dict[str, str]:
        """Return the former path of each renamed file. All empty files are equal, so they don't count."""
        blobs = {entry.blob for file in self.compared for entry in (file.before, file.after) if entry}
        similar = find_renames(self.compared, {blob: read(blob) for blob in blobs})
        renames = {**self._exact_renames, **similar}
        return {new: old for new, old in renames.items() if self.deleted[old].blob != _EMPTY}

    def destinations(self, read: Callable[[str], bytes]) -> dict[str, list[str]]:
        """Return, for each renamed folder, the folders that got the most of its files."""
        counts = defaultdict[str, Counter[str]](Counter)
        for new, old in self.find_renames(read).items():
            for source, target in _folder_pairs(old, new):
                if source in self.removed_folders:
                    counts[source][target] += 1
        return {source: _most_common(targets) for source, targets in counts.items()}

    @cached_property
    def _exact_renames(self) -> dict[str, str]:
        """The former path of each file that was moved unchanged. Files of the same name are paired first."""
        renames: dict[str, str] = {}
        for name_parts in (2, 1, 0):
            sources = defaultdict[tuple[str, ...], list[str]](list)
            for old in sorted(self.deleted.keys() - renames.values(), reverse=True):
                sources[_pairing_key(old, self.deleted[old], name_parts)].append(old)
            for new in sorted(self.added.keys() - renames.keys()):
                if equal := sources[_pairing_key(new, self.added[new], name_parts)]:
                    renames[new] = equal.pop()
        return renames


@dataclass(frozen=True, slots=True)
class FolderMoves:
    """The new files of both sides that are in a folder which the other side has renamed."""

    targets: Mapping[str, str] = field(default_factory=dict)
    """The new path of each file that follows its folder."""
    conflicts: Mapping[str, str] = field(default_factory=dict)
    """The files that can't follow, with the reason."""

    def without_collisions(self, *sides: Callable[[str], Entry | None]) -> FolderMoves:
        """Return these moves, with a conflict in place of each move whose new path another file takes.

        Each of `sides` returns the entry at a path in one side's tree.
        """
        claims = Counter(self.targets.values())
        targets = {}
        conflicts = dict(self.conflicts)
        for path, target in self.targets.items():
            entries = {entry_at(name) for entry_at in sides for name in (path, target)} - {None}
            if claims[target] == 1 and len(entries) == 1:
                targets[path] = target
            else:
                conflicts[path] = f"one side renamed its folder, and another file has the path {target!a}"
        return FolderMoves(targets, conflicts)

    def applied_to(self, side: Tree) -> dict[str, Entry]:
        return {self.targets.get(path, path): entry for path, entry in side.items()}


def compared_files(ours: SideChanges, theirs: SideChanges) -> Iterator[tuple[str, Entry]]:
    """Yield the files whose contents `find_moves` reads."""
    for side, other in ((ours, theirs), (theirs, ours)):
        if side.left_behind(other):
            yield from ((path, entry) for path, old, new in side.compared for entry in (old, new) if entry)


def find_moves(ours: SideChanges, theirs: SideChanges, read: Callable[[str], bytes]) -> FolderMoves:
    """Return the new path of each file that one side added to a folder which the other side renamed.

    `read` returns the content of a blob.
    """
    targets = {}
    conflicts = {}
    for side, other in ((ours, theirs), (theirs, ours)):
        paths = side.left_behind(other)
        destinations = side.destinations(read) if paths else {}
        for path in paths:
            folder = next((folder for folder in reversed(parents_of(path)) if folder in destinations), None)
            if folder is None:  # it was deleted
                continue
            first, *tied = destinations[folder]
            if tied:
                conflicts[path] = f"one side split its folder between {first or '.'!a} and {tied[0]!a}"
            elif first not in other.removed_folders:
                targets[path] = posixpath.join(first, path.removeprefix(f"{folder}/"))
    return FolderMoves(targets, conflicts)


def _pairing_key(path: str, entry: Entry, name_parts: int) -> tuple[str, ...]:
    return (entry.blob, *path.split("/")[::-1][:name_parts])


def _most_common(counts: Counter[str]) -> list[str]:
    most = max(counts.values())
    return sorted(name for name, count in counts.items() if count == most)


def _folder_pairs(old: str, new: str) -> Iterator[tuple[str, str]]:
    """Yield the renames of folders that a file's rename suggests: `a/x/f` to `b/x/g` also has `a` to `b`."""
    source = posixpath.dirname(old)
    target = posixpath.dirname(new)
    while source:
        yield source, target
        source, source_name = posixpath.split(source)
        target, target_name = posixpath.split(target)
        if source_name != target_name:
            return
