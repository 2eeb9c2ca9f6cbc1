"""Parses the edit blocks of a model's answer, and applies them to the files.

Text blocks and not JSON, since code inside JSON strings lowers its quality (aider's published
runs). The line before a block is the file's path; a block is one of

    <<<<<<< SEARCH        <<<<<<< WHOLE         <<<<<<< DELETE
    lines of the base     the new content       >>>>>>> DELETE
    =======               >>>>>>> WHOLE
    their replacement
    >>>>>>> REPLACE

or the whole reply is the line `NO CHANGES`. See `delimiters` for blocks that contain such lines, and
`reply_text` for the parts of a reply that count. Each search must match whole lines of the base exactly once:
fuzzy matching hardly ever helped in those runs. A reply is atomic: if it has a flaw, none of its blocks is
applied.
"""

import re
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace
from difflib import SequenceMatcher, get_close_matches
from enum import StrEnum
from functools import partial
from itertools import pairwise

from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.workers.agents.contract import FileEdit
from codeconvoy.workers.agents.model import delimiters
from codeconvoy.workers.agents.model.delimiters import BlockReader, Delimited, keeps_conflicts_whole, new_id
from codeconvoy.workers.agents.model.reply_text import FoundItem, ReplyAnswer, answer_of
from codeconvoy.workers.source_code.charset import Unwritable
from codeconvoy.workers.source_code.text import EMPTY, UNENDED, Replacement, Text, decode, encode, trimmed

MAX_REPLY_CHARS = 2 * 1024 * 1024
MAX_NEAREST_LINES = 40
MAX_NEAREST_CHARS = 300
"""The length at which a line is cut, both to compare it and to show it."""
MAX_FLAWS = 8
"""The most flaws that are reported to the model at once."""
MAX_SUMMARY_CHARS = 600

_NO_CHANGES = re.compile(r"[*`]*NO CHANGES[.*`]*\s*\Z")
_BEFORE_PATH = re.compile(r"[\s#>*`\"'/+-]*+(?:\d++[.)]\s*+)?+(?:\w++:)?+[\s*`\"'/]*+")
"""Matches the markup, number and word before a path, as in `### 1. File: "src/a.py"`."""
_FENCE = re.compile(r"(`{3,}|~{3,})\s*([\w+.#-]*)\s*\Z")
_MARKDOWN = (".md", ".markdown", ".mdx", ".qmd", ".rmd")
_TEXT = (".txt", ".text", ".adoc")
_PLACEHOLDER = re.compile(r"(?:.*/)?path/to/.*|<[\w ./-]+>|\{[\w ./-]+\}|\.\.\.|…")
"""Matches a placeholder for a path, such as `path/to/file`."""


class EditFlaw(StrEnum):
    """Kinds of flaws of a model's answer, as they are counted."""

    MALFORMED = "malformed"
    OUTSIDE_TASK = "outside_task"
    NO_MATCH = "no_match"
    SEVERAL_MATCHES = "several_matches"
    OVERLAP = "overlap"
    ENCODING = "encoding"
    TRUNCATED = "truncated"
    EMPTY = "empty"
    REFUSED = "refused"
    EMPTIED = "emptied"
    SYNTAX = "syntax"
    DROPPED = "dropped"
    """The answer drops definitions that the task does not mention."""
    INVALID = "invalid"
    """Another validator objected."""
    REPEATED = "repeated"
    """The same wrong answer once more."""


@dataclass(frozen=True, slots=True)
class Mismatch:
    """One flaw of an answer, as it is explained to the model."""

    problem: EditFlaw
    block: str
    """Names the block; empty where the flaw is the whole reply's."""
    reason: str
    nearest: str = ""
    """The lines of the base that come nearest to what was searched for, with their numbers."""

    @property
    def text(self) -> str:
        head = f"{self.block}: {self.reason}" if self.block else self.reason
        if self.nearest:
            return f"{head}\nThe nearest lines of the file are:\n{self.nearest}"
        return head


@dataclass(frozen=True, slots=True)
class Proposal:
    """The result of applying a model's edit blocks: the changed files, or the flaws that prevent that."""

    files: tuple[FileEdit, ...] = ()
    summary: str = ""
    flaws: tuple[Mismatch, ...] = ()


@dataclass(frozen=True, slots=True)
class EditBlock:
    number: int
    path: str
    content: Delimited

    @property
    def kind(self) -> str:
        """The kind of this edit block: SEARCH, WHOLE or DELETE."""
        return self.content.kind

    @property
    def name(self) -> str:
        return f"Block {self.number} ({self.path[:200]!r})"


@dataclass(frozen=True, slots=True)
class _NoChanges:
    """Stands for the line `NO CHANGES`, with which a model answers that no file needs an edit."""


