"""Finds the functions that one side of a merge deletes, and the other moves to another file.

Both sides remove them from the old file, so git sees no conflict. But the mover may need such a function.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from codeconvoy.workers.merge.edits.moves import Files, find_moved_blocks
from codeconvoy.workers.merge.lines.kinds import Lines, is_blank
from codeconvoy.workers.merge.lines.line_diff import diff_lines
from codeconvoy.workers.merge.moved_code.following import read_version
from codeconvoy.workers.merge.sides import Sides
lazy from codeconvoy.workers.merge.languages.functions import list_functions


def describe_deletions(files: Mapping[str, Sides]) -> dict[str, str]:
    """Return a conflict's reason for each file to which one side moved a function that the other deleted."""
    base, ours, theirs = (read_version(files, side) for side in range(3))
    names = defaultdict(list)
    for target, name in (*_find_deleted(base, ours, theirs), *_find_deleted(base, theirs, ours)):
        names[target].append(f"`{name}`")
    return {
        target: f"one side moved {', '.join(deleted)} here, which the other deleted. Keep only what is needed"
        for target, deleted in names.items()
    }


def _find_deleted(base: Files, mover: Files, editor: Files) -> Iterator[tuple[str, str]]:
    """Yield the new file and the name of each moved function that the editor has deleted."""
    edited = [path for path, old in base.items() if old not in (editor.get(path, old), mover.get(path))]
    deleted = {path: lines for path in edited if (lines := _find_deleted_lines(base[path], editor[path]))}
    for block in find_moved_blocks(base, editor, deleted):
        deleted[block.source].difference_update(block.old)
    targets = defaultdict[str, dict[int, str]](dict)
    for block in find_moved_blocks(base, mover, deleted):
        if block.target != block.source:
            targets[block.source] |= dict.fromkeys(
                deleted[block.source].intersection(block.old), block.target
            )
    for source, moved in targets.items():
        kept = {function.name for function in list_functions(source, b"".join(editor[source]))}
        for function in list_functions(source, b"".join(base[source])):
            is_deleted = function.name and function.name not in kept and not function.is_nested
            if is_deleted and function.lines.start in moved:
                yield moved[function.lines.start], function.name


def _find_deleted_lines(old: Lines, new: Lines) -> set[int]:
    # A hunk with new lines may be a rename or a rewrite.
    hunks = (hunk for hunk in diff_lines(old, new) if all(is_blank(new, at) for at in hunk.new))
    return {at for hunk in hunks for at in hunk.old}
