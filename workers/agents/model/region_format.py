"""Parses a model's answer to a merge, and fills its conflicting regions.

A region is filled by a block, or called a conflict by a line; each region once, nothing else counts:

    <<<<<<< REGION 1
    the lines that take its place
    >>>>>>> REGION 1
    CONFLICT 2: why its sides can't be reconciled
"""

import codecs
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.workers.agents.contract import Edits, FileEdit
from codeconvoy.workers.agents.model import delimiters
from codeconvoy.workers.agents.model.delimiters import BlockReader, Delimited
from codeconvoy.workers.agents.model.edit_format import (
    MAX_FLAWS,
    MAX_REPLY_CHARS,
    MAX_SUMMARY_CHARS,
    EditFlaw,
    Mismatch,
)
from codeconvoy.workers.agents.model.reply_text import FoundItem, answer_of
from codeconvoy.workers.merge.lines.regions import PartialMerge
from codeconvoy.workers.merge.lines.regions import lines as byte_lines
from codeconvoy.workers.source_code.charset import Charset, Unwritable, charset_of
from codeconvoy.workers.source_code.text import decode

_HOW = """Answer with a block for each region, and nothing else that matters:

<<<<<<< REGION 1
the lines that take the place of region 1
>>>>>>> REGION 1

Rules: each region exactly once. A block holds only the lines of its region, not those before or after
it, with their indentation; it is empty where nothing shall be there. Use no code fences and no line
numbers. Before the first block write one line `SUMMARY: ` with how you reconciled the sides. Where the
sides of a region can't be reconciled, write instead of its block one line `CONFLICT 1: ` with the region's
number and the reason: then none of your answer is taken, and somebody else decides."""

_CONFLICT = re.compile(r"CONFLICT(?: (\d{1,4}))?:\s*(.*)")
_FENCE = "```"


def how(mark: str = "") -> str:
    return delimiters.with_id(_HOW, mark)


@dataclass(frozen=True, slots=True)
class Filling:
    """A model's answer to a merge: for each numbered region, its new lines or why it can't be resolved."""

    lines: Mapping[int, tuple[str, ...]] = field(default_factory=dict)
    conflicts: Mapping[int, str] = field(default_factory=dict)
    """The reason why a region can't be resolved. The key 0 applies to all regions."""
    summary: str = ""
    flaws: tuple[str, ...] = ()


def read_regions(path: str, merge: PartialMerge, reply: str) -> tuple[Edits | None, tuple[Mismatch, ...]]:
    """Return the merged file that results from a reply, or the reply's flaws.

    Raises:
        AgentError: the reply marks a region as a conflict.
    """
    return merged(path, merge, parse(reply))


def merged(path: str, merge: PartialMerge, filling: Filling) -> tuple[Edits | None, tuple[Mismatch, ...]]:
    """Return the merged file that results from resolved regions, or their flaws."""
    numbers = range(1, len(merge.regions) + 1)
    answered = [*filling.lines, *filling.conflicts]
    flaws = [*filling.flaws]
    flaws += [f"There is no region {number}." for number in answered if number not in numbers and number]
    flaws += [
        f"Region {number} is answered twice." for number in filling.lines if number in filling.conflicts
    ]
    if 0 not in filling.conflicts:
        flaws += [f"Region {number} is not answered." for number in numbers if number not in answered]
    flaws += [
        f"Region {number} is put into a code fence, which its sides do not have."
        for number, rows in filling.lines.items()
        if number in numbers and _is_fenced(rows) and not _has_fence(merge, number)
    ]
    if flaws:
        return None, tuple(Mismatch(EditFlaw.MALFORMED, "", flaw) for flaw in flaws[:MAX_FLAWS])
    if filling.conflicts:
        number, reason = next(iter(filling.conflicts.items()))
        where = f"region {number}: " if number else ""
        message = f"the sides can't be reconciled: {where}{reason[:MAX_QUOTE_CHARS]}"
        raise AgentError(message, is_answer=True)
    try:
        content = content_of(merge, filling.lines)
    except Unwritable as error:
        reason = f"{error}, the encoding of {path}. Do without it."
        return None, (Mismatch(EditFlaw.ENCODING, "", reason),)
    return Edits((FileEdit(path, content),), filling.summary[:MAX_SUMMARY_CHARS]), ()