@dataclass(frozen=True, slots=True)
class _Stray:
    """A line such as `>>>>>>> REPLACE` in a model's reply, for which no block was opened."""

    line: str


type _Item = Delimited | _NoChanges | _Stray


class _Flawed(ConvoyError):
    """Carries one flaw from where it was found to `propose`, within this module only."""

    def __init__(self, problem: EditFlaw, block: str, reason: str, nearest: str = "") -> None:
        super().__init__(reason)
        self.flaw = Mismatch(problem, block, reason, nearest)


def propose(reply: str, base: Mapping[str, bytes | None]) -> Proposal:
    """Apply a model's reply to `base`: the files that the task may write, as the model was shown them.

    None stands for an absent file. Any other path in the reply is a flaw.
    """
    try:
        answer = _read(reply)
        blocks = _edit_blocks(answer, base)
        for block in blocks:
            _check(block, base)
    except _Flawed as flawed:
        return Proposal(flaws=(flawed.flaw,))
    files: list[FileEdit] = []
    flaws: list[Mismatch] = []
    for path in dict.fromkeys(block.path for block in blocks):
        try:
            edit = _edited(path, [block for block in blocks if block.path == path], base)
        except _Flawed as flawed:
            flaws.append(flawed.flaw)
        else:
            files += [] if edit.content == base[path] else [edit]
    if flaws:
        return Proposal(flaws=tuple(flaws[:MAX_FLAWS]))
    return Proposal(tuple(files), answer.summary[:MAX_SUMMARY_CHARS])


def blocks_of(reply: str) -> tuple[EditBlock, ...]:
    """Return the blocks of a reply; none where it can't be read."""
    try:
        return _blocks(_read(reply), ())
    except _Flawed:
        return ()


def _read(reply: str) -> ReplyAnswer[_Item]:
    """Return the part of a reply that counts as its answer."""
    if len(reply) > MAX_REPLY_CHARS:
        raise _Flawed(EditFlaw.MALFORMED, "", f"The reply is over {MAX_REPLY_CHARS} characters long.")
    answer = answer_of(reply, partial(_item, BlockReader()))
    if answer.flaw:
        raise _Flawed(EditFlaw.MALFORMED, "", answer.flaw)
    return answer


def _item(blocks: BlockReader, lines: Sequence[str], i: int) -> FoundItem[_Item] | None:
    line = lines[i]
    if (block := blocks.read(lines, i)) and not block.kind.startswith("REGION"):
        return FoundItem(block, 1 if block.closer else len(block.body) + 2)
    if delimiters.closes(line):
        return FoundItem(_Stray(line.strip()), 1)
    if _NO_CHANGES.match(line):
        return FoundItem(_NoChanges(), 1)
    return None


def _blocks(answer: ReplyAnswer[_Item], known: Container[str]) -> tuple[EditBlock, ...]:
    """Return the blocks of an answer. One without a path is for the file of the block before it."""
    blocks: list[EditBlock] = []
    for part in answer.parts:
        if isinstance(part.item, Delimited):
            path = _path(part.line, known) or (blocks[-1].path if blocks else "")
            blocks.append(EditBlock(len(blocks) + 1, path, part.item))
    return tuple(blocks)


def _edit_blocks(answer: ReplyAnswer[_Item], base: Mapping[str, bytes | None]) -> tuple[EditBlock, ...]:
    """Return the blocks of an answer that are edits; none if it contains `NO CHANGES`."""
    for item in answer.items:
        if isinstance(item, _Stray):
            reason = f"The line {item.line!r} closes no block.{_delimiter_advice(answer)}"
            raise _Flawed(EditFlaw.MALFORMED, "", reason)
    blocks = _blocks(answer, base)
    real = tuple(block for block in blocks if block.path in base or not _PLACEHOLDER.fullmatch(block.path))
    blocks = real or blocks
    paths = {block.path for block in blocks}
    for part in answer.quoted:
        if (
            isinstance(part.item, Delimited)
            and (path := _path(part.line, base)) in base
            and path not in paths
        ):
            reason = f"The block for {path!r} is in a code fence, and others are not. Use no code fences."
            raise _Flawed(EditFlaw.MALFORMED, "", reason)
    unchanged = [part for part in answer.parts if part.item == _NoChanges()]
    if not blocks and not unchanged:
        raise _Flawed(EditFlaw.MALFORMED, "", "The reply has neither a block nor the line NO CHANGES.")
    # NO CHANGES is allowed for a file that has no block.
    if blocks and any(_path(part.line, base) not in base.keys() - paths for part in unchanged):
        raise _Flawed(EditFlaw.MALFORMED, "", "The reply says NO CHANGES, and has blocks: give one of them.")
    return blocks


