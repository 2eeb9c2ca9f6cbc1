"""Splits a diff into files and numbered lines, and folds what is too long for one page."""

import codecs
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.ui.board.text import redacted_lines
from codeconvoy.orchestrator.ui.board.visit import Paged
from codeconvoy.workers.redact import Redact

MAX_FILE_LINES, MAX_PAGE_LINES, MAX_PAGE_CHARS = 400, 1_000, 200_000
"""A longer file is folded, and so are the files that don't fit on the page any more."""
_FILE = re.compile(r"^(?=diff --git )", re.MULTILINE)
_NEW_NAME = re.compile(r'^(?:rename to |\+\+\+ (?="?b/))(.+?)\t?$', re.MULTILINE)
_HUNK = re.compile(r"@@ -(\d+)(?:,\d+)? \+(\d+)")
_NOTE = re.compile(
    r"^(new file|deleted file|rename from .+|new mode \d+|Binary file|GIT binary)", re.MULTILINE
)
_KINDS = {"+": "added", "-": "removed", " ": "same"}


@dataclass(frozen=True, slots=True)
class FileDiff:
    """The part of a diff that is about one file."""

    path: str
    note: str
    """What has happened to the file as a whole, such as `new file`."""
    hunks: str
    lines: int
    added: int
    removed: int


@dataclass(frozen=True, slots=True)
class DiffRow:
    """One line of a diff, with its numbers in the old and the new file."""

    kind: str
    text: str
    old: int | None = None
    new: int | None = None


@dataclass(frozen=True, slots=True)
class ShownDiff:
    """A file's diff on a page."""

    file: FileDiff
    rows: Sequence[DiffRow] | None
    """None if the file is folded."""
    paged: Paged | None = None


def split_diff(diff: str) -> list[FileDiff]:
    """Split the output of `git diff` into its files."""
    files = []
    for part in filter(None, _FILE.split(diff)):
        head, mark, rest = part.partition("\n@@ ")
        notes = (
            "binary file" if note in ("GIT binary", "Binary file") else note for note in _NOTE.findall(head)
        )
        files.append(file_diff(_path_in(head), mark[1:] + rest, ", ".join(notes)))
    return files


def file_diff(path: str, hunks: str, note: str = "") -> FileDiff:
    """Count the lines of a file's hunks."""
    return FileDiff(path, note, hunks, hunks.count("\n"), hunks.count("\n+"), hunks.count("\n-"))


def fold_diffs(files: Sequence[FileDiff], redact: Redact, opened: str = "", page: int = 1) -> list[ShownDiff]:
    """Choose what a page shows of a diff. The file `opened` is shown in any case, a page at a time."""
    shown, lines, chars = [], MAX_PAGE_LINES, MAX_PAGE_CHARS
    for file in files:
        if file.path == opened:
            paged = Paged.of(file.lines, MAX_PAGE_LINES, page)
            rows = list(_rows(redacted_lines(file.hunks, redact)[: paged.end]))
            shown.append(ShownDiff(file, rows[paged.first :], paged))
        elif file.lines <= min(lines, MAX_FILE_LINES) and len(file.hunks) <= chars:
            lines, chars = lines - file.lines, chars - len(file.hunks)
            shown.append(ShownDiff(file, list(_rows(redacted_lines(file.hunks, redact)))))
        else:
            shown.append(ShownDiff(file, None))
    return shown


def _rows(lines: Iterable[str]) -> Iterator[DiffRow]:
    old = new = 0
    for line in lines:
        if hunk := _HUNK.match(line):
            old, new = int(hunk[1]), int(hunk[2])
        kind = _KINDS.get(line[:1], "hunk")
        in_old, in_new = kind in ("same", "removed"), kind in ("same", "added")
        yield DiffRow(kind, line, old if in_old else None, new if in_new else None)
        old, new = old + in_old, new + in_new


def _path_in(head: str) -> str:
    if (found := _NEW_NAME.search(head)) is not None:
        name = _unquoted(found[1])
        return name if found[0].startswith("rename") else name[2:]
    # Without a rename, both names on the first line are the same, though they may contain spaces.
    names = head.partition("\n")[0].removeprefix("diff --git ")
    return _unquoted(names[len(names) // 2 + 1 :])[2:]


def _unquoted(name: str) -> str:
    """Undo the quotes and octal escapes that git gives an unusual name."""
    if not name.startswith('"'):
        return name
    return codecs.decode(name[1:-1].encode(), "unicode_escape").encode("latin-1").decode(errors="replace")
