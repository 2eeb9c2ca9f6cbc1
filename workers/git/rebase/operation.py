"""Applies a goal's net change, from its files before to its files after, to another tree: the new base.

1. git merges the three trees.
2. Conflicting lines are merged by `merge=union`, and then by the rules for the file's structure.
   If the base lacks a neighbouring line, those rules come first: they keep a heading that the goal shares.
3. If that may have missed moved code, both steps are repeated with the edits at its new place.
4. A merged file that is broken, for example because it defines a name twice, counts as a conflict.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from codeconvoy.workers.git.attributes import Attributes, names_above
from codeconvoy.workers.merge.lines.text_merge import find_removed_lines
from codeconvoy.workers.merge.moved_code.trees import may_miss_moves, merge_moved_code
from codeconvoy.workers.merge.object_store import Tree
from codeconvoy.workers.merge.three_way import (
    Clash,
    MergedTree,
    merge_by_structure,
    merge_trees,
    needed_contents,
    unite,
)


class NetChange(NamedTuple):
    """Some files before and after a goal's work."""

    before: Tree
    after: Tree


@dataclass(frozen=True, slots=True)
class MergeTerms:
    """Selects the rules that may resolve a conflict."""

    is_checked: bool
    """The project's check or an agent judges the result, which some rules need."""
    read_attributes: Callable[[str], bytes | None]
    """Returns the content of a `.gitattributes` file of the base; None if it has none at that path."""
    follows_moves: bool = False
    """Edits follow moved code. That needs the check, and trees with all files that a side has changed."""
    follows_deletions: bool = True
    """A deleted function goes at its new place too, as the user's `undo` needs. Else that is a conflict."""


class Placement(NamedTuple):
    """The result of applying a goal's change to a new base: the merged files and the conflicts."""

    tree: MergedTree
    broken: Mapping[str, str]
    """The reasons of the clashes by rule 4, by path. Conflict markers don't show these."""


def put_on_base(
    change: NetChange,
    base: Tree,
    read: Callable[[str], bytes],
    terms: MergeTerms,
    disputed: Mapping[str, str] | None = None,
) -> Placement:
    """Merge a goal's change into the tree `base`, and return the merged files and the conflicts.

    Args:
        change: the edits. All three trees may leave out the same files.
        base: the files that get the edits.
        read: returns the content of a blob.
        terms: the rules to use.
        disputed: the reasons of conflicts that the caller has found, by path.
    """
    sides = (change.before, base, change.after)
    tree = merge_trees(*sides, {blob: read(blob) for blob in needed_contents(*sides)})
    tree = tree.with_conflicts(disputed or {})
    if tree.clashes:
        tree = _resolve_clashes(tree, terms)
    may_follow = terms.follows_moves and may_miss_moves(tree)
    if may_follow and (followed := merge_moved_code(sides, read, follows_deletions=terms.follows_deletions)):
        followed = _resolve_clashes(followed.with_conflicts(disputed or {}), terms)
        if not followed.has_same_result(tree):
            tree = followed
    refused = [
        Clash(file.path, "; ".join(against), file.sides, tree.files[file.path].mode)
        for file in tree.merged
        if (against := tree.find_objections(file))
    ]
    broken = {clash.path: clash.reason for clash in refused}
    broken |= {clash.path: tree.flaws[clash.path] for clash in tree.clashes if clash.path in tree.flaws}
    return Placement(replace(tree.with_conflicts(broken), clashes=(*refused, *tree.clashes)), broken)


def _resolve_clashes(tree: MergedTree, terms: MergeTerms) -> MergedTree:
    names = names_above(clash.path for clash in tree.clashes)
    shortened = {clash.path for clash in tree.clashes if clash.sides and find_removed_lines(clash.sides)}
    with Attributes({name: text for name in names if (text := terms.read_attributes(name))}) as attributes:
        tree = unite(tree, lambda path: path not in shortened and attributes.is_union(path))
        tree = merge_by_structure(tree, is_checked_later=terms.is_checked)
        return unite(tree, attributes.is_union)
