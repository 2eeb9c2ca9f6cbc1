"""Moves the changes of commits onto other commits, as `git cherry-pick` does. No ref changes."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial

import pygit2
from pygit2.enums import MergeFavor

from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.picks import scratch_commit
from codeconvoy.workers.git.rebase.operation import MergeTerms, NetChange, put_on_base
from codeconvoy.workers.git.trees import changed_files, changed_paths, entry_at, is_utf8
from codeconvoy.workers.git.trial_merges import merge_commits, merge_trees
from codeconvoy.workers.merge.moved_code.trees import MAX_FILES, may_miss_moves
from codeconvoy.workers.merge.object_store import GIT_MODES


def _move_change(
    repo: pygit2.Repository, before: pygit2.Oid, after: pygit2.Oid, onto: pygit2.Oid, *, is_checked: bool
) -> pygit2.Oid | None:
    """Return a tree with the difference of two others; None if that conflicts.

    The clone's own merge follows renames, and needs no content of the files that only one side has changed.
    """
    merged = merge_trees(repo, *(repo[tree].peel(pygit2.Tree) for tree in (before, onto, after)))

    def read_attributes(path: str) -> bytes | None:
        entry = entry_at(repo, str(onto), path)
        return read_blob(repo, entry.blob) if entry else None

    change, base = _find_shared_files(repo, before, after, onto)
    terms = MergeTerms(is_checked, read_attributes)
    tree = put_on_base(change, base, partial(read_blob, repo), terms).tree if base else None
    if is_checked and (merged.conflicts is not None or (tree and may_miss_moves(tree))):
        followed = _follow_moved_code(repo, before, after, onto, replace(terms, follows_moves=True))
        if followed is not None:
            return followed
    if tree:
        if tree.clashes:
            return None
        for file in tree.merged:
            repo.create_blob(file.content)
        for path, entry in tree.files.items():
            if merged.conflicts is not None and path in merged.conflicts:
                del merged.conflicts[path]
            mode = repo[onto].peel(pygit2.Tree)[path].filemode
            merged.add(pygit2.IndexEntry(path, pygit2.Oid(hex=entry.blob), mode))
    if merged.conflicts is not None:
        return None
    return merged.write_tree(repo)


def _follow_moved_code(
    repo: pygit2.Repository, before: pygit2.Oid, after: pygit2.Oid, onto: pygit2.Oid, terms: MergeTerms
) -> pygit2.Oid | None:
    """Merge all files that either side has changed. Return None unless edits follow moved code, and merge."""
    paths = {path for side in (after, onto) for path in changed_files(repo, str(before), str(side))}
    if len(paths) > MAX_FILES or not all(is_utf8(path) and is_normal(path) for path in paths):
        return None
    old, new, base = (
        {path: entry for path in paths if (entry := entry_at(repo, str(side), path))}
        for side in (before, after, onto)
    )
    try:
        tree = put_on_base(NetChange(old, new), base, partial(read_blob, repo), terms).tree
    except GitUnavailable:  # a partial clone lacks contents that the ordinary merge does not need
        return None
    is_file_and_folder = any(folder in tree.files for path in tree.files for folder in parents_of(path))
    if tree.clashes or is_file_and_folder or not tree.moved_code:
        return None
    for file in tree.merged:
        repo.create_blob(file.content)
    index = pygit2.Index()
    index.read_tree(repo[onto].peel(pygit2.Tree))
    for path in base:
        index.remove(path)
    for path, entry in tree.files.items():
        index.add(pygit2.IndexEntry(path, pygit2.Oid(hex=entry.blob), GIT_MODES[entry.mode]))
    return index.write_tree(repo)


def _find_shared_files(
    repo: pygit2.Repository, before: pygit2.Oid, after: pygit2.Oid, onto: pygit2.Oid
) -> tuple[NetChange, dict[str, Entry]]:
    """Return the ordinary files that differ in all three trees: their change, and those of `onto`."""
    old_files = {}
    new_files = {}
    base = {}
    for path, (old, new) in changed_files(repo, str(before), str(after)).items():
        own = entry_at(repo, str(onto), path) if is_utf8(path) and is_normal(path) else None
        if not (old and own and new) or own in (old, new):
            continue
        if {old.mode, own.mode, new.mode} in ({Mode.FILE}, {Mode.EXECUTABLE}):
            old_files[path] = old
            new_files[path] = new
            base[path] = own
    return NetChange(old_files, new_files), base


def _move_changes(
    repo: pygit2.Repository,
    steps: Iterable[tuple[pygit2.Oid, pygit2.Oid]],
    onto: pygit2.Oid,
    *,
    is_checked: bool,
) -> list[pygit2.Oid] | None:
    """Return `onto`, and the tree after each step from one tree to another; None if one conflicts."""
    trees = [onto]
    for before, after in steps:
        if (tree := _move_change(repo, before, after, trees[-1], is_checked=is_checked)) is None:
            return None
        trees.append(tree)
    return trees


def find_steps(
    repo: pygit2.Repository, commits: Sequence[pygit2.Commit], onto: str, end: pygit2.Oid
) -> list[pygit2.Oid] | None:
    """Replay `commits` on `onto`, and return the tree after each, provided that the last tree is `end`.

    If that fails, they are reverted from `end` instead, which must lead to `onto`. Return None if both fail.
    """
    start = repo[onto].peel(pygit2.Tree).id
    steps = [(commit.parents[0].tree_id, commit.tree_id) for commit in commits]
    trees = _move_changes(repo, steps, start, is_checked=True)
    if trees is not None and trees[-1] == end:
        return trees[1:]
    # If a later goal was applied first, only the end shows in which order neighbouring lines belong.
    trees = _move_changes(repo, [(after, before) for before, after in reversed(steps)], end, is_checked=True)
    if trees is not None and trees[-1] == start:
        return trees[::-1][1:]
    return None


def can_precede(repo: pygit2.Repository, commit: pygit2.Commit, earlier: Sequence[pygit2.Commit]) -> bool:
    """Return whether `commit` can be moved before the `earlier` commits, and still make the same edits."""
    paths = changed_paths(commit)
    reverts = [
        (one.tree_id, one.parents[0].tree_id) for one in reversed(earlier) if paths & changed_paths(one)
    ]
    if not reverts:
        return True
    before = commit.parents[0].tree_id
    trees = _move_changes(repo, [*reverts, (before, commit.tree_id)], before, is_checked=False)
    # If it takes back an edit of theirs, that merges cleanly, but is no longer a part of it.
    return (
        trees is not None
        and _move_change(repo, trees[-1], trees[-2], commit.tree_id, is_checked=False) == before
    )


def pick(
    repo: pygit2.Repository, commits: Sequence[pygit2.Commit], onto: str, *, is_checked: bool = False
) -> str | None:
    """Return a child of `onto` with the changes of these commits; None if they conflict.

    `is_checked` allows the merge rules whose result needs the project's check.
    """
    steps = [(commit.parents[0].tree_id, commit.tree_id) for commit in commits]
    trees = _move_changes(repo, steps, repo[onto].peel(pygit2.Tree).id, is_checked=is_checked)
    if trees is None:
        return None
    return scratch_commit(repo, trees[-1], [onto])


def has_edits(repo: pygit2.Repository, head: str, commits: Sequence[pygit2.Commit], base: str) -> bool:
    """Return whether picking these commits, which descend from `base`, would leave `head` as it is."""
    # Beside a neighbour's line that `head` lacks, their own line would look like an edit of that one.
    if alone := pick(repo, commits, base, is_checked=True):
        commits = [repo[alone].peel(pygit2.Commit)] if len(repo.diff(base, alone)) else commits
    picked = pick(repo, commits, head, is_checked=True)
    return picked is not None and not len(repo.diff(head, picked))


def base_without(repo: pygit2.Repository, result: str, head: str, left_out: Sequence[pygit2.Commit]) -> str:
    """Return a merge base with which merging `result` into `head` skips the commits `left_out`.

    That base has the changes of those commits already, so they are no difference between it and `result`.
    """
    base, between = split_at_gap(repo, result, head, left_out)
    for commit in between:  # one that builds on a wanted commit is left to the merge
        base = pick(repo, [commit], base, is_checked=True) or base
    return base


def split_at_gap(
    repo: pygit2.Repository, result: str, head: str, left_out: Sequence[pygit2.Commit]
) -> tuple[str, list[pygit2.Commit]]:
    """Split the `left_out` commits of `result` into those before any wanted commit, and the later ones.

    Return one commit that contains the first group, and the list of the later ones. Suppose that `result`
    adds A, B and C to `head`, and that A and C are left out. The result is then A and [C].
    """
    unwanted = {commit.id for commit in left_out}
    wanted: set[pygit2.Oid] = set()  # the other commits, and their descendants
    tips: dict[pygit2.Oid, None] = {}
    between: list[pygit2.Commit] = []
    for commit in reversed(list(walk(repo, result, [head]))):
        is_single = len(commit.parent_ids) == 1
        if wanted.isdisjoint(commit.parent_ids) and (commit.id in unwanted or not is_single):
            for parent in commit.parent_ids:
                tips.pop(parent, None)
            tips[commit.id] = None
            continue
        wanted.add(commit.id)
        if commit.id in unwanted:
            between.append(commit)
    fork = repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=result))
    base, *others = map(str, filter(None, (fork, *tips)))
    for tip in others:
        base = _join(repo, base, tip)
    return base, between


def _join(repo: pygit2.Repository, first: str, second: str) -> str:
    if contains(repo, second, first):
        return second
    merged = merge_commits(repo, first, second, favor=MergeFavor.OURS)
    if merged.conflicts is not None:
        return first
    return scratch_commit(repo, merged.write_tree(repo), [first, second])
