"""Finds the commits of a result that the user has taken with edits, and without their trailers.

Only content shows that: one commit of the user adds most of the lines and files that such a commit adds.
The user may have written the same by themselves, so the change is only presumed applied, and screens name it.
"""

import re
from collections.abc import Iterable, Sequence
from functools import cache
from typing import NamedTuple

import pygit2

from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.trees import changed_paths, is_utf8
from codeconvoy.workers.result.comparison import names_task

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
    """Return those commits of a result, given oldest first, of which a commit of `head` has the most part."""

    @cache
    def differences() -> dict[pygit2.Oid, _Difference]:
        return {commit.id: _difference(commit, changed_paths(commit)) for commit in commits}

    theirs = [one for one in walk(repo, head, [result]) if len(one.parent_ids) == 1 and not names_task(one)]
    if not theirs:
        return set()
    paths = set[str]().union(*map(changed_paths, commits))
    found: set[pygit2.Oid] = set()
    for commit in theirs:
        arrived = _difference(commit, paths & changed_paths(commit)).added
        if len(arrived) >= _LEAST_MARKS:
            found |= _mostly_among(differences(), arrived)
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


def _marks(tree: pygit2.Tree, paths: Iterable[str]) -> set[_Mark]:
    marks = set()
    for path in filter(is_utf8, paths):
        if path in tree and isinstance(blob := tree[path], pygit2.Blob):
            marks.add((path, b""))
            lines = () if blob.is_binary else (b" ".join(line.split()) for line in blob.data.splitlines())
            marks.update((path, line) for line in lines if _DISTINCTIVE.match(line))
    return marks
