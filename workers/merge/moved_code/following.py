"""Repeats one side's moves of code in the base and in the other side, so that git can merge edits of it."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby, takewhile
from typing import NamedTuple

from codeconvoy.workers.merge.edits.moves import Files, MovedBlock, find_moved_blocks
from codeconvoy.workers.merge.lines.kinds import (
    Lines,
    indentation,
    is_blank,
    split_lines,
    widen_to_definitions,
)
from codeconvoy.workers.merge.lines.line_diff import diff_lines
from codeconvoy.workers.merge.lines.markers import has_conflict
from codeconvoy.workers.merge.moved_code.cuts import Alignment, find_cuts, find_new_definitions
from codeconvoy.workers.merge.moved_code.restyling import line_ending, restyle
from codeconvoy.workers.merge.sides import Sides
lazy from codeconvoy.workers.merge.moved_code.imports import follow_imports, follow_renames

MAX_FILE_BYTES = 1024 * 1024
"""Code is followed neither out of a larger file nor into one."""
_NEARBY = 3
"""An edit this many lines from a block may conflict with its removal."""
type _Version = dict[str, Lines]


class _Transfer(NamedTuple):
    """A block to cut and paste."""

    block: MovedBlock
    cut: range
    """The block's lines in the editor's file."""
    base: Lines
    """The lines to paste into the base."""
    edited: Lines
    """The lines to paste into the editor's side."""
    definitions: Sequence[range] = ()
    """The editor's new definitions that go with the block."""


def rewrite_sides(files: Mapping[str, Sides]) -> tuple[dict[str, Sides], dict[str, str]]:
    """Repeat each side's moves of code in the base and in the other side, so that git can merge the files.

    Return the new three versions of each affected file, and by path the problems that remain, such as a
    missing import.
    """
    base, ours, theirs = (read_version(files, side) for side in range(3))
    flaws: dict[str, str] = {}
    blocks = [*_repeat_moves(base, ours, theirs, flaws), *_repeat_moves(base, theirs, ours, flaws)]
    paths = sorted({path for block in blocks for path in (block.source, block.target)} | flaws.keys())
    rewritten = {
        path: _join_lines(files[path], [side.get(path) for side in (base, ours, theirs)]) for path in paths
    }
    return rewritten, flaws


def is_plain_text(sides: Sides) -> bool:
    texts = filter(None, sides)
    return not any(len(text) > MAX_FILE_BYTES or b"\0" in text or has_conflict(text) for text in texts)


def read_version(files: Mapping[str, Sides], side: int) -> _Version:
    texts = {path: sides[side] for path, sides in files.items() if is_plain_text(sides)}
    return {path: split_lines(text) for path, text in texts.items() if text is not None}


def _join_lines(given: Sides, versions: Iterable[Lines | None]) -> Sides:
    """Join the lines of each version. If the merged file is to lack its last newline, all of them lack it."""
    base, ours, theirs = (bool(text and not text.endswith(b"\n")) for text in given)
    is_unended = theirs if ours == base else ours
    texts = [None if lines is None else b"".join(lines) for lines in versions]
    if is_unended:
        texts = [text and text.removesuffix(b"\n").removesuffix(b"\r") for text in texts]
    return Sides(*texts)


def _repeat_moves(
    base: _Version, mover: _Version, editor: _Version, flaws: dict[str, str]
) -> list[MovedBlock]:
    """Make the mover's moves out of edited files in `base` and `editor`, and return them. Add to `flaws`."""
    transfers = list(_plan_transfers(base, mover, editor, flaws))
    blocks = [transfer.block for transfer in transfers]
    uncut = {block.source: (base[block.source], editor[block.source]) for block in blocks}
    for source in uncut:
        leaving = [transfer for transfer in transfers if transfer.block.source == source]
        base[source] = _cut(base[source], [transfer.block.old for transfer in leaving])
        cuts = [cut for transfer in leaving for cut in (transfer.cut, *transfer.definitions)]
        editor[source] = _cut(editor[source], sorted(cuts, key=lambda cut: cut.start))
    transfers.sort(key=lambda transfer: (transfer.block.target, transfer.block.new.start))
    for target, group in groupby(transfers, key=lambda transfer: transfer.block.target):
        arriving = list(group)
        if target in base:
            base[target], editor[target] = _paste(base[target], mover[target], editor[target], arriving)
        else:
            base[target] = _splice(mover[target], [(each.block.new, each.base) for each in arriving])
            deleted = _with_margins(mover[target], [each.block.new for each in arriving if not each.edited])
            edits = [(each.block.new if each.edited else next(deleted), each.edited) for each in arriving]
            editor[target] = _splice(mover[target], edits)
    for source, versions in uncut.items():
        targets = {block.target for block in blocks if block.source == source} - {source}
        follow_renames(source, {source, *targets}, (base, mover, editor), versions)
        flaws |= follow_imports(source, targets, base, mover, editor, versions)
    return blocks


