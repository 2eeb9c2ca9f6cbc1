"""Two sides add a definition each: under one name it is a conflict, under two names both are there."""

import string

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from codeconvoy.workers.merge.standalone import merge_files

FORMS = {
    "a.py": (
        "class A:\n    one = 1\n",
        "\n    two = 2\n\n    three = 3\n",
        "",
        "    def @(self): return %\n",
    ),
    "a.ts": ("let one = 1;\n", "\nlet two = 2;\n\nlet three = 3;\n", "", "function @() { return %; }\n"),
    "a.js": ("a = {\n  one: 1,\n", "\n  two: 2,\n\n  three: 3,\n", "};\n", "  @: %,\n"),
    "a.go": ("package a\n", "\nvar two = 2\n\nvar three = 3\n", "", "func (a *A) @() int { return % }\n"),
    "a.java": (
        "class A {\n",
        "\n  int two = 2;\n\n  int three = 3;\n",
        "}\n",
        "  int @(A a) { return %; }\n",
    ),
    "a.rs": ("struct A;\n", "\nstruct Two;\n\nstruct Three;\n", "", "impl A { fn @() -> u8 { % } }\n"),
    "a.json": ('{"a": {\n', '\n"two": 2,\n\n"three": 3,\n', '"four": 4}}\n', '"@": %,\n'),
    "a.yaml": ("a:\n  one: 1\n", "\n  two: 2\n\n  three: 3\n", "", "  @: %\n"),
    "a.toml": ("[a]\none = 1\n", "\ntwo = 2\n\nthree = 3\n", "", "@ = %\n"),
    "a.md": ("# A\n", "\nTwo.\n\nThree.\n", "", "\n## @\n\nText %.\n"),
}
"""Of each format: the text before, between and after two places, and a definition with a name and a value."""

names = st.text(string.ascii_lowercase, min_size=1, max_size=8).map("x_{}".format)


def check(path: str, one: str, other: str) -> None:
    """Merge two sides of which each adds a definition."""
    before, between, after, definition = FORMS[path]
    first, second = (
        definition.replace("@", name).replace("%", value) for name, value in ((one, "7"), (other, "8"))
    )
    base = (before + between + after).encode()
    ours = (before + first + between + after).encode()
    theirs = (before + between + second + after).encode()
    for sides in ((ours, theirs), (theirs, ours)):
        result = merge_files(base, *sides, path)
        assert bool(result.refusal) == (one == other)
        text = result.content.decode()
        if one == other:
            assert "<<<<<<< ours\n" in text
            assert all(line in text for line in (first + second).splitlines())
        else:
            assert text == before + first + between + second + after


@pytest.mark.extended
@pytest.mark.parametrize("path", FORMS)
@settings(max_examples=8)
@given(one=names, other=names)
def test_one_name_clashes_and_two_names_do_not(path: str, one: str, other: str) -> None:
    check(path, one, one)
    check(path, one, other)
