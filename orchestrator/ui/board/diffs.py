"""Splits a diff into files and numbered lines, highlights them, and folds what is too long for one page."""

import codecs
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import groupby, zip_longest

from markupsafe import Markup

from codeconvoy.orchestrator.ui.board.display_text import redacted_lines, spelled_out
from codeconvoy.orchestrator.ui.board.highlighting import (
    Ranges,
    Tokens,
    as_html,
    changed_words,
    language_of,
    lex,
)
from codeconvoy.orchestrator.ui.board.visit import Paged
from codeconvoy.schemas.parts.attachments import PICTURE_SUFFIXES
from codeconvoy.workers.credentials.redact import Redact

MAX_FILE_LINES = 400
"""A file whose diff has more lines is folded."""
MAX_PAGE_FILES = 30
MAX_PAGE_LINES = 1_000
"""The lines of diffs that fit on a page."""
MAX_PAGE_CHARS = 200_000
"""The characters of diffs that fit on a page."""
_FILE = re.compile(r"^(?=diff --git )", re.MULTILINE)
_MOVE = re.compile(r"^rename from (.+)\nrename to (.+)$", re.MULTILINE)
_HUNK = re.compile(r"@@ -(\d+)(?:,\d+)? \+(\d+)")
_BLOBS = re.compile(r"^index (?:0+\b|(\w+))\.\.(?:0+\b|(\w+))", re.MULTILINE)
_NOTE = re.compile(r"^(new file|deleted file|new mode \d+)", re.MULTILINE)
_KINDS = {"+": "added", "-": "removed", " ": "same"}


@dataclass(frozen=True, slots=True)
class FileDiff:
    path: str
    note: str
    """What has happened to the file as a whole, such as `new file`."""
    hunks: str
    lines: int
    added: int
    removed: int
    is_deleted: bool = False
    is_binary: bool = False
    generated_as: str = ""
    """`lock file` or `generated` if a program writes the file."""
    blobs: tuple[str, str] = ("", "")
    """The starts of the blob ids before and after; empty where the file is missing, or only moved."""
    moved_from: str = ""
    """The old path, if the file was moved."""

    @property
    def paths(self) -> tuple[str, ...]:
        return (self.moved_from, self.path) if self.moved_from else (self.path,)

    @property
    def pictures(self) -> tuple[tuple[str, str], ...]:
        """`("before", blob id)` and `("after", blob id)` if the file is an image; else empty.

        A side is left out if the file does not exist at this path on that side.
        """
        versions = (("before", "" if self.moved_from else self.blobs[0]), ("after", self.blobs[1]))
        is_picture = self.is_binary and self.path.lower().endswith(PICTURE_SUFFIXES)
        return tuple((side, blob) for side, blob in versions if blob and is_picture)

    @property
    def is_folded(self) -> bool:
        """Whether the file's diff is collapsed until clicked, because it is long or generated."""
        is_long = self.lines > MAX_FILE_LINES or len(self.hunks) > MAX_PAGE_CHARS
        return is_long or bool(self.generated_as and self.lines)

    @property
    def has_context(self) -> bool:
        """Whether the file's diff includes unchanged lines around the changed ones."""
        return "\n " in self.hunks


@dataclass(frozen=True, slots=True)
class DiffRow:
    """One line of a diff, with its numbers in the old and the new file."""

    kind: str
    text: str
    old: int | None = None
    new: int | None = None
    html: Markup = Markup()  # noqa: RUF009 - it is immutable
    """The highlighted text, without its sign."""

    @property
    def key(self) -> str:
        """The line's old and new number, such as `12-14`, which identify it in its file's diff."""
        return f"{self.old or 0}-{self.new or 0}"


@dataclass(frozen=True, slots=True)
class ShownDiff:
    file: FileDiff
    rows: Sequence[DiffRow] | None
    """None if the file is folded."""
    paged: Paged | None = None

    @property
    def pairs(self) -> Iterator[tuple[DiffRow | None, DiffRow | None]]:
        """The rows side by side: the old version on the left, and the new one on the right."""
        for is_changed, group in groupby(self.rows or (), key=lambda row: row.kind in ("removed", "added")):
            rows = list(group)
            if is_changed:
                removed = [row for row in rows if row.kind == "removed"]
                yield from zip_longest(removed, rows[len(removed) :])
            else:
                yield from ((row, row) for row in rows)


