"""Draws the map of a repository within a budget of tokens.

    pkg/shapes.py
    class Shape(Base):
        def area(self) -> float: ...
    notes/shapes.md

A map shows the definitions that matter most to a task, as in a stub file, and then the paths of other files,
nearest first. Files that are left out are counted.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from codeconvoy.workers.agents.model.repo_map.outline import Definition, Outline
from codeconvoy.workers.agents.model.repo_map.ranking import rank
from codeconvoy.workers.source_code import tokens

DEFAULT_TOKENS = 2_000
KEPT_TIMES = 2
"""A map holds this many token budgets, because files that are shown in full are later dropped from it."""
LISTED_SHARE = 4
"""Up to the map's size limit divided by this number is reserved for the list of paths."""


class Line(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One line of a repository map, such as `def area(self): ...`. It follows the classes that enclose it."""

    path: str
    line: int
    text: str


class RepoMap(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """The definitions and paths that a task's prompt may show of its repository, the most relevant first.

    `show` cuts them to the room that the prompt has left.
    """

    tokens: int
    """The map's token budget in a prompt."""
    lines: tuple[Line, ...]
    """The definitions that matter most first."""
    paths: tuple[str, ...]
    """The nearest files first."""
    own: tuple[str, ...]
    """The further files that the task names. Its own file is not on the map."""
    files: int
    """The total number of files, including those that are not candidates."""


@dataclass(frozen=True, slots=True)
class MapExcerpt:
    """The part of a map that fits into a prompt."""

    text: str
    defined: int
    """Files whose definitions are shown, some or all of them."""
    listed: int
    """Files of which only the path is shown."""
    files: int
    """The total number of files, without those that the prompt shows in full."""

    @property
    def left_out(self) -> int:
        return self.files - self.defined - self.listed


def budget(options: Mapping[str, str]) -> int:
    return int(options.get("map_tokens", DEFAULT_TOKENS))


def distance(path: str, origin: str) -> int:
    """Count the steps up and down the directory tree from one file to another."""
    folders = path.split("/")[:-1]
    other = origin.split("/")[:-1]
    common = 0
    while common < min(len(folders), len(other)) and folders[common] == other[common]:
        common += 1
    return len(folders) + len(other) - 2 * common


def nearest(paths: Iterable[str], origin: str) -> list[str]:
    return sorted(paths, key=lambda path: (distance(path, origin), path))


def make(
    outlines: Mapping[str, Outline], path: str, own: Collection[str], goal: str, size: int, files: int
) -> RepoMap:
    """Return the map for a task.

    Args:
        outlines: the outline of each candidate file, by path; empty for an unknown language.
        path: the task's file.
        own: the further files that it names.
        goal: the task's goal.
        size: the limit of the map, in tokens.
        files: the number of files, including those that are not candidates.
    """
    limit = tokens.room(KEPT_TIMES * size)
    ranked = rank(outlines, (path, *own), goal)
    kept = list[Line]()
    used = 0
    seen: set[tuple[str, int]] = set()
    for item in ranked:
        if used > limit:
            break
        if item.path == path:
            continue
        for number in _chain(outlines[item.path].definitions, item.number):
            if (item.path, number) not in seen:
                seen.add((item.path, number))
                definition = outlines[item.path].definitions[number]
                kept.append(Line(item.path, definition.line, definition.text))
                used += _bytes(definition.text)
    others = [other for other in nearest(outlines, path) if other != path]
    other_files = files - 1 if path in outlines else files
    return RepoMap(
        tokens=size,
        lines=tuple(kept),
        paths=tuple(_fitting(others, limit)),
        own=tuple(sorted(name for name in set(own) if name in outlines and name != path)),
        files=other_files,
    )


def _chain(definitions: Sequence[Definition], number: int) -> list[int]:
    """Return the classes that a definition is in, the outermost first, and itself."""
    numbers: list[int] = []
    while number >= 0:
        numbers.append(number)
        number = definitions[number].within
    return numbers[::-1]


def show(whole: RepoMap, limit: int, in_full: Collection[str]) -> MapExcerpt:
    """Return as much of a map as fits.

    Args:
        whole: the map.
        limit: bytes that its text may have.
        in_full: the files that are shown as a whole anyway.
    """
    paths = [path for path in whole.paths if path not in in_full]
    listing = min(limit // LISTED_SHARE, sum(map(_bytes, paths)))
    chosen = list[Line]()
    used = 0
    defined: set[str] = set()
    for line in whole.lines:
        if line.path in in_full:
            continue
        cost = _bytes(line.text) + (_bytes(line.path) if line.path not in defined else 0)
        if used + cost > limit - listing:
            break
        used += cost
        defined.add(line.path)
        chosen.append(line)
    listed = _fitting((path for path in paths if path not in defined), limit - used)
    return MapExcerpt(
        text="\n".join((*_drawn(chosen), *listed)),
        defined=len(defined),
        listed=len(listed),
        files=whole.files - sum(1 for path in whole.own if path in in_full),
    )


def _drawn(lines: Iterable[Line]) -> list[str]:
    """Render the lines, sorted by path and then in source order."""
    drawn = list[str]()
    path = ""
    for line in sorted(lines, key=lambda line: (line.path, line.line)):
        if line.path != path:
            path = line.path
            drawn.append(path)
        drawn.append(line.text)
    return drawn


def _fitting(texts: Iterable[str], limit: int) -> list[str]:
    kept = list[str]()
    used = 0
    for text in texts:
        used += _bytes(text)
        if used > limit:
            break
        kept.append(text)
    return kept


def _bytes(text: str) -> int:
    """Return the size of a line, including its newline."""
    return len(text.encode("utf-8", "replace")) + 1
