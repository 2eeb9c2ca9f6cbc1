"""Quotes the places of merged files where both an agent and others have worked. Pure.

A place is a conflict, or a function that both sides have changed. It is quoted as it is now, and as a whole
function if that is not too long, so that the agent can edit it without reading the file first.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from codeconvoy.workers.coding.wording.messages import listed
from codeconvoy.workers.merge.languages.changelogs import is_changelog
from codeconvoy.workers.merge.languages.documents import DOCUMENTS
from codeconvoy.workers.merge.lines.kinds import split_lines
from codeconvoy.workers.merge.lines.line_diff import diff_lines
from codeconvoy.workers.merge.lines.markers import conflicts_by_line, list_marked_lines, take_own_side
from codeconvoy.workers.merge.lines.regions import is_binary_to_git
from codeconvoy.workers.weakening.source_tests import belongs_to_tests

MAX_PLACES_CHARS = 12_000
"""The room for all quotes. Claude Code cuts the output of a command at 30,000 characters."""
MAX_FUNCTION_LINES = 150
"""Of a longer function, only the changed lines are quoted."""
MAX_OWN_LINES = 40
"""A longer side of a conflict is usually a run of new definitions, which stay as they are."""
CONTEXT_LINES = 3
_HEADING = (
    "Both you and others have worked at these places. Outside of conflicts, + marks their lines, > yours, "
    "and * a line with edits of both."
)
_MARKS = {(True, False): "+", (False, True): ">", (True, True): "*", (False, False): " "}
"""By whether the agent's version lacks a line, and whether that of the others does."""


class MergedText(NamedTuple):
    """A file after a merge, with its code as each side had it, which may have been in another file."""

    path: str
    merged: bytes
    yours: bytes
    others: bytes
    functions: Sequence[range] = ()
    """The lines of the functions that both sides have changed."""


class _Place(NamedTuple):
    path: str
    lines: range
    text: str
    has_conflict: bool


def is_secondary(path: str) -> bool:
    """Return whether a file is a test, a document or a changelog. Messages put those after the code."""
    return belongs_to_tests(path) or path.lower().endswith(DOCUMENTS) or is_changelog(path, b"")


def quote_places(files: Sequence[MergedText]) -> str:
    """Return a text that quotes the conflicts in merged files, and the functions that both sides changed.

    It is empty if there are none. Places that don't fit into `MAX_PLACES_CHARS` are only named.
    """
    places = [place for file in files for place in _find_places(file)]
    places.sort(key=lambda place: (is_secondary(place.path), not place.has_conflict))
    room = MAX_PLACES_CHARS
    quoted = []
    # A conflict has to be edited, so it gets room before a function that merely has to be read.
    for place in sorted(places, key=lambda place: not place.has_conflict):
        if len(place.text) <= room:
            quoted.append(place)
            room -= len(place.text)
    parts = [_HEADING] if quoted else []
    parts += (f"{_name(place)}\n{place.text}" for place in places if place in quoted)
    if unquoted := [_name(place) for place in places if place not in quoted]:
        parts.append(f"There is no room here for these places where both have worked: {listed(unquoted)}.")
    return "\n\n".join(parts)


def _name(place: _Place) -> str:
    return f"{place.path}:{place.lines.start + 1}-{place.lines.stop}"


def _find_places(file: MergedText) -> Iterator[_Place]:
    if any(map(is_binary_to_git, (file.merged, file.yours, file.others))):
        return
    lines = split_lines(file.merged)
    conflicts = {first - 1: text for first, text in conflicts_by_line(file.merged).items()}
    marked = list_marked_lines(file.merged)
    added, theirs = _find_changed(split_lines(file.yours), lines)
    own, mine = _find_changed(split_lines(file.others), lines)
    shown = _with_context(marked)
    for span in file.functions:
        if len(span) <= MAX_FUNCTION_LINES:
            shown.update(span)
        else:
            shown |= _with_context((mine | theirs).intersection(span))
    for first, text in conflicts.items():  # the agent has written its side, so both ends of it are enough
        own_lines = take_own_side(text.encode()).count(b"\n")
        if own_lines > MAX_OWN_LINES:
            shown.difference_update(range(first + 1 + CONTEXT_LINES, first + 1 + own_lines - CONTEXT_LINES))
    for span in _list_runs(sorted(shown.intersection(range(len(lines))))):
        # Indented, so that no line of a file passes for one of the message.
        marks = (" " if at in marked else _MARKS[at in added, at in own] for at in span)
        rows = (_quote_line(lines[at], mark) for at, mark in zip(span, marks, strict=True))
        yield _Place(file.path, span, "\n".join(rows), not marked.isdisjoint(span))


def _find_changed(side: Sequence[bytes], merged: Sequence[bytes]) -> tuple[set[int], set[int]]:
    """Return the merged lines that a side lacks; and those together with the lines before a removal."""
    added = set[int]()
    removals = set[int]()
    hunks = diff_lines(side, merged)
    moved = {b"", *(side[at].strip() for hunk in hunks for at in hunk.old)}
    for hunk in hunks:
        added.update(at for at in hunk.new if merged[at].strip() not in moved)
        # A definition that has moved away is no change of its neighbours. It goes with a blank line.
        if not hunk.new and all(side[at].strip() for at in (hunk.old[0], hunk.old[-1])):
            removals.add(hunk.new.start - 1)
    return added, added | removals


def _with_context(numbers: set[int]) -> set[int]:
    return {near for at in numbers for near in range(at - CONTEXT_LINES, at + CONTEXT_LINES + 1)}


def _list_runs(numbers: Sequence[int]) -> list[range]:
    runs: list[range] = []
    for number in numbers:
        start = runs.pop().start if runs and runs[-1].stop == number else number
        runs.append(range(start, number + 1))
    return runs


def _quote_line(line: bytes, mark: str) -> str:
    text = line.decode(errors="replace").replace("\0", "\\0")
    return f"  {mark} {text}".rstrip()
