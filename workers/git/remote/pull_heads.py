"""Trial-merges the heads of pull requests, and compares a head with earlier ones. No ref is written."""

from collections.abc import Callable, Container, Iterator, Sequence

import pygit2
from pygit2.enums import MergeFavor

from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.picks import commit_trial_merge
from codeconvoy.workers.git.trial_merges import merge_commits


def merge_in_order(repo: pygit2.Repository, base: str, heads: Sequence[str]) -> str | None:
    """Return a commit with the files of `base` after the merge of each head; None if there is a conflict.

    Raises:
        BadInput: the repository lacks a commit or a file that a merge needs.
    """
    for head in heads:
        if (merged := commit_trial_merge(repo, base, head)) is None:
            return None
        base = merged
    return base


def read_tree_id(repo: pygit2.Repository, commit: str) -> str:
    return str(repo[commit].peel(pygit2.Tree).id)


def find_same_work(
    repo: pygit2.Repository,
    head: str,
    base: str,
    plain: Container[str],
    name_meetings: Callable[[str, str], str],
) -> Iterator[str]:
    """Yield a pull request's earlier heads that differ from `head` only by merges of the base branch.

    A merge commit can hold any edit. So it counts only if the fleet made it and lists it in `plain`, or if
    git arrives at the same tree, as after the forge's button "Update branch". A merge in which both sides
    have changed one function never counts, since the reviewers have not seen that function. `name_meetings`
    names such functions for the two parents of a merge.
    """
    while len(parents := repo[head].peel(pygit2.Commit).parent_ids) == 2:
        earlier, taken = map(str, parents)
        if not contains(repo, base, taken) or name_meetings(earlier, taken):
            return
        if head not in plain:
            clean = commit_trial_merge(repo, taken, earlier)
            if clean is None or read_tree_id(repo, clean) != read_tree_id(repo, head):
                return
        yield earlier
        head = earlier


def diff_since(repo: pygit2.Repository, earlier: str, head: str, base: str) -> str | None:
    """Return the edits between two heads, without those of the base; None if git can't tell them apart."""
    taken = repo.merge_base(head, base)
    if earlier not in repo or taken is None:
        return None
    # With both sides of each conflict as the start, the diff shows what its resolution has left out.
    start = merge_commits(repo, earlier, str(taken), MergeFavor.UNION)
    if start.conflicts:
        return None
    before = repo[start.write_tree(repo)].peel(pygit2.Tree)
    return before.diff_to_tree(repo[head].peel(pygit2.Tree)).patch or ""