def _path(label: str, known: Container[str]) -> str:
    """Return the path on the line before a block, without the markup that models put around it.

    More markup is removed if that results in a known path.
    """
    path = label.strip().strip("`*").removesuffix(":").strip("`*").removeprefix("./").strip()
    bare = _BEFORE_PATH.sub("", label, count=1).rstrip(" \t*`\"':,").removeprefix("./")
    if path not in known and bare in known:
        return bare
    return path


def _check(block: EditBlock, base: Mapping[str, bytes | None]) -> None:
    """Refuse a block that can't be read, or may have swallowed another one."""
    content = block.content
    if content.closer:
        reason = f"it is not closed by {content.closer}.{_delimiter_advice(content)}"
        raise _Flawed(EditFlaw.MALFORMED, block.name, reason)
    if not block.path:
        raise _Flawed(EditFlaw.MALFORMED, block.name, "the line before it does not say the file's path.")
    if block.kind == "SEARCH" and not any(True for _ in content.divisions()):
        raise _Flawed(EditFlaw.MALFORMED, block.name, f"it has no ======= line.{_delimiter_advice(content)}")
    if not content.id and any(
        delimiters.opens(line) and _path(before, base) in base for before, line in pairwise(content.body)
    ):
        reason = f"another block for a file of this task begins inside of it.{_delimiter_advice(content)}"
        raise _Flawed(EditFlaw.MALFORMED, block.name, reason)


def _delimiter_advice(content: object) -> str:
    mark = new_id(repr(content))
    return (
        f" Where the content itself holds such lines, put the id {mark} behind each of the block's own: "
        f"<<<<<<< SEARCH {mark}, ======= {mark}, >>>>>>> REPLACE {mark} (WHOLE likewise)."
    )


def _edited(path: str, blocks: Sequence[EditBlock], base: Mapping[str, bytes | None]) -> FileEdit:
    first = blocks[0]
    if path not in base:
        files = ", ".join(sorted(base)[:20])
        raise _Flawed(EditFlaw.OUTSIDE_TASK, first.name, f"this task may write only: {files}. Nothing else.")
    content = base[path]
    if (first.kind != "SEARCH" and len(blocks) > 1) or any(b.kind != "SEARCH" for b in blocks[1:]):
        raise _Flawed(EditFlaw.MALFORMED, first.name, "a WHOLE or DELETE block must be the file's only one.")
    if first.kind == "DELETE":
        if content is None:
            raise _Flawed(EditFlaw.NO_MATCH, first.name, "there is no such file to delete.")
        return FileEdit(path, None)
    text = _new_file(base) if content is None else decode(content)
    closed = None
    if first.kind == "WHOLE":
        lines = _bare(first, first.content.body, text)
        if _is_unended(first, lines, text):
            lines = lines[:-1]
            closed = False
        regions = [trimmed(text, Replacement(0, len(text.lines), lines))]
    else:
        regions, closed = _regions(text, blocks)
    try:
        return FileEdit(path, encode(text, regions, closed=closed))
    except Unwritable as error:
        reason = f"{error}, the encoding of {path}. Do without it."
        raise _Flawed(EditFlaw.ENCODING, first.name, reason) from error


def _new_file(base: Mapping[str, bytes | None]) -> Text:
    """Return an empty text with the line end that all other files of the task have."""
    ends = {decode(content).usual_end for content in base.values() if content and b"\n" in content}
    if len(ends) == 1:
        return replace(EMPTY, new_end=ends.pop())
    return EMPTY


def _bare(block: EditBlock, lines: Sequence[str], text: Text) -> tuple[str, ...]:
    """Return the lines without a code fence around them, if the model added it."""
    first = _FENCE.match(lines[0]) if len(lines) > 1 else None
    path = block.path.lower()
    if first is None or lines[-1].strip() != first[1] or block.content.id or path.endswith(_TEXT):
        return tuple(lines)
    if path.endswith(_MARKDOWN):
        is_model_s = first[2].lower() in ("markdown", "md") and lines[0] not in text.lines
    else:
        is_model_s = not any(_FENCE.match(line) for line in text.lines)
    if is_model_s:
        return tuple(lines[1:-1])
    return tuple(lines)


def _regions(text: Text, blocks: Sequence[EditBlock]) -> tuple[list[Replacement], bool | None]:
    """Return the disjoint regions that the blocks replace, and whether the last line gets a newline."""
    read = [(*_region(text, block), block) for block in blocks]
    ordered = sorted(read, key=lambda replacement: (replacement[0].start, replacement[0].stop))
    for (previous, *_), (other, _, block) in pairwise(ordered):
        if other.start < previous.stop:
            raise _Flawed(EditFlaw.OVERLAP, block.name, "it changes lines that another block changes too.")
    return [region for region, *_ in ordered], next((end for _, end, _ in ordered if end is not None), None)


