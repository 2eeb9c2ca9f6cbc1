"""Rules out, by a cheap text search, that a git tree contains an edit. A trial merge costs 100 times more.

A tree contains an edit if merging the edit into it changes nothing. git merges two edits of a file only if
they are equal, or have an unchanged line between them. So lines that an edit has made neighbours are
neighbours in each tree that contains the edit. If an edit removes `b` from `a b c`, its *trace* is `a c`, and
a tree without those two lines in a row lacks the edit.

With `merge=union`, other lines may come in between, so only the new lines themselves are traces.
"""

from collections.abc import Callable, Collection
from functools import cache
from heapq import nlargest
from itertools import pairwise

import pygit2

from codeconvoy.workers.git.trial_merges import may_merge_as_union

_TRACES_PER_FILE = 8
"""Each search reads the whole file. Any number is correct: a missed trace only costs a trial merge."""


def trace_edits(
    repo: pygit2.Repository, before: pygit2.Tree, after: pygit2.Tree, paths: Collection[str]
) -> Callable[[pygit2.Tree], bool]:
    """Return a function that is true for a tree which certainly lacks the edits from `before` to `after`.

    Only the files in `paths` count. If the function returns False, the tree may still lack the edits.
    """

    @cache
    def find_traces(path: str, old: pygit2.Blob, new: pygit2.Blob) -> list[bytes]:
        is_union = may_merge_as_union(repo, path)
        return nlargest(_TRACES_PER_FILE, _pieces(new, is_union) - _pieces(old, is_union), key=len)

    def lacks_edit(tree: pygit2.Tree, path: str) -> bool:
        old, new, held = (one[path] if path in one else None for one in (before, after, tree))
        if not (isinstance(old, pygit2.Blob) and isinstance(held, pygit2.Blob)) or held == new:
            return False  # a file that is new or gone may have been renamed
        if held == old or not isinstance(new, pygit2.Blob):
            return True
        text = b"\n\n%b\n" % held.data
        return not all(b"\n%b\n" % trace in text for trace in find_traces(path, old, new))

    return lambda tree: any(lacks_edit(tree, path) for path in paths)


def has_lines_already(
    tree: pygit2.Tree, before: pygit2.Tree, after: pygit2.Tree, paths: Collection[str]
) -> bool:
    """Return whether `tree` has each line that the edits from `before` to `after` add, and none they remove.

    The answer is False if the lines can't show an edit, as for a new file or a line that has only moved.
    """

    def has_lines(path: str) -> bool:
        match [one[path] if path in one else None for one in (before, after, tree)]:
            case [pygit2.Blob(data=old_text), pygit2.Blob(data=new_text), pygit2.Blob(data=held_text)]:
                old, new, held = (set(text.split(b"\n")) for text in (old_text, new_text, held_text))
                return old != new and new - old <= held and held.isdisjoint(old - new)
        return False

    return all(map(has_lines, paths))


def _pieces(blob: pygit2.Blob, is_union: bool) -> set[bytes]:
    lines = [b"", *blob.data.split(b"\n")]  # the first line needs a neighbour, too
    return set(lines if is_union else map(b"\n".join, pairwise(lines)))