def _plan_transfers(base: Files, mover: Files, editor: Files, flaws: dict[str, str]) -> Iterator[_Transfer]:
    sources = [path for path, old in base.items() if old not in (mover.get(path), editor.get(path, old))]
    if not (moved := find_moved_blocks(base, mover, sources)):
        return
    rivals = find_moved_blocks(base, editor, {block.source for block in moved})
    for source, group in groupby(moved, key=lambda block: block.source):
        old = base[source]
        new = editor[source]
        own_rivals = [rival for rival in rivals if rival.source == source]
        # If both sides have moved a block to other files, neither place is the right one.
        taken = {at for rival in own_rivals if rival.target != source for at in rival.old}
        # If both have put a block into a `try`, it must not be indented twice.
        wrapped = {at for rival in own_rivals if _is_wrapped(rival, old, new) for at in rival.old}
        blocks = {
            block.old: block
            for block in group
            if (block.target in base) == (block.target in editor)
            and not all(at in taken or is_blank(old, at) for at in block.old)
            and (block.target != source or wrapped.isdisjoint(block.old))
        }
        hunks = diff_lines(old, new)
        near = {at for hunk in hunks for at in range(hunk.old.start - _NEARBY, hunk.old.stop + _NEARBY)}
        is_reordered = any(block.target == source for block in blocks.values())
        if source in mover and not is_reordered and all(map(near.isdisjoint, blocks)):
            continue
        edit = Alignment(old, new)
        cuts = list(find_cuts(edit, list(blocks), is_deleted=source not in mover))
        spans = {cut.new: mover[blocks[cut.old].target] for cut in cuts}
        transfers = []
        for lines, cut in cuts:
            block = blocks[lines]
            if texts := restyle(_take(old, lines), _take(new, cut), _take(mover[block.target], block.new)):
                transfers.append(_Transfer(blocks.pop(lines), cut, *texts))
        definitions = find_new_definitions(source, edit, spans, is_deleted=source not in mover)
        yield from _add_definitions(transfers, definitions, new, mover)
        removed = {at for hunk in hunks for at in hunk.old if not is_blank(old, at)}
        if missed := {block.target for block in blocks.values() if not removed.isdisjoint(block.old)} - {
            source
        }:
            flaws[source] = (
                f"edited code has moved to {', '.join(sorted(missed))}, and not all edits could follow"
            )


def _is_wrapped(block: MovedBlock, old: Lines, new: Lines) -> bool:
    """Return whether a block has stayed in its file, with another indentation."""
    if block.target != block.source:
        return False
    return indentation(old[block.old.start]) != indentation(new[block.new.start])


def _take(lines: Lines, span: range) -> Lines:
    return lines[span.start : span.stop]


def _add_definitions(
    transfers: Sequence[_Transfer], definitions: Iterable[tuple[range, list[range]]], new: Lines, mover: Files
) -> Iterator[_Transfer]:
    """Give each new definition to the first of its cuts whose block shares no definition with another."""
    wide = {each.cut: widen_to_definitions(mover[each.block.target], each.block.new) for each in transfers}
    owners = Counter((each.block.target, at) for each in transfers for at in wide[each.cut])
    alone = {
        cut
        for block, cut, *_ in transfers
        if cut and all(owners[block.target, at] == 1 for at in wide[cut])
        # Otherwise the rest of the definition is still in the file, and would be pasted a second time.
        if block.target != block.source or block.new == wide[cut]
    }
    hosts = {span: next(filter(alone.__contains__, cuts), None) for span, cuts in definitions}
    for transfer in transfers:
        block, cut, base, edited, _ = transfer
        if not (spans := [span for span, host in hosts.items() if host == cut]):
            yield transfer
            continue
        # The mover may have added lines to the definition, such as a decorator. Nothing must get in between.
        moved = mover[block.target]
        head = moved[wide[cut].start : block.new.start]
        tail = moved[block.new.stop : wide[cut].stop]
        lines: list[bytes] = []
        for span in sorted([cut, *spans], key=lambda span: span.start):
            margin = takewhile(bytes.isspace, reversed(new[: span.start])) if lines else ()
            lines += [*margin, *([*head, *edited, *tail] if span == cut else _take(new, span))]
        ended = [line.removesuffix(line_ending(line)) + line_ending(moved[0]) for line in lines]
        yield _Transfer(block._replace(new=wide[cut]), cut, [*head, *base, *tail], ended, spans)


def _with_margins(lines: Lines, spans: Iterable[range]) -> Iterator[range]:
    """Add to each span the blank lines above it, or those below if only spans are above."""
    reached = 0
    is_at_top = True
    for span in spans:
        start = max(span.start, reached)
        stop = max(span.stop, reached)
        while span and start > reached and lines[start - 1].isspace():
            start -= 1
        is_at_top = is_at_top and start == reached
        while is_at_top and stop < len(lines) and lines[stop].isspace():
            stop += 1
        reached = stop
        yield range(start, stop)


def _cut(lines: Lines, spans: Iterable[range]) -> Lines:
    return _splice(lines, [(span, ()) for span in _with_margins(lines, spans)])


def _splice(lines: Lines, replacements: Iterable[tuple[range, Lines]]) -> Lines:
    result: list[bytes] = []
    reached = 0
    for span, replacement in replacements:
        result += [*lines[reached : span.start], *replacement]
        reached = max(reached, span.stop)
    return [*result, *lines[reached:]]


def _paste(base: Lines, moved: Lines, edited: Lines, transfers: Sequence[_Transfer]) -> tuple[Lines, Lines]:
    """Insert blocks into the base's and the editor's version of a file, where the mover has them."""
    spans = [transfer.block.new for transfer in transfers]
    to_base = Alignment(_cut(moved, spans), base)
    to_editor = Alignment(base, edited)
    into_base = []
    into_editor = []
    cut_lines = 0
    for transfer, span in zip(transfers, _with_margins(moved, spans), strict=True):
        above = moved[span.start : transfer.block.new.start]
        below = moved[transfer.block.new.stop : span.stop]
        position = to_base.locate(span.start - cut_lines).stop
        into_base.append((range(position, position), [*above, *transfer.base, *below]))
        position = to_editor.locate_gap(position)
        if transfer.edited:
            into_editor.append((range(position, position), [*above, *transfer.edited, *below]))
        cut_lines += len(span)
    return _splice(base, into_base), _splice(edited, into_editor)
