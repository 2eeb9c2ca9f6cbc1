"""Writes and reads the conflict markers in an agent's checkout, from `<<<<<<< yours` to `>>>>>>> others`.

A text gets git's conflict markers. A file that can't hold markers stays as the others have left it, and the
agent's version is set aside as `NAME~yours`. Either way the agent has to act before it can undo their work.
"""

import re
from collections.abc import Sequence

from codeconvoy.workers.merge.languages.documents import is_markdown

YOURS = "yours"
"""The label of the agent's own side of a conflict."""
OTHERS = "others"
"""The label of the other side, unless the other change is known."""
_ASIDE = f"~{YOURS}"
_START = re.compile(rb"^<{7} %b\r?$" % YOURS.encode(), re.MULTILINE)
_MARKER = re.compile(rb"^(?:<{7,}|>{7,})(?: .*|\r?)$", re.MULTILINE)
_UNNAMED_END = re.compile(rb"^(>{7} )%b(?=\r?\n\Z)" % OTHERS.encode(), re.MULTILINE)
_CODE_BLOCK = re.compile(rb"^```.*?^```", re.DOTALL | re.MULTILINE)
_REGION = re.compile(
    rb"^<{7} %b\r?\n(?P<mine>.*?)(?:^\|{7} base\r?\n.*?)?^={7}\r?\n(?P<others>.*?)^>{7} [^\n]*\n"
    % YOURS.encode(),
    re.DOTALL | re.MULTILINE,
)


def has_conflict(content: bytes) -> bool:
    return _START.search(content) is not None


def draw_conflict(edited: Sequence[bytes], other: Sequence[bytes], *, is_yours: bool) -> bytes:
    mine, others = map(b"".join, (edited, other) if is_yours else (other, edited))
    return b"<<<<<<< %b\n%b=======\n%b>>>>>>> %b\n" % (YOURS.encode(), mine, others, OTHERS.encode())


def split_outside_conflicts(content: bytes) -> list[bytes]:
    """Return the lines of a text, each with its newline. A conflict with its markers counts as one."""
    ended = content if content.endswith(b"\n") else content + b"\n"
    return [line[0] for line in re.finditer(rb"(?ms)%b|[^\n]*\n" % _REGION.pattern, ended)]


def conflicts_by_line(content: bytes) -> dict[int, str]:
    """Return the text of each conflict with its markers, by the number of its first line, from 1."""
    return {
        content.count(b"\n", 0, region.start()) + 1: region[0].decode(errors="replace").replace("\0", "\\0")
        for region in _REGION.finditer(content)
    }


def new_marker(content: bytes, sides: Sequence[bytes]) -> str:
    """Return the first `<<<<<<<` or `>>>>>>>` line of `content` that is in none of `sides`; else empty."""
    known = {line for side in sides for line in _MARKER.findall(side)}
    return next((ascii(line)[2:-1] for line in _MARKER.findall(content) if line not in known), "")


def without_examples(path: str, content: bytes) -> bytes:
    """Remove the code blocks of a Markdown file, in which manuals show what a conflict looks like."""
    if is_markdown(path):
        return _CODE_BLOCK.sub(b"", content)
    return content


def take_own_side(content: bytes) -> bytes:
    return _REGION.sub(lambda region: region["mine"], content)


def blank_other_side(content: bytes) -> bytes:
    """Return a file with only the agent's side of each conflict, so that a parser can read it.

    Blank lines replace the markers and the other side, so all line numbers stay the same.
    """

    def blank(region: re.Match[bytes]) -> bytes:
        return b"\n" + region["mine"] + b"\n" * (region[0].count(b"\n") - region["mine"].count(b"\n") - 1)

    return _REGION.sub(blank, content)


def list_marked_lines(content: bytes) -> set[int]:
    """Return the numbers of the lines of all conflicts, from 0."""
    conflicts = conflicts_by_line(content).items()
    return {first - 1 + line for first, text in conflicts for line in range(text.count("\n"))}


def drop_settled(content: bytes) -> bytes:
    """Remove the markers around sides that have become equal, as when a search and replace runs again."""

    def settle(region: re.Match[bytes]) -> bytes:
        return region["mine"] if region["mine"] == region["others"] else region[0]

    return _REGION.sub(settle, content)


def take_other_side(content: bytes) -> tuple[bytes, list[range]]:
    """Resolve each conflict in favour of the others. Return the text, and each conflict's lines in it."""
    spans = []
    line = 0
    position = 0
    for region in _REGION.finditer(content):
        start = line + content.count(b"\n", position, region.start())
        line = start + region["others"].count(b"\n")
        position = region.end()
        spans.append(range(start, line))
    return _REGION.sub(lambda region: region["others"], content), spans


def name_other_sides(content: bytes, labels: Sequence[str]) -> bytes:
    """Replace `others` in each conflict's `>>>>>>> others` with a label, one for each conflict in order.

    A marker stays as it is if its label is empty, or if it has been labelled before.
    """
    remaining = iter(labels)

    def name(region: re.Match[bytes]) -> bytes:
        label = (next(remaining) or OTHERS).encode(errors="replace")
        return _UNNAMED_END.sub(lambda end: end[1] + label, region[0])

    return _REGION.sub(name, content)


def aside_of(path: str, blocking_file: str = "") -> str:
    """Return the path at which an agent's version of a conflicting file is set aside: `PATH~yours`.

    If the file `a` is in the way of the agent's `a/b.py`, then `a` is the `blocking_file`, and the result is
    `a~yours/b.py`.
    """
    top = blocking_file or path
    return f"{top}{_ASIDE}{path.removeprefix(top)}"


def original_of(path: str) -> str:
    """Return the path that a file had before it was set aside; empty if it was not."""
    if f"{_ASIDE}/" in f"{path}/":
        return path.replace(_ASIDE, "", 1)
    return ""
