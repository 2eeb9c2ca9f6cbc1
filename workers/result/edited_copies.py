"""Finds the commits of a result that the user has copied with edits, and without codeconvoy's trailers.

Only content shows that: one commit of the user adds most of the lines and files that the result's commit
adds. The user may have written the same by themselves, so the change is only presumed applied, and screens
report that presumption.
"""

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import pygit2

from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.trailers import named_changes
from codeconvoy.workers.git.trees import changed_paths, find_edits, is_utf8

_LEAST_MARKS = 3
_DISTINCTIVE = re.compile(
    rb"(?!(?:import|from|use|using|package|#include) )(?:[^\w\x80-\xff]*[\w\x80-\xff]){8}"
)
"""Matches a line with eight letters or digits, except an import: unrelated work shares those."""
_Mark = tuple[str, bytes]
"""A path with one of its distinctive lines. An empty line stands for the file itself."""


class _Difference(NamedTuple):
    added: set[_Mark]
    removed: set[_Mark]


def find_edited_copies(
    repo: pygit2.Repository, commits: Sequence[pygit2.Commit], result: str, head: str
) -> set[pygit2.Oid]:
    """Return the ids of those `commits` of a result whose added lines are mostly in one commit of the user.

    `commits` are given oldest first. `result` is the tip of the result branch, and `head` that of the user's.
    """
    singles = (one for one in walk(repo, head, [result]) if len(one.parent_ids) == 1)
    theirs = [one for one in singles if not named_changes([one])]
    if not theirs:
        return set()
    edits = list(find_edits(theirs, set[str]().union(*map(changed_paths, commits))))
    differences = {commit.id: _difference(commit, changed_paths(commit)) for commit in commits if edits}
    wanted = set[_Mark]().union(*(difference.added for difference in differences.values()))
    found: set[pygit2.Oid] = set()
    for commit, edited in edits:
        # Few commits add any of these lines, and comparing whole files is slow.
        if len(wanted & _marks(commit.tree, edited, commit.parents[0].tree)) >= _LEAST_MARKS:
            found |= _mostly_among(differences, _difference(commit, edited).added)
    return found


def describe_presumed(title: str, short_id: str) -> str:
    return (
        f"“{title}” counts as applied, since a commit of yours has most of it. "
        f"If you want all of it: convoy apply {short_id}"
    )


def _mostly_among(differences: dict[pygit2.Oid, _Difference], arrived: set[_Mark]) -> set[pygit2.Oid]:
    found = set()
    for commit, (added, removed) in reversed(differences.items()):
        shared = len(added & arrived)
        if shared >= _LEAST_MARKS and 2 * shared > len(added):
            found.add(commit)
            arrived = arrived | removed  # a squash lacks the lines that a follow-up has replaced
        else:
            arrived = arrived - removed  # else a pending undo would take the user's own lines out
    return found


def _difference(commit: pygit2.Commit, paths: set[str]) -> _Difference:
    before = _marks(commit.parents[0].tree, paths)
    after = _marks(commit.tree, paths)
    known = {line for _, line in before if line}  # the user may have made the same move, without the rest
    return _Difference({(path, line) for path, line in after - before if line not in known}, before - after)


def _marks(tree: pygit2.Tree, paths: Iterable[str], besides: pygit2.Tree | None = None) -> set[_Mark]:
    marks = set()
    for path in filter(is_utf8, paths):
        if path in tree and isinstance(tree[path], pygit2.Blob):
            marks.add((path, b""))
            lines = (b" ".join(line.split()) for line in _lines(tree, path) - _lines(besides, path))
            marks.update((path, line) for line in lines if _DISTINCTIVE.match(line))
    return marks


def _lines(tree: pygit2.Tree | None, path: str) -> set[bytes]:
    if tree and path in tree and isinstance(blob := tree[path], pygit2.Blob) and not blob.is_binary:
        return set(blob.data.splitlines())
    return set()
