"""Merges three git trees so that one side's edits follow the code that the other side has moved.

This is the merge rule `moves`.
"""

import logging
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace

from codeconvoy.schemas.events import Entry, Strategy
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.merge.edits.blocks import MIN_LINES
from codeconvoy.workers.merge.edits.moves import find_moved_blocks
from codeconvoy.workers.merge.history.folder_renames import SideChanges
from codeconvoy.workers.merge.lines.kinds import has_long_word, split_lines
from codeconvoy.workers.merge.lines.line_diff import find_removed
from codeconvoy.workers.merge.moved_code.deletions import describe_deletions
from codeconvoy.workers.merge.moved_code.following import read_version, rewrite_sides
from codeconvoy.workers.merge.object_store import Tree
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import (
    TEXT_MODES,
    MergedFile,
    MergedTree,
    merge_trees,
    needed_contents,
)
from codeconvoy.workers.merge.validation.duplicate_names import doubled_names

MAX_FILES = 1_000
"""No move is followed if the two sides together have changed more files."""

type Trees = tuple[Tree, Tree, Tree]
"""The base, ours and theirs."""
type Read = Callable[[str], bytes]
"""Returns the content of a blob."""

logger = logging.getLogger(__name__)


def may_follow_moves(terms: Terms) -> bool:
    return terms.is_gated and Strategy.STRUCTURAL in terms.strategies


def may_miss_moves(tree: MergedTree) -> bool:
    """Return whether an ordinary merge may have overlooked moved code, so `merge_moved_code` is worth a try.

    The signs are a conflict, lines that both sides remove (one side may only have moved them), or removed
    lines in a merge that has used the rule `insertions`.
    """
    if MergeRule.INSERTIONS in tree.rules and any(map(_removes_lines, tree.shared)):
        return True
    is_reformatted = MergeRule.LAYOUT in tree.rules
    shared = (*tree.shared, *tree.alike)
    return bool(tree.clashes) or (not is_reformatted and any(map(_both_remove_lines, shared)))


def _removes_lines(sides: Sides) -> bool:
    base, ours, theirs = (split_lines(text or b"") for text in sides)
    return bool(find_removed(base, ours) or find_removed(base, theirs))


def _both_remove_lines(sides: Sides) -> bool:
    base, ours, theirs = (split_lines(text or b"") for text in sides)
    removed = find_removed(base, ours) & find_removed(base, theirs)
    return sum(1 for at in removed if has_long_word(base[at])) >= MIN_LINES


def merge_moved_code(trees: Trees, read: Read, *, follows_deletions: bool = False) -> MergedTree | None:
    """Return git's merge, with the edits of moved code at its new place; None if there are no such edits.

    If one side deletes a function that the other moves, that is reported in the result's `flaws`. With
    `follows_deletions`, the function is deleted at its new place instead.
    """
    paths = {path for tree in trees for path in tree if len({side.get(path) for side in trees}) > 1}
    if len(paths) > MAX_FILES:
        return None
    given = read_texts(trees, paths, read)
    try:
        rewritten, flaws = rewrite_sides(given)
        if not rewritten:
            return None
        if not follows_deletions:
            flaws |= describe_deletions(given)
    except TimeoutError as late:
        logger.warning("merging without following moved code: %s", late)
        return None
    contents = {blob_id(text): text for sides in rewritten.values() for text in sides if text is not None}
    base, ours, theirs = map(dict, trees)
    for path, sides in rewritten.items():
        mode = next(tree[path].mode for tree in trees if path in tree)
        for tree, text in zip((base, ours, theirs), sides, strict=True):
            if text is not None:
                tree[path] = Entry(blob=blob_id(text), mode=tree[path].mode if path in tree else mode)
    contents |= {blob: read(blob) for blob in needed_contents(base, ours, theirs) - contents.keys()}
    result = merge_trees(base, ours, theirs, contents)
    merged = {file.path: file for file in result.merged}
    known = {tree[path].blob for tree in trees[1:] for path in paths if path in tree}
    for path in sorted(given.keys() & result.files.keys() - merged.keys()):
        blob = result.files[path].blob
        if blob in contents and (blob not in known or path in flaws):  # git has taken a rewritten side
            merged[path] = MergedFile(path, contents[blob], rewritten.get(path, given[path]))
    for path in merged.keys() & rewritten.keys():
        if doubled := doubled_names(path, merged[path].content, given[path]):
            flaws[path] = f"both sides add {', '.join(doubled)}"
    rules = (MergeRule.MOVES.value,)
    return replace(result, merged=tuple(merged.values()), rules=rules, moved_code=rewritten, flaws=flaws)


def find_successors(base: Tree, side: Tree, read: Read) -> dict[str, tuple[str, ...]]:
    """Return the other files to which one side has renamed each file, or has moved code out of it."""
    paths = {path for path in base.keys() | side.keys() if base.get(path) != side.get(path)}
    changes = SideChanges((Changed(path, base.get(path), side.get(path)) for path in paths), lambda _: True)
    pairs = {(old, new) for new, old in changes.find_renames(read).items()}
    if 1 < len(paths) <= MAX_FILES:
        texts = read_texts((base, side, side), paths, read)
        before, after = (read_version(texts, index) for index in range(2))
        with suppress(TimeoutError):
            pairs |= {(block.source, block.target) for block in find_moved_blocks(before, after, before)}
    successors: dict[str, tuple[str, ...]] = {}
    for old, new in sorted(pair for pair in pairs if pair[0] != pair[1]):
        successors[old] = (*successors.get(old, ()), new)
    return successors


def read_texts(trees: Trees, paths: Collection[str], read: Read) -> dict[str, Sides]:
    return {
        path: Sides(*(read(tree[path].blob) if path in tree else None for tree in trees))
        for path in sorted(paths)
        if all(tree[path].mode in TEXT_MODES for tree in trees if path in tree)
    }
