"""The lines that begin, divide and end an edit block in a model's answer.

    <<<<<<< KIND          <<<<<<< KIND 4f2a
    =======               ======= 4f2a
    >>>>>>> KIND          >>>>>>> KIND 4f2a

Where the content holds such lines itself, the delimiters of a block end with an id that the content does not
hold: then it can be anything. Without an id, the delimiters inside of a block must pair up.
"""

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import NamedTuple

_KINDS = r"WHOLE|DELETE|REGION \d{1,4}"
_ID = r"(?: ([0-9a-f]{4,16}))?\s*\Z"
_OPEN = re.compile(rf"<{{7}} (SEARCH|{_KINDS}){_ID}")
_CLOSE = re.compile(rf">{{7}} (REPLACE|{_KINDS}){_ID}")
_DIVIDER = re.compile(rf"={{7}}{_ID}")
_LIKE_ONE = re.compile(r"^(?:<{7}|={7}|>{7})(?: .*)?\r?$", re.MULTILINE)
MAX_NESTED = 40
"""The most delimiters, and the most dividers, that a block without an id may contain."""


@dataclass(frozen=True, slots=True)
class Delimited:
    """One block of a model's reply, from its line `<<<<<<< KIND` to its line `>>>>>>>`."""

    kind: str
    """SEARCH, WHOLE, DELETE, or REGION and its number."""
    body: tuple[str, ...] = ()
    id: str = ""
    closer: str = ""
    """The closing line that the block lacks; empty if the block is complete."""

    def divisions(self) -> Iterator[tuple[tuple[str, ...], tuple[str, ...]]]:
        """Yield each way to split the block's body at a `=======` line, as the lines before and after it.

        There may be several, since the content may have such lines itself.
        """
        marks = _marks(self.body)
        exact = [mark.line for mark in marks if self.id and not mark.kind and mark.id == self.id]
        for i in exact[:1] or _dividers(marks):
            yield self.body[:i], self.body[i + 1 :]


def opens(line: str) -> bool:
    return _OPEN.match(line) is not None


def closes(line: str) -> bool:
    return _CLOSE.match(line) is not None


class BlockReader:
    """Reads the blocks of one reply. Its delimiters are looked for only once: there may be thousands."""

    def __init__(self) -> None:
        self._marks: dict[str, list[_Mark]] = defaultdict(list)
        """The marks that may end a block, by the block's kind."""
        self._ends: dict[tuple[str, str], list[int]] = defaultdict(list)
        """The lines that end a block, by its kind and id."""
        self._is_indexed = False

    def read(self, lines: Sequence[str], start: int) -> Delimited | None:
        """Return the block that begins on a line, if one does. Call it with the same lines each time."""
        opened = _OPEN.match(lines[start])
        if opened is None:
            return None
        if not self._is_indexed:
            self._index(lines)
        kind = opened[1]
        mark = opened[2] or ""
        ends = self._ends[kind, mark] if mark else []
        if (at := bisect_right(ends, start)) < len(ends):
            return Delimited(kind, tuple(lines[start + 1 : ends[at]]), mark)
        marks = self._marks[kind]
        at = bisect_right(marks, start, key=lambda mark: mark.line)
        near = marks[at : at + 2 * MAX_NESTED + 2]
        if end := _end_of_search(near) if kind == "SEARCH" else _end_of(near):
            return Delimited(kind, tuple(lines[start + 1 : end]))
        closing = "REPLACE" if kind == "SEARCH" else kind
        return Delimited(kind, closer=f">>>>>>> {closing}" + (f" {mark}" if mark else ""))

    def _index(self, lines: Sequence[str]) -> None:
        self._is_indexed = True
        for mark in _marks(lines):
            self._marks["SEARCH"].append(mark)
            if mark.kind not in ("", "SEARCH"):
                self._marks[mark.kind].append(mark)
            if mark.kind and not mark.begins:
                self._ends[mark.kind, mark.id].append(mark.line)


class _Mark(NamedTuple):
    """A line of a reply that begins, divides or ends a block, such as `<<<<<<< SEARCH` or `=======`."""

    line: int
    begins: bool
    kind: str
    """The kind of the mark's block; empty for a divider."""
    id: str


def _marks(lines: Sequence[str]) -> list[_Mark]:
    marks: list[_Mark] = []
    for i, line in enumerate(lines):
        if line.startswith("=======") and (divides := _DIVIDER.match(line)):
            marks.append(_Mark(i, False, "", divides[1] or ""))
        elif line.startswith("<<<<<<< ") and (opened := _OPEN.match(line)):
            marks.append(_Mark(i, True, opened[1], opened[2] or ""))
        elif line.startswith(">>>>>>> ") and (closed := _CLOSE.match(line)):
            kind = "SEARCH" if closed[1] == "REPLACE" else closed[1]
            marks.append(_Mark(i, False, kind, closed[2] or ""))
    return marks


