"""Decodes a file into lines for a model, and encodes the edited lines without changing any other byte.

A model always writes plain newlines. So the encoding, a byte order mark, the bytes of each untouched line and
a missing final newline are kept here. New lines get the file's encoding, and its most common line ending.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from codeconvoy.workers.source_code.charset import UTF_8, Charset, charset_of

_LINE_END = re.compile(r"\r*\n")
UNENDED = "\\ No newline at end of file"
"""The line that a diff adds after a last line without a newline. Models repeat it."""


@dataclass(frozen=True, slots=True)
class Text:
    """A file as lines. `encode(text, [])` gives back the very bytes it was made of."""

    lines: tuple[str, ...]
    """The lines without their endings. As in git, only a newline ends one; a lone "\\r" does if there is no
    newline."""
    ends: tuple[str, ...]
    """The end of each line; only the last one's may be empty."""
    raws: tuple[bytes, ...]
    """The bytes of each line without its end."""
    charset: Charset = UTF_8
    new_end: str = "\n"
    """The end of new lines if the file has none."""

    @property
    def shown(self) -> str:
        """The text as a model sees it: every line ends with a newline."""
        return "".join(f"{line}\n" for line in self.lines)

    @property
    def usual_end(self) -> str:
        ends = Counter(end for end in self.ends if end)
        if ends:
            return ends.most_common(1)[0][0]
        return self.new_end

    @property
    def closed(self) -> bool:
        """Whether the last line has a line ending. True for a file without lines."""
        return not self.ends or self.ends[-1] != ""


EMPTY = Text((), (), ())


def decode(content: bytes) -> Text:
    """Decode a file into lines. This never fails: see `charset_of`."""
    charset = charset_of(content)
    text = charset.decode(content)
    newline = "\r" if "\n" not in text and "\r" in text else "\n"
    lines = text.split(newline)
    if charset.is_wide:
        raws = [charset.encode(line) for line in lines]
    else:  # No byte of a longer character looks like a line end.
        raws = content.removeprefix(charset.bom).split(newline.encode())
    ends = [newline] * (len(lines) - 1) + [""]
    if newline == "\n" and "\r" in text:
        for i, line in enumerate(lines[:-1]):
            if line.endswith("\r"):
                lines[i] = line.rstrip("\r")
                ends[i] = line[len(lines[i]) :] + newline
                raws[i] = raws[i].removesuffix(charset.encode(ends[i][:-1]))
    if not lines[-1]:
        del lines[-1], raws[-1], ends[-1]
    return Text(tuple(lines), tuple(ends), tuple(raws), charset)


@dataclass(frozen=True, slots=True)
class Replacement:
    """Lines `start` to `stop` (0-based, end exclusive) become `lines`."""

    start: int
    stop: int
    lines: tuple[str, ...]


def trimmed(text: Text, region: Replacement) -> Replacement:
    """Return a replacement without the lines at its start and end that equal those already in the text."""
    old = text.lines[region.start : region.stop]
    new = region.lines
    same = min(len(old), len(new))
    head = next((i for i in range(same) if old[i] != new[i]), same)
    same -= head
    tail = next((i for i in range(same) if old[-1 - i] != new[-1 - i]), same)
    return Replacement(region.start + head, region.stop - tail, new[head : len(new) - tail])


def encode(text: Text, regions: Iterable[Replacement], *, closed: bool | None = None) -> bytes:
    """Apply replacements of lines to a decoded file, and return its bytes in its original encoding.

    Args:
        text: the file.
        regions: the replacements. They must be in order, must not overlap, and must be `trimmed`.
        closed: whether the last line gets a line ending; None: as before.
    Raises:
        Unwritable: a new line has a character that the file's encoding lacks.
    """
    usual = text.usual_end
    at = 0
    old = list(zip(text.lines, text.ends, text.raws, strict=True))
    new = list[_Row]()
    for region in regions:
        new += old[at : region.start]
        new += ((line, usual, None) for line in region.lines)
        at = region.stop
    new = [(line, end or usual, raw) for line, end, raw in (*new, *old[at:])]
    if new and not (text.closed if closed is None else closed):
        new[-1] = new[-1][0], "", new[-1][2]
    return _written(text, new)


def rewritten(base: bytes | None, content: str) -> bytes:
    """Encode a file's whole new text in the encoding of its old bytes `base`, or in UTF-8 for a new file.

    The line endings are those of `content`.

    Raises:
        Unwritable: it holds what the encoding can't hold.
    """
    text = EMPTY if base is None else decode(base)
    if not content:
        return b""
    lines = _LINE_END.split(content.removeprefix("\ufeff"))
    ends = [*_LINE_END.findall(content), ""]
    return _written(text, [(line, end, None) for line, end in zip(lines, ends, strict=True)])


_Row = tuple[str, str, bytes | None]
"""A line, its end, and its bytes if it is an old one."""


def _written(text: Text, rows: Sequence[_Row]) -> bytes:
    """Return the bytes of the rows, where the file was `text` before."""
    charset = text.charset
    if any(raw is None for _, _, raw in rows):
        # Some encodings have two ways to write a character: a line that was there keeps its own.
        known = dict(zip(text.lines, text.raws, strict=True))
        rows = [(line, end, known.get(line) if raw is None else raw) for line, end, raw in rows]
    ends = {end: charset.encode(end) for end in {end for _, end, _ in rows}}
    body = ((charset.encode(line) if raw is None else raw) + ends[end] for line, end, raw in rows)
    return charset.bom + b"".join(body)
