"""Moves the changes of commits onto other commits, as `git cherry-pick` does. No ref changes."""

from collections.abc import Collection, Sequence

import pygit2
from pygit2.enums import MergeFavor

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.trailers import COMMITTER, text_of
from codeconvoy.workers.git.trial_merges import merge_commits, merge_trees


def merge_change(repo: pygit2.Repository, commit: pygit2.Commit, tree: pygit2.Tree) -> pygit2.Index:
    """Return the files of a tree with the changes of one commit, and any conflicts."""
    return merge_trees(repo, commit.parents[0].tree, tree, commit.tree)


def picked_trees(
    repo: pygit2.Repository, commits: Sequence[pygit2.Commit], onto: str
) -> list[pygit2.Oid] | None:
    """Return the tree of `onto`, and the tree after each commit that is picked; None if one conflicts."""
    trees = [repo[onto].peel(pygit2.Tree).id]
    for commit in commits:
        merged = merge_change(repo, commit, repo[trees[-1]].peel(pygit2.Tree))
        if merged.conflicts is not None:
            return None
        trees.append(merged.write_tree(repo))
    return trees


def pick(repo: pygit2.Repository, commits: Sequence[pygit2.Commit], onto: str) -> str | None:
    """Return a child of `onto` with the changes of these commits; None if they conflict."""
    trees = picked_trees(repo, commits, onto)
    if trees is None:
        return None
    return scratch_commit(repo, trees[-1], [onto])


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


def base_without(repo: pygit2.Repository, result: str, head: str, left_out: Sequence[pygit2.Commit]) -> str:
    """Return the merge base with which `head` gets all of `result` except some of its commits.

    That base has the changes of those commits already, so they are no difference between it and `result`.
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
    for commit in between:  # one that builds on a wanted commit is left to the merge
        base = pick(repo, [commit], base) or base
    return base


def _join(repo: pygit2.Repository, first: str, second: str) -> str:
    if contains(repo, second, first):
        return second
    merged = merge_commits(repo, first, second, favor=MergeFavor.OURS)
    if merged.conflicts is not None:
        return first
    return scratch_commit(repo, merged.write_tree(repo), [first, second])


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
