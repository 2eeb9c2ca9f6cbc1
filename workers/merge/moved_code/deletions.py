"""Finds the functions that one side of a merge deletes, and the other moves to another file.

Both sides remove them from the old file, so git sees no conflict. But the mover may need such a function.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from codeconvoy.workers.merge.edits.moves import Files, find_moved_blocks
from codeconvoy.workers.merge.lines.kinds import is_blank
from codeconvoy.workers.merge.lines.line_diff import diff_lines
from codeconvoy.workers.merge.moved_code.following import read_version
from codeconvoy.workers.merge.sides import Sides


def describe_deletions(files: Mapping[str, Sides]) -> dict[str, str]:
    """Return the reason for a conflict in each file to which a deleted function has moved."""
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
    from codeconvoy.workers.merge.languages.functions import list_functions  # needs a parser

    for source, old in base.items():
        new = editor.get(source, old)
        if old in (new, mover.get(source)):
            continue
        # A hunk with new lines may be a rename or a rewrite.
        hunks = (hunk for hunk in diff_lines(old, new) if all(is_blank(new, at) for at in hunk.new))
        deleted = {at for hunk in hunks for at in hunk.old}
        if not deleted:
            continue
        deleted.difference_update(*(block.old for block in find_moved_blocks(base, editor, [source])))
        blocks = [block for block in find_moved_blocks(base, mover, [source]) if block.target != source]
        targets = {at: block.target for block in blocks for at in block.old if at in deleted}
        kept = {function.name for function in list_functions(source, b"".join(new))}
        for function in list_functions(source, b"".join(old)):
            is_deleted = function.name and function.name not in kept and not function.is_nested
            if is_deleted and function.lines.start in targets:
                yield targets[function.lines.start], function.name
