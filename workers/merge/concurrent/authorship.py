"""Rewrites the history of moved code, so that each line is credited to its author and not to the mover.

Suppose that change 1 edits a class in shop.py, and change 2 moves the class to cart.py. Blame would credit
all of cart.py to change 2. So the history of cart.py is rewritten in the other order: change 2 adds the class
as it was before change 1, and change 1 then edits the class there.
"""

from collections.abc import Mapping
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork
from codeconvoy.workers.merge.history.file_history import FileVersion, History
from codeconvoy.workers.merge.lines.kinds import find_distinctive_lines
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.moved_code.following import rewrite_sides
from codeconvoy.workers.merge.sides import Sides

MAX_CHANGES = 20
"""The most changes before a move that follow it. The lines of earlier ones count as the mover's."""


class _ChangedLines(NamedTuple):
    history: History
    """The file's versions up to this change."""
    removed: set[bytes]
    added: set[bytes]


def follow_authors(work: ConcurrentWork) -> ConcurrentWork:
    """Return `work` with file histories in which moved lines are credited to the changes that wrote them.

    Only the histories of the files that the agent has edited are rewritten.
    """
    histories = dict(work.histories)
    contents = dict(work.contents)
    edited = {work.histories[path] for path in work.edits.keys() & work.histories.keys()}
    changed = {history: _list_changed_lines(work, history) for history in work.list_histories() if edited}
    for history in edited:
        retold = [history[0]]
        for before, move in pairwise(history):
            retold += _split_move(work, _find_source(changed, history, move), before, move, contents)
        histories |= {
            version.path: tuple(retold) for version in history if histories[version.path] == history
        }
    return replace(work, histories=histories, contents=contents)


def _split_move(
    work: ConcurrentWork,
    source: History,
    previous: FileVersion,
    move: FileVersion,
    contents: dict[str, bytes],
) -> History:
    """Return the versions that replace that of a move, and add their texts to `contents`."""
    if not source or move.entry is None:
        return (move,)
    before, after = (work.read(one.entry) if one.entry else None for one in (previous, move))
    *earlier, last, left = (work.read(version.entry) for version in source)
    edits: list[FileVersion] = []
    entry = move.entry
    for older, author in list(zip(earlier, source[1:], strict=False))[::-1][:MAX_CHANGES]:
        files = {source[-2].path: Sides(last, left, older), move.path: Sides(before, after, before)}
        try:
            sides = rewrite_sides(files)[0].get(move.path)
        except TimeoutError:  # the remaining lines count as the mover's
            break
        content = merge_text(sides, "theirs") if sides else after
        if content is not None and blob_id(content) != entry.blob:
            edits.insert(0, FileVersion(move.path, entry, author.change, moved_from=author.path))
            entry = Entry(blob=blob_id(content), mode=entry.mode)
            contents[entry.blob] = content
    return (move._replace(entry=entry), *edits)


def _list_changed_lines(work: ConcurrentWork, history: History) -> Mapping[int, _ChangedLines]:
    """Return what each change has done to a file, by the change's number."""
    lines = (find_distinctive_lines(work.read(version.entry)) for version in history)
    return {
        history[index].change: _ChangedLines(history[: index + 1], old - new, new - old)
        for index, (old, new) in enumerate(pairwise(lines), 1)
    }


def _find_source(
    changed: Mapping[History, Mapping[int, _ChangedLines]], target: History, move: FileVersion
) -> History:
    """Return the history of the file from which a version has got most lines; empty if there is none."""
    added = changed[target][move.change].added
    files = (changes[move.change] for changes in changed.values() if move.change in changes)
    source = max(files, key=lambda file: len(file.removed & added))
    return source.history if source.removed & added else ()
