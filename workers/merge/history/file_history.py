"""Follows files and their lines through a sequence of changes, as `git log --follow` and `git blame` do."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from pygit2.enums import DiffOption

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.merge.lines.kinds import split_lines
from codeconvoy.workers.merge.lines.line_diff import hunks
from codeconvoy.workers.merge.object_store import Tree, object_store

_NO_CHANGE = -1


class HistoryStep(NamedTuple):
    """One landed change as input for `trace_files`: its number, and the files that it changed."""

    number: int
    files: Sequence[Changed]


class FileVersion(NamedTuple):
    """A file as a change left it."""

    path: str
    entry: Entry | None
    """The file's entry; None if it does not exist."""
    change: int = _NO_CHANGE
    moved_from: str = ""
    """The file in which the change was made, if its lines have moved here since."""


type History = tuple[FileVersion, ...]
"""The versions of one file, under all of its names. The first one is the file before all steps."""


def trace_files(steps: Iterable[HistoryStep], contents: Mapping[str, bytes]) -> dict[str, History]:
    """Return the versions of each file that some changes touch, by path, following renames.

    A renamed file is listed under its old path, too, unless a later change has created another file there.
    """
    histories: dict[str, list[FileVersion]] = {}
    for number, files in steps:
        renames = find_renames(files, contents)
        for path, before, _ in files:
            known = histories.get(path)
            if known is None or known[-1].path != path:  # the file of that name has moved away
                histories[path] = [FileVersion(path, before)]
        sources = set(renames.values())
        for path, _, after in files:
            if path not in sources:
                histories[path] = histories[renames.get(path, path)]
                histories[path].append(FileVersion(path, after, number))
    return {path: tuple(versions) for path, versions in histories.items()}


def find_renames(files: Sequence[Changed], contents: Mapping[str, bytes]) -> Mapping[str, str]:
    """Return the former path of each new file that git takes for a renamed one."""
    deleted = _without_submodules({path: old for path, old, new in files if old and not new})
    created = _without_submodules({path: new for path, old, new in files if new and not old})
    if not (deleted and created):
        return {}
    with object_store() as store:
        for entry in (*deleted.values(), *created.values()):
            store.add(contents[entry.blob])
        return store.renames(store.tree(deleted), store.tree(created))


def _without_submodules(files: Tree) -> Tree:
    return {path: entry for path, entry in files.items() if entry.mode is not Mode.SUBMODULE}


class _Hunk(NamedTuple):
    """Lines that an edit replaces."""

    start: int
    """The number of the first old line, from 0; for an insertion, of the line after it."""
    old: Sequence[bytes]
    new: Sequence[bytes]


class _Deletion(NamedTuple):
    version: int
    lines: Sequence[bytes]


def find_lacking(texts: Sequence[bytes], edited: bytes) -> set[int]:
    """Return the indices of the versions in `texts` whose changes are undone in the text `edited`.

    The edit takes back a version if it removes or rewrites one of its lines, or if it inserts lines at the
    place of a deletion. A version that only moves or repeats lines has none of its own: it is taken back if
    the edited text is as close to the version before it. Blank lines don't count.

    Args:
        texts: all versions, the oldest first. The result holds indices of these.
        edited: the edited text.
    """
    writers, deletions = _blame(texts)
    lacking: set[int] = set()
    for start, old, new in _hunks(texts[-1], edited):
        lacking |= {writers[start + index] for index, line in enumerate(old) if line.strip()}
        for gap in deletions[start : start + len(old) + 1]:
            for version, lines in gap:
                deleted = set(filter(bytes.strip, lines))
                if deleted and (len(new) > len(old) or deleted.intersection(new)):
                    lacking.add(version)
    return lacking.union(_find_rearranged(texts, edited)) - {0}


def blame_lines(texts: Sequence[bytes]) -> list[int]:
    """Return the index of the version that wrote each line of the last text."""
    return _blame(texts)[0]


def find_replaced_lines(before: bytes, after: bytes) -> set[int]:
    """Return the numbers of the lines that an edit removes or replaces, from 0."""
    return {start + index for start, old, _ in _hunks(before, after) for index in range(len(old))}


def find_writers(texts: Sequence[bytes], spans: Sequence[range]) -> list[set[int]]:
    """Return, for each span of lines of the last text, the versions that wrote or deleted lines there."""
    writers, deletions = _blame(texts)
    lines = split_lines(texts[-1])
    return [
        {writers[index] for index in span if lines[index].strip()} - {0}
        or {deletion.version for gap in deletions[span.start : span.stop + 1] for deletion in gap}
        for span in spans
    ]


def _find_rearranged(texts: Sequence[bytes], edited: bytes) -> Iterator[int]:
    """Yield the versions without a new line that the last text has, and the edited one lacks.

    Blame misses these: if two lines were swapped, the diff that swaps them back may move the other one.
    """
    distance = partial(count_changed_lines, counts=bytes.strip)
    for version, (before, after) in enumerate(pairwise(texts), 1):
        if (
            set(split_lines(after)) <= set(split_lines(before))
            and distance(before, edited) <= distance(after, edited)
            and distance(before, texts[-1]) > distance(after, texts[-1])
        ):
            yield version


def count_changed_lines(left: bytes, right: bytes, counts: Callable[[bytes], object] = bool) -> int:
    """Return the number of lines that a diff removes and adds."""
    return sum(1 for _, old, new in _hunks(left, right) for line in (*old, *new) if counts(line))


def _blame(texts: Sequence[bytes]) -> tuple[list[int], list[tuple[_Deletion, ...]]]:
    """Return the version that wrote each line, and the deletions before each line and after the last."""
    writers = [0] * len(split_lines(texts[0]))
    deletions: list[tuple[_Deletion, ...]] = [()] * (len(writers) + 1)
    for version, (before, after) in enumerate(pairwise(texts), 1):
        for start, old, new in reversed(list(_hunks(before, after))):
            gaps = slice(start, start + len(old) + 1)
            writers[start : start + len(old)] = [version] * len(new)
            if new:
                first, *rest = deletions[gaps]
                deletions[gaps] = [first, *[()] * (len(new) - 1), rest[-1] if rest else first]
            else:
                deletions[gaps] = [
                    (*(deletion for gap in deletions[gaps] for deletion in gap), _Deletion(version, old))
                ]
    return writers, deletions


def _hunks(before: bytes, after: bytes) -> Iterator[_Hunk]:
    old = split_lines(before)
    new = split_lines(after)
    for removed, added in hunks(b"".join(old), b"".join(new), flags=DiffOption.INDENT_HEURISTIC):
        yield _Hunk(removed.start, old[removed.start : removed.stop], new[added.start : added.stop])
