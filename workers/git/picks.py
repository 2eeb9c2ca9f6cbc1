"""Makes the trees and commits that only serve as inputs of merges and checks. No ref changes."""

from collections.abc import Collection, Sequence

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.trailers import COMMITTER, text_of
from codeconvoy.workers.git.trial_merges import merge_commits, merge_trees


def merge_change(repo: pygit2.Repository, commit: pygit2.Commit, tree: pygit2.Tree) -> pygit2.Index:
    """Cherry-pick a commit onto a tree in memory. Return the resulting index, with any conflicts."""
    return merge_trees(repo, commit.parents[0].tree, tree, commit.tree)


def without_files(repo: pygit2.Repository, commit: pygit2.Commit, paths: Collection[str]) -> pygit2.Commit:
    """Return a copy of a commit that leaves these files as its parent has them."""
    if not paths:
        return commit
    tree = with_files_of(repo, commit.tree, commit.parents[0].tree, paths)
    copy = repo.create_commit(None, commit.author, commit.committer, text_of(commit), tree, commit.parent_ids)
    return repo[copy].peel(pygit2.Commit)


def with_files_of(
    repo: pygit2.Repository, tree: pygit2.Tree, other: pygit2.Tree, paths: Collection[str]
) -> pygit2.Oid:
    """Return a tree in which these files are as another tree has them."""
    wanted = pygit2.Index()
    wanted.read_tree(other)
    files = pygit2.Index()
    files.read_tree(tree)
    for path in paths:
        if path in wanted:
            files.add(wanted[path])
        elif path in files:
            files.remove(path)
    return files.write_tree(repo)


def commit_trial_merge(repo: pygit2.Repository, base: str, head: str) -> str | None:
    """Return a commit with the files that `base` would have after merging `head`; None if they conflict.

    Raises:
        BadInput: the repository lacks a commit or a file that the merge needs.
    """
    try:
        index = merge_commits(repo, head, base)
    except KeyError as error:
        raise BadInput("repository", f"it lacks a part of the merge: {error}", "Use a full clone") from error
    if index.conflicts:
        return None
    return scratch_commit(repo, index.write_tree(repo), [base, head])


def scratch_commit(repo: pygit2.Repository, tree: pygit2.Oid, parents: Sequence[str]) -> str:
    """Return a commit that only serves as an input of merges and checks. Equal arguments give equal ids."""
    time = max(repo[parent].peel(pygit2.Commit).commit_time for parent in parents)
    author = pygit2.Signature(*COMMITTER, time, 0)
    return str(repo.create_commit(None, author, author, "The result\n", tree, list(parents)))
