"""Finds the tests that a pull request has added itself. To a reviewer they are new, and not changed."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence

import pygit2

from codeconvoy.workers.runtime.projection.protocol import Change

_WORD = re.compile(r"[^\W\d]\w*")


def added_tests(base: pygit2.Tree, names: Iterable[str], changes: Sequence[Change]) -> set[str]:
    """Return those of the test `names` that a pull request has added itself, and that its `base` lacks.

    A name that does not begin with its file, as `test_cart.py::test_total` does, counts as a test of the
    base.
    """
    edits = Counter(file.path for change in changes for file in change.files)
    added = set()
    for name in names:
        path, _, test = name.partition("::")
        # One change has to add the test, and another one has to adapt it.
        if edits[path] > 1 and not _has_test(base, path, test):
            added.add(name)
    return added


def _has_test(tree: pygit2.Tree, path: str, test: str) -> bool:
    if path not in tree or not isinstance(blob := tree[path], pygit2.Blob):
        return False
    without_parameters = test.partition("[")[0]
    return set(_WORD.findall(without_parameters)) <= set(_WORD.findall(blob.data.decode(errors="replace")))