def _end_of(marks: Iterable[_Mark]) -> int | None:
    """Return the line that ends a block. The delimiters of its kind inside the block must pair up."""
    depth = 0
    for mark in marks:
        if not mark.begins and not depth:
            return mark.line
        depth += 1 if mark.begins else -1
    return None


def _end_of_search(marks: Iterable[_Mark]) -> int | None:
    """Return the line that ends a SEARCH block, given all later delimiters. The block needs a divider."""
    nested = _Nested()
    first = None
    for mark in marks:
        if mark.kind == "SEARCH" and not mark.begins:
            if nested.dividers():
                return mark.line
            if not nested.delimiters:
                first = mark.line  # of a block without its divider
        if not nested.add(mark):
            break
    return first


def _dividers(marks: Iterable[_Mark]) -> list[int]:
    """Return the lines that can divide a SEARCH block without an id, by the delimiters inside of it."""
    nested = _Nested()
    if all(nested.add(mark) for mark in marks):
        return nested.dividers()
    return []


class _Nested:
    """Tracks the delimiters inside a SEARCH block without an id, to find the block's own `=======`."""

    def __init__(self) -> None:
        self.delimiters: list[tuple[bool, str]] = []
        """Whether each begins a block, and its kind."""
        self._open: list[str] | None = []
        """The kinds of the blocks that are not closed yet; None: the delimiters don't pair up."""
        self._dividers: list[tuple[int, int, bool]] = []
        """Line, the number of delimiters before it, and whether those pair up."""

    def add(self, mark: _Mark) -> bool:
        """Record the next delimiter line inside the block. Return False once there are over `MAX_NESTED`."""
        if not mark.kind:
            self._dividers.append((mark.line, len(self.delimiters), self._open == []))
            return len(self._dividers) <= MAX_NESTED
        self.delimiters.append((mark.begins, mark.kind))
        if mark.begins and self._open is not None:
            self._open.append(mark.kind)
        elif not self._open or self._open.pop() != mark.kind:
            self._open = None
        return len(self.delimiters) <= MAX_NESTED

    def dividers(self) -> list[int]:
        """Return the `=======` lines that can be the block's own divider, if the block ends here.

        A line can be if the other delimiters pair up both before and after it, or are the same on both sides.
        They are then content. Otherwise the block lacks one of its own delimiters.
        """
        half = len(self.delimiters) // 2
        are_same = self.delimiters[:half] == self.delimiters[half:]
        return [
            line
            for line, before, paired in self._dividers
            if (paired and self._open == []) or (are_same and before == half)
        ]


def keeps_conflicts_whole(lines: Sequence[str]) -> bool:
    """Return whether each conflict that begins in these lines also ends in them."""
    depth = 0
    for line in lines:
        if line.startswith("<<<<<<<"):
            depth += 1
        elif line.startswith(">>>>>>>"):
            depth -= 1
        if depth < 0:
            return False
    return depth == 0


def id_for(*texts: str) -> str:
    """Return a deterministic id for the delimiters of blocks whose content may come from these texts.

    It is empty if none of the texts has a line that looks like a delimiter.
    """
    if any(_LIKE_ONE.search(text) for text in texts):
        return new_id(*texts)
    return ""


def new_id(*texts: str) -> str:
    digest = sha256("\0".join(texts).encode("utf-8", "replace")).hexdigest()
    ids = (digest[i : i + 4] for i in range(len(digest) - 3))
    return next((candidate for candidate in ids if not any(candidate in text for text in texts)), digest[:16])


def with_id(how: str, mark: str) -> str:
    """Return `how`, the instructions for an answer's format, with the id `mark` after each delimiter line.

    A note that explains the id is appended. If `mark` is empty, `how` is returned unchanged.
    """
    if not mark:
        return how
    return re.sub(r"^([<=>]{7}.*)$", rf"\1 {mark}", how, flags=re.MULTILINE) + f"\n\n{id_note(mark)}"


def id_note(mark: str) -> str:
    return (
        f"The files hold lines that look like the delimiters of blocks. So write the id {mark} behind each "
        f"delimiter of your answer, and behind nothing else: <<<<<<< SEARCH {mark}, ======= {mark}, "
        f">>>>>>> REPLACE {mark}."
    )
