"""Writes the versions of a merge as one text.

An example is one text with choices: `«base¦ours¦theirs¦merged»`. If `merged` is left out, it is the side that
has changed, or ours followed by theirs.
"""

import re

import pytest


def versions(example):
    def choose(found, side):
        base, ours, theirs, *merged = found[1].split("¦")
        return (base, ours, theirs, *merged, "".join(one for one in (ours, theirs) if one != base))[side]

    return [re.sub("(?s)«(.*?)»", lambda one, i=side: choose(one, i), example).encode() for side in range(4)]


def examples(rows):
    return pytest.mark.parametrize(
        ("expected", "path", "example"), rows, ids=[f"{a} {b}" for a, b, _ in rows]
    )