def _region(text: Text, block: EditBlock) -> tuple[Replacement, bool | None]:
    """Return the region of the only reading of a block whose search matches exactly once."""
    readings = [
        (_bare(block, search, text), _bare(block, replacement, text))
        for search, replacement in block.content.divisions()
    ]
    # A conflict in the content is not torn apart where it can be read as a whole.
    whole = [
        reading
        for reading in readings
        if keeps_conflicts_whole(reading[0]) and keeps_conflicts_whole(reading[1])
    ]
    readings = whole or readings
    placed = [
        (place, *reading)
        for reading in readings
        if (place := _only_place(block, text, reading[0])) is not None
    ]
    if len(placed) == 1 and not _is_cut_short(text, *placed[0][:2], [search for search, _ in readings]):
        start, search, replacement = placed[0]
        had, has = (_is_unended(block, lines, text) for lines in (search, replacement))
        search = search[: len(search) - had]
        replacement = replacement[: len(replacement) - has]
        region = trimmed(text, Replacement(start, start + len(search), replacement))
        return region, (not has if had or has else None)
    raise _unreadable(text, block, readings[0][0], is_found=bool(placed))


def _is_cut_short(text: Text, start: int, search: Sequence[str], searches: Sequence[Sequence[str]]) -> bool:
    """Return whether the search may have been cut off at a `=======` line that belongs to the file."""
    end = start + len(search)
    rests = [longer[len(search) :] for longer in searches if len(longer) > len(search)]
    if not rests:
        return False
    headings = {line for line in text.lines if line.rstrip() == "======="}
    if headings.intersection(text.lines[end : end + 1]):
        return True
    others = {line for line in text.lines if line.strip()} - headings
    return bool(headings) and any(others.intersection(rest) for rest in rests)


def _unreadable(text: Text, block: EditBlock, search: Sequence[str], *, is_found: bool) -> _Flawed:
    if is_found:
        advice = _delimiter_advice(block.content)
        reason = f"it can be read in more than one way, for it holds ======= lines.{advice}"
        return _Flawed(EditFlaw.SEVERAL_MATCHES, block.name, reason)
    if places := _places(text.lines, search):
        at = ", ".join(str(place + 1) for place in places[:10])
        reason = f"its search is found {len(places)} times (lines {at}): add lines around it."
        return _Flawed(EditFlaw.SEVERAL_MATCHES, block.name, reason)
    if not search:
        return _Flawed(EditFlaw.NO_MATCH, block.name, "its search is empty, which is for new files only.")
    reason = "its search is not in the file. It must be whole lines, exactly as they are."
    return _Flawed(EditFlaw.NO_MATCH, block.name, reason, nearest_lines(text.lines, search))


def _only_place(block: EditBlock, text: Text, search: Sequence[str]) -> int | None:
    """Return the position of the search, if it matches exactly once."""
    if _is_unended(block, search, text):  # at the end only
        start = len(text.lines) - len(search) + 1
        if not text.closed and start >= 0 and text.lines[start:] == tuple(search[:-1]):
            return start
        return None
    places = _places(text.lines, search)
    if len(places) == 1:
        return places[0]
    return None


def _is_unended(block: EditBlock, lines: Sequence[str], text: Text) -> bool:
    """Return whether the last line is a diff's note that the line before it has no newline."""
    is_diff = block.path.endswith((".diff", ".patch")) or UNENDED in text.lines or block.content.id
    return lines[-1:] == (UNENDED,) and not is_diff


def _places(lines: Sequence[str], search: Sequence[str]) -> list[int]:
    """Return the positions at which the search matches. An empty search matches only an empty file."""
    if not search:
        if lines:
            return []
        return [0]
    size = len(search)
    wanted = tuple(search)
    starts = (i for i in range(len(lines) - size + 1) if lines[i] == wanted[0])
    return [i for i in starts if tuple(lines[i : i + size]) == wanted]


def nearest_lines(lines: Sequence[str], search: Sequence[str]) -> str:
    """Return the numbered lines of a file that most resemble a SEARCH text which did not match.

    The result is empty if no line resembles it.
    """
    lines = [line[:MAX_NEAREST_CHARS] for line in lines]
    search = [line[:MAX_NEAREST_CHARS] for line in search[:MAX_NEAREST_LINES]]
    matcher = SequenceMatcher(None, lines, search, autojunk=False)
    match = matcher.find_longest_match()
    if match.size and any(line.strip() for line in lines[match.a : match.a + match.size]):
        start = match.a - match.b
    else:
        wanted = max(search, key=len)
        like = get_close_matches(wanted, lines, n=1)
        if not like:
            return ""
        start = lines.index(like[0]) - search.index(wanted)
    start = max(0, start - 2)
    stop = min(len(lines), start + min(len(search) + 4, MAX_NEAREST_LINES))
    return "\n".join(f"{i + 1:5} | {lines[i]}" for i in range(start, stop))
