"""Puts the edits that could not follow moved code between conflict markers, at the code's new place.

git would mark them in the old file, and so bring back the moved code, or the whole deleted file.
"""

from collections.abc import Mapping
from typing import NamedTuple

from codeconvoy.workers.merge.edits.blocks import index_lines
from codeconvoy.workers.merge.lines.kinds import (
    LONG_WORD,
    Lines,
    is_blank,
    is_header,
    split_lines,
    widen_to_definitions,
)
from codeconvoy.workers.merge.lines.line_diff import diff_lines, find_removed
from codeconvoy.workers.merge.lines.markers import draw_conflict, split_outside_conflicts
from codeconvoy.workers.merge.sides import Sides


class StrandedEdit(NamedTuple):
    """An edit of moved code that could not be merged at the code's new place, with its diff for the agent.

    The diff is needed because the edit's original lines are not at that place, so the conflict markers alone
    don't show what the edit changed.
    """

    source: str
    """The file in which the edit was made: by the program if `is_yours`, and otherwise by others."""
    is_yours: bool
    diff: str
    path: str
    line: int
    """The line of `path` at which the markers begin, from 1."""


def strand_edits(
    source: str, original: bytes, sides: Sides, targets: Mapping[str, bytes], *, is_yours: bool
) -> tuple[bytes, dict[str, bytes], list[StrandedEdit]]:
    """Take edits of moved code out of `source`, and insert them as conflicts at the code's new place.

    `sides` has three versions of `source`: the base, the side that moved the code, and the side that edited
    it. They lack the code whose edits could be merged. `original` is the whole base of `source`, and
    `targets` are the merged files that now hold its code.

    Return the edited `source` without those edits, the targets that have got conflict markers, and the edits
    whose diff has to be shown to the agent.
    """
    whole, old, kept, new = (split_lines(text or b"") for text in (original, *sides))
    files = {path: [*split_outside_conflicts(text), b""] for path, text in targets.items()}
    gone = {at for at in find_removed(old, kept) if not is_blank(old, at)}
    places = _find_places(whole, files)
    quotes = []
    marked = set()
    for before, after in reversed(diff_lines(old, new)):
        removed = old[before.start : before.stop]
        added = new[after.start : after.stop]
        near = [at for at in widen_to_definitions(old, before) if at in gone and old[at].strip() in places]
        is_code = any(not is_header(old[at].lstrip()) for at in near)
        touched = before if removed or is_blank(new, after.stop - 1) else [before.start]
        has_moved = sides.ours is None or (is_code and not gone.isdisjoint(touched))
        if not (has_moved and b"".join(removed + added).strip()):
            continue
        new[after.start : after.stop] = removed
        if is_code or not set(near).isdisjoint(before):
            anchor = min(near, key=lambda at: abs(at - before.start))
            path, line = places[old[anchor].strip()]
            line = min(max(line + before.start - anchor, 0), len(files[path]) - 1)
        else:  # the end of the header, in the file that shares the most words with the edit
            words = set(LONG_WORD.findall(b"".join(removed + added)))
            path = max(files, key=lambda name: len(words.intersection(LONG_WORD.findall(targets[name]))))
            line = next(at for at, text in enumerate(files[path]) if not (is_header(text) or text.isspace()))
        if removed and files[path][line : line + len(removed)] == removed:
            files[path][line : line + len(removed)] = [b""] * len(removed)
            conflict = draw_conflict(added, removed, is_yours=is_yours)
        else:
            diff = _format_diff(old, before, added)
            # A deletion has no lines of its own, and two empty sides would count as resolved.
            conflict = draw_conflict(added if b"".join(added).strip() else [diff], [], is_yours=is_yours)
            quotes.append((diff.decode(errors="replace"), path, conflict))
        files[path][line] = conflict + files[path][line]
        marked.add(path)
    texts = {path: b"".join(files[path]) for path in marked}
    stranded = [
        StrandedEdit(source, is_yours, diff, path, texts[path].partition(conflict)[0].count(b"\n") + 1)
        for diff, path, conflict in reversed(quotes)
    ]
    return b"".join(new), texts, stranded


def _find_places(original: Lines, files: Mapping[str, Lines]) -> dict[bytes, tuple[str, int]]:
    """Return the place of each line that occurs once in the original, and once in all the files."""
    places = [(path, at) for path, lines in files.items() for at in range(len(lines))]
    found = index_lines([files[path][at] for path, at in places], range(len(places)))
    return {text: places[found[text]] for text in found.keys() & index_lines(original, range(len(original)))}


def _format_diff(old: Lines, span: range, added: Lines) -> bytes:
    parts = (old[: span.start][-1:], old[span.start : span.stop], added, old[span.stop :][:1])
    return b"".join(
        b"%c%b" % (sign, line) for sign, part in zip(b" -+ ", parts, strict=True) for line in part
    )
