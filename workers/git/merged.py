"""Finds out whether a branch has been merged into another one, or could be."""

import os

import pygit2

from codeconvoy.workers.git.edit_traces import trace_edits
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.trees import changed_files, entry_at, is_utf8
from codeconvoy.workers.git.trial_merges import merge_commits, merge_trees


def is_merged(repo: pygit2.Repository, branch: str, ref: str) -> bool:
    """Return whether a branch was merged, squashed or rebased into a ref, also if it was edited or reverted
    since.

    A squash leaves no parent to follow. It is known by its content: merging the branch into that commit would
    change nothing. `branch` and `ref` are the commits at their tips.
    """
    if contains(repo, ref, branch):
        return True
    fork = repo.merge_base(pygit2.Oid(hex=branch), pygit2.Oid(hex=ref))
    if fork is None:
        return False
    changed = changed_files(repo, str(fork), branch)
    before = {path: old for path, (old, _) in changed.items() if is_utf8(path)}
    lacks_edits = trace_edits(repo, repo[fork].peel(pygit2.Tree), repo[branch].peel(pygit2.Tree), before)
    on_fork = _merging_on(repo, fork, branch, ref)
    tried = set()
    for commit in walk(repo, ref, [branch]):
        # Merging is slow. Only a commit in which all of the branch's files have changed can hold its work.
        if any(entry_at(repo, str(commit.id), path) == old for path, old in before.items()):
            continue
        entries = tuple(entry_at(repo, str(commit.id), path) for path in before)
        if entries not in tried:
            tried.add(entries)
            if commit.id in on_fork and lacks_edits(commit.tree):
                continue
            merged = merge_commits(repo, str(commit.id), branch)
            if merged.conflicts is None and not len(merged.diff_to_tree(commit.tree)):
                return True
    return False


def _merging_on(repo: pygit2.Repository, fork: pygit2.Oid, branch: str, ref: str) -> set[pygit2.Oid]:
    """Return the commits of a ref whose only merge base with a branch is `fork`."""
    if len(list(walk(repo, branch, [str(fork)]))) > len(list(walk(repo, branch, [ref]))):
        return set()  # each has merged a part of the other
    descendants = {fork}
    for commit in reversed(list(walk(repo, ref, [branch]))):
        if not descendants.isdisjoint(commit.parent_ids):
            descendants.add(commit.id)
    return descendants


def merge_on(repo: pygit2.Repository, base: str, head: str, commit: str) -> pygit2.Index:
    """Merge `head` and `commit` with `base` as their merge base. Return the index, with any conflicts."""
    ancestor, ours, theirs = (repo[commit_id].peel(pygit2.Tree) for commit_id in (base, head, commit))
    return merge_trees(repo, ancestor, ours, theirs)


def touched_paths(repo: pygit2.Repository, base: str, head: str, commit: str) -> set[str]:
    """Return the paths of `head` that git changes, or finds in conflict, when it merges `commit`."""
    merged = merge_on(repo, base, head, commit)
    ours = repo[head].peel(pygit2.Tree)
    touched = {os.fsdecode(delta.new_file.raw_path) for delta in merged.diff_to_tree(ours).deltas}
    return touched.union(conflicts_of(merged))


def conflicting_paths(repo: pygit2.Repository, branch: str, ref: str) -> list[str]:
    if contains(repo, branch, ref):
        return []
    return conflicts_of(merge_commits(repo, branch, ref))


def conflicts_of(merged: pygit2.Index) -> list[str]:
    return sorted({side.path for sides in merged.conflicts or () for side in sides if side is not None})