def split_diff(diff: str) -> list[FileDiff]:
    # pygit2's `Diff.parse_diff` refuses a moved or binary file whose name has a space.
    files = []
    for part in filter(None, _FILE.split(diff)):
        head, mark, rest = part.partition("\n@@ ")
        notes = _NOTE.findall(head)
        if "\nBinary files " in head or "\nGIT binary patch" in head:
            notes.append("binary file")
        moved_from, path = _paths_in(head)
        if moved_from:
            notes.append(f"moved from {moved_from}")
        blobs = (found[1] or "", found[2] or "") if (found := _BLOBS.search(head)) else ("", "")
        file = file_diff(path, mark[1:] + rest, ", ".join(notes))
        file = replace(file, is_deleted="deleted file" in notes, is_binary="binary file" in notes)
        files.append(replace(file, blobs=blobs, moved_from=moved_from))
    return files


def file_diff(path: str, hunks: str, note: str = "") -> FileDiff:
    return FileDiff(path, note, hunks, hunks.count("\n"), hunks.count("\n+"), hunks.count("\n-"))


def page_starts(files: Sequence[FileDiff]) -> list[int]:
    """Split the files of a long diff into pages, and return the index of each page's first file."""
    starts = [0]
    for index in range(len(files)):
        page = files[starts[-1] : index + 1]
        unfolded = [file for file in page if not file.is_folded]
        lines = sum(file.lines for file in unfolded)
        chars = sum(len(file.hunks) for file in unfolded)
        if len(page) > MAX_PAGE_FILES or lines > MAX_PAGE_LINES or chars > MAX_PAGE_CHARS:
            starts.append(index)
    return starts


def fold_diffs(files: Sequence[FileDiff], redact: Redact, opened: str = "", page: int = 1) -> list[ShownDiff]:
    """Return each file's diff as highlighted rows, or collapsed if it is long or generated.

    The file whose path is `opened` is never collapsed. It is split into pages of `MAX_PAGE_LINES`, of which
    `page` is returned.
    """
    shown = []
    for file in files:
        paged = Paged.of(file.lines, MAX_PAGE_LINES, page) if file.path == opened else None
        if file.is_folded and paged is None:
            shown.append(ShownDiff(file, None))
            continue
        rows = tuple(_rows(redacted_lines(file.hunks, redact)[: paged.end if paged else None]))
        shown.append(ShownDiff(file, _highlighted(file.path, rows[paged.first if paged else 0 :]), paged))
    return shown


def _rows(lines: Iterable[str]) -> Iterator[DiffRow]:
    old = new = 0
    for line in lines:
        if hunk := _HUNK.match(line):
            old, new = map(int, hunk.groups())
        kind = _KINDS.get(line[:1], "hunk")
        in_old = kind in ("same", "removed")
        in_new = kind in ("same", "added")
        yield DiffRow(kind, line, old if in_old else None, new if in_new else None)
        old += in_old
        new += in_new


@lru_cache(256)  # a live page is rendered again every second
def _highlighted(path: str, rows: tuple[DiffRow, ...]) -> Sequence[DiffRow]:
    highlighted: list[DiffRow] = []
    # The note about a missing final newline stands between the two versions of a line.
    for is_header, group in groupby(rows, key=lambda row: row.text.startswith("@")):
        hunk = list(group)
        highlighted += hunk if is_header else _highlighted_hunk(hunk, language_of(path))
    return highlighted


def _highlighted_hunk(rows: Sequence[DiffRow], language: str) -> Iterator[DiffRow]:
    texts = [spelled_out(row.text[1:]) for row in rows]
    tokens: dict[int, Tokens] = {}
    for kind in ("removed", "added"):  # each version is lexed as a whole, for strings of several lines
        side = [index for index, row in enumerate(rows) if row.kind in ("same", kind)]
        tokens |= zip(side, lex([texts[index] for index in side], language), strict=True)
    changed: dict[int, Ranges] = {}
    for _, group in groupby(range(len(rows)), key=lambda index: rows[index].kind == "same"):
        block = list(group)
        old, new = ([index for index in block if rows[index].kind == kind] for kind in ("removed", "added"))
        in_old, in_new = changed_words([texts[index] for index in old], [texts[index] for index in new])
        changed |= zip((*old, *new), (*in_old, *in_new), strict=True)
    for index, row in enumerate(rows):
        yield replace(row, html=as_html(tokens[index], changed.get(index, ()))) if index in tokens else row


def _paths_in(head: str) -> tuple[str, str]:
    """Return the path from which a file was moved, if it was, and its present one."""
    if move := _MOVE.search(head):
        return _unquoted(move[1]), _unquoted(move[2])
    # Without a rename, both names on the first line are the same, though they may contain spaces.
    names = head.partition("\n")[0].removeprefix("diff --git ")
    return "", _unquoted(names[len(names) // 2 + 1 :])[2:]


def _unquoted(name: str) -> str:
    """Undo the quotes and octal escapes that git gives an unusual name."""
    if not name.startswith('"'):
        return name
    return codecs.decode(name[1:-1].encode(), "unicode_escape").encode("latin-1").decode(errors="replace")
