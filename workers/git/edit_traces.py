"""Finds the trees that can't hold an edit, by searching their text. A trial merge costs a hundred times more.

A tree holds an edit if merging the edit changes nothing. git merges two edits of a file only if they are
equal, or have an unchanged line between them. So lines that an edit has made neighbours are neighbours in
each tree that holds it. If an edit removes `b` from `a b c`, its trace is `a c`.

With `merge=union`, other lines may come in between, so only the new lines themselves are traces.
"""

from collections.abc import Collection
from heapq import nlargest
from itertools import pairwise

import pygit2

from codeconvoy.workers.git.trial_merges import may_merge_as_union

_TRACES_PER_FILE = 8
"""Each search reads the whole file. Any number is correct: a missed trace only costs a trial merge."""


class EditTraces:
    """The traces of the edits that lead from one tree to another, in these files."""

    def __init__(
        self, repo: pygit2.Repository, before: pygit2.Tree, after: pygit2.Tree, paths: Collection[str]
    ) -> None:
        self._repo = repo
        self._trees = (before, after)
        self._paths = paths
        self._traces: dict[str, list[bytes]] = {}

    def rule_out(self, tree: pygit2.Tree) -> bool:
        """Return whether a tree certainly lacks the edits. If not, only a merge shows whether it has them."""
        return any(self._is_lacking(tree, path) for path in self._paths)

    def _is_lacking(self, tree: pygit2.Tree, path: str) -> bool:
        old, new, held = (one[path] if path in one else None for one in (*self._trees, tree))  # noqa: SIM401
        if not (isinstance(old, pygit2.Blob) and isinstance(held, pygit2.Blob)) or held == new:
            return False  # a file that is new or gone may have been renamed
        if held == old or not isinstance(new, pygit2.Blob):
            return True
        if path not in self._traces:
            is_union = may_merge_as_union(self._repo, path)
            traces = _pieces(new, is_union) - _pieces(old, is_union)
            self._traces[path] = nlargest(_TRACES_PER_FILE, traces, key=len)
        text = b"\n\n%b\n" % held.data
        return not all(b"\n%b\n" % trace in text for trace in self._traces[path])


def _pieces(blob: pygit2.Blob, is_union: bool) -> set[bytes]:
    lines = [b"", *blob.data.split(b"\n")]  # the first line needs a neighbour, too
    return set(lines if is_union else map(b"\n".join, pairwise(lines)))