def _is_fenced(rows: Sequence[str]) -> bool:
    return len(rows) > 1 and rows[0].startswith(_FENCE) and rows[-1].strip() == _FENCE


def _has_fence(merge: PartialMerge, number: int) -> bool:
    return any(_FENCE.encode() in side for side in merge.regions[number - 1].sides)


def parse(reply: str) -> Filling:
    if len(reply) > MAX_REPLY_CHARS:
        return Filling(flaws=(f"The reply is over {MAX_REPLY_CHARS} characters long.",))
    answer = answer_of(reply, partial(_item, BlockReader()))
    filled: dict[int, tuple[str, ...]] = {}
    conflicts: dict[int, str] = {}
    flaws = [answer.flaw] if answer.flaw else []
    for item in answer.items:
        if isinstance(item, _Conflict):
            conflicts[item.number] = item.reason
        elif isinstance(item, str):
            flaws.append(f"The line {item!r} closes no block.")
        elif item.closer:
            flaws.append(f"Region {_number(item)} is not closed by {item.closer}.")
        else:
            if _number(item) in filled:
                flaws.append(f"Region {_number(item)} is answered twice.")
            filled[_number(item)] = item.body
    return Filling(filled, conflicts, answer.summary, tuple(flaws))


@dataclass(frozen=True, slots=True)
class _Conflict:
    number: int
    """0: all regions."""
    reason: str


def _item(blocks: BlockReader, lines: Sequence[str], i: int) -> FoundItem[Delimited | _Conflict | str] | None:
    """Return the item that begins on a line: a region's block, a conflict, or a stray closing delimiter."""
    if block := blocks.read(lines, i):
        if not block.kind.startswith("REGION"):
            return None
        return FoundItem(block, 1 if block.closer else len(block.body) + 2)
    if delimiters.closes(lines[i]):
        return FoundItem(lines[i].strip(), 1)
    if conflict := _CONFLICT.match(lines[i]):
        return FoundItem(_Conflict(int(conflict[1] or 0), conflict[2].strip() or "no reason is given"), 1)
    return None


def _number(block: Delimited) -> int:
    return int(block.kind.removeprefix("REGION "))


def content_of(merge: PartialMerge, filled: Mapping[int, Sequence[str]]) -> bytes:
    """Return the merged file, in which each conflicting region is replaced by its lines from `filled`.

    A line that either side has keeps its bytes. A new line gets the file's usual line ending.

    Raises:
        Unwritable: a line holds what the file's encoding can't hold.
    """
    charset = merged_charset(merge)
    usual = decode(merge.sides[0]).usual_end
    replacements: dict[int, bytes] = {}
    for region in merge.regions:
        known = {
            shown(charset, line).removesuffix("\n"): line
            for side in region.sides
            for line in byte_lines(side)
            if line.endswith(b"\n")
        }
        text = b"".join(known.get(row) or charset.encode(row + usual) for row in filled[region.number])
        starts_file = region.number == 1 and not merge.texts[0]
        if starts_file and charset.bom and not text.startswith(charset.bom):
            text = charset.bom + text
        replacements[region.number] = text
    content = merge.assembled(replacements)
    if not merge.texts[-1] and not any(side.endswith(b"\n") for side in merge.sides):
        content = content.removesuffix(b"\n").removesuffix(b"\r")
    return content


def merged_charset(merge: PartialMerge) -> Charset:
    """Return an encoding that fits both sides, with a byte order mark if either has one."""
    sides = sorted(merge.sides, key=lambda side: not side.startswith(codecs.BOM_UTF8))
    return charset_of(b"".join(sides))


def shown(charset: Charset, part: bytes) -> str:
    text = charset.decode(part).replace("\r\n", "\n")
    if not text or text.endswith("\n"):
        return text
    return text + "\n"
