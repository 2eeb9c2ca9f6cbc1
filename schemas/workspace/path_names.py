"""Tracks the names of files and directories that are taken in a workspace.

No path is both a file and a directory, and no new name differs from a present one only in case or in its
Unicode form: on macOS and Windows both would be one file. Names that clash already in the repository stay.
"""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from unicodedata import ucd_3_2_0

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.persistent_map import MapBuilder


class Spelling(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One spelling of a path, with the live files at or below it."""

    path: str
    files: int
    is_file: bool
    sizes: tuple[tuple[int, int], ...] = ()
    """The latest changes that added or deleted files below the path, each with the number of files before."""

    @property
    def files_below(self) -> int:
        return 0 if self.is_file else self.files


Names = MapBuilder[tuple[Spelling, ...]]
"""The spellings of each path and directory, by `folded` path."""


@lru_cache(maxsize=65_536)
def folded(path: str) -> str:
    """Return the path as it is compared by file systems that ignore case and Unicode forms.

    Only characters of Unicode 3.2 are folded, whose tables are the same in every Python.
    """
    if path.isascii():
        return path.lower()
    composed = ucd_3_2_0.normalize("NFC", path)
    return "".join(c if ucd_3_2_0.category(c) == "Cn" else c.casefold() for c in composed)


def levels(path: str) -> Iterator[str]:
    """Yield the path's directories from the top, then the path itself."""
    at = path.find("/")
    while at >= 0:
        yield path[:at]
        at = path.find("/", at + 1)
    yield path


def name_keys(paths: Iterable[str]) -> frozenset[str]:
    """Return the keys in `Names` of some paths and of their directories."""
    return frozenset(folded(level) for path in paths for level in levels(path))


def parents_of(path: str) -> list[str]:
    """Return the folders that a path is in, the outermost first, without the root."""
    parts = path.split("/")[:-1]
    return ["/".join(parts[:end]) for end in range(1, len(parts) + 1)]


def add_name(names: Names, path: str, *, is_in_git: bool = False) -> None:
    """Take the name of a new file.

    Args:
        names: the names that are taken.
        path: the new file.
        is_in_git: a person has committed the file, so its spelling is accepted even if it clashes.

    Raises:
        BadInput: a file or directory of the workspace is in the way.
    """
    for level in levels(path):
        for other in names.get(folded(level)) or ():
            if other.files and not (is_in_git and other.path != level):
                _check(path, level, other, names)
    count_name(names, path, 1)


def _check(path: str, level: str, other: Spelling, names: Names) -> None:
    """Refuse a level of the path that another spelling or kind of entry has taken."""
    if other.path != level:
        if not _is_live(names, level):
            reason = f"{level!a} differs from {other.path!a} only in case or Unicode form"
            raise BadInput(path, reason, f"Write {other.path!a}, or choose another name")
    elif other.is_file and level != path:
        raise BadInput(path, f"{level!a} is a file", "Delete the file in the same proposal, or rename")
    elif not other.is_file and level == path:
        raise BadInput(path, "it is a directory", "Name a file in it, or choose another name")


def _is_live(names: Names, path: str) -> bool:
    return any(name.path == path and name.files for name in names.get(folded(path)) or ())


def count_name(names: Names, path: str, more: int) -> None:
    """Count a file that was added (1) or deleted (-1), at every level of its path."""
    for level in levels(path):
        key = folded(level)
        by_path = {name.path: name for name in names.get(key) or ()}
        before = by_path.get(level)
        files = (before.files if before else 0) + more
        sizes = before.sizes if before else ()
        by_path[level] = Spelling(level, files, level == path and files > 0, sizes)
        names.put(key, tuple(by_path.values()))
