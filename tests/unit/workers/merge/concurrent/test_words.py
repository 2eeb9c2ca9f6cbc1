"""Work is gone if its words are, and not if an agent has joined it with its own."""

import pytest

from codeconvoy.workers.merge.concurrent.words import shares_only_headings
from codeconvoy.workers.merge.concurrent.work import TextChange
from tests.support.samples.concurrent_work import Meeting

AROUND = "import os\n\n\n\n{}\n\n\n\nprint(os.name)\n"

# Each case is the text before the change of others, after it, and as the agent has left it.
KEPT = {
    "two edits of one expression": (
        "x = list(ROWS)",
        "x = list(ROWS)[a : a + n]",
        "x = sorted(ROWS)[a : a + n]",
    ),
    "the same in the other order": ("x = list(ROWS)", "x = sorted(ROWS)", "x = sorted(ROWS)[a : a + n]"),
    "two parameters": ("def f(a): ...", "def f(a, x=0): ...", "def f(a, y=0, x=0): ..."),
    "a signature that is broken anew": (
        "def f(a): ...",
        "def f(a, x=0): ...",
        "def f(\n    a,\n    x=0,\n    y=1,\n): ...",
    ),
    "two branches": ("go()", "if x:\n    a()\ngo()", "if y:\n    b()\nelif x:\n    a()\ngo()"),
    "indented": ("go()", "go()\nlog(1)", "with lock:\n    go()\n    log(1)"),
    "their overload gets a parameter": (
        "",
        "@overload\ndef f(x: int): ...",
        "@overload\ndef f(x: int, y=0): ...",
    ),
    "a sentence for both": (
        "# Sorts.",
        "# Sorts, and then pages the rows.",
        "# Sorts, filters and pages the rows.",
    ),
    "words stay removed": ("# By name and color.", "# By name.", "# By name and size."),
    "an argument stays removed": ("f(a, old)", "f(a)", "f(a, new)"),
    "another line in the place of a deleted one": (
        "a()\nlog(secret)\nb()",
        "a()\nb()",
        "a()\ncount += 1\nb()",
    ),
    "a name is dropped from imports that they have sorted": (
        "from m import A\nfrom m import c, b\nimport k",
        "import k\nfrom m import A, b, c",
        "import k\nfrom m import A, b",
    ),
    "a reformatted line is edited": ("f(a,b)", "f(a, b)", "f(a, b, c)"),
}
GONE = {
    "only the agent's side": ("x = list(ROWS)", "x = list(ROWS)[a : a + n]", "x = sorted(ROWS)"),
    "another value": ("LIMIT = 5", "LIMIT = 10", "LIMIT = 20"),
    "another value of a new name": ("", "self.timeout = 10", "self.timeout = 20"),
    "an operator": ("ok = i < n", "ok = i <= n", "ok = i < n and j"),
    "one of many lines": ("", "a(1)\nb(2)\nvalidate(x)\nc(3)", "a(1)\nb(2)\nlog(x)\nc(3)"),
    "one of two equal calls": ("", "pay(x)\nwait()\npay(x)", "pay(x)\nwait()"),
    "commented out": ("go()", "check(x)\ngo()", "# check(x)\ngo(1)"),
    "a comment": ("go()", "# The server needs this first.\ngo()", "go(1)"),
    "both versions of a line": ("old(x)", "new(x)", "old(x)\nnew(x)"),
    "a deleted line": ("a()\nlog(user, secret)\nb()", "a()\nb()", "a()\nlog(user, secret, now)\nb()"),
    "a removed argument": ("f(a, old)", "f(a)", "f(a, old, new)"),
    "removed words": ("# By name and color.", "# By name.", "# By name, color and size."),
    "a removed negation": ("x = not a", "x = a", "x = not a or b"),
    "an order": ("a()\nb()", "b()\na()", "a()\nb()\n\n\n\nc()"),
}


def gone(before, after, mine, path="a.py", other_files=()):
    before, after, mine = ({path: AROUND.format(text)} for text in (before, after, mine))
    return Meeting(before, after, mine | dict(other_files), has_notice=True).is_altered


@pytest.mark.parametrize("case", KEPT)
def test_joined_work_is_not_gone(case):
    assert not gone(*KEPT[case])


@pytest.mark.parametrize("case", GONE)
def test_work_is_gone(case):
    assert gone(*GONE[case])


def test_work_that_has_moved_to_another_file_is_not_gone():
    texts = "", "def area(r):\n    return PI * r * r", ""
    assert gone(*texts)
    assert not gone(*texts, other_files={"b.py": f"{texts[1]}\n"})


def test_a_repeated_heading_may_go_but_not_one_of_several_entries():
    one = "## 2.0\n\n- Adds paging."
    two = "## 2.0\n\n- Adds sorting.\n- Mends the export of prices."
    assert not gone(one, f"{one}\n\n{two}", f"{one}\n- Adds sorting.\n- Mends the export of prices.", "a.md")
    assert gone(one, f"{one}\n\n{two}", f"{one}\n- Mends the export of prices.", "a.md")


def test_a_document_may_be_reworded_but_a_value_in_it_not_replaced():
    assert not gone(
        "", "Adds the option `--page` to the list.", "Adds `--page` and `--sort` to the list.", "a.md"
    )
    assert gone("It needs Python 3.9.", "It needs Python 3.11.", "It needs Python 3.12.", "a.md")


@pytest.mark.parametrize(
    ("path", "before", "after", "mine", "expected"),
    [
        ("a.md", "# New|- Color", "", "# New|- Size", True),
        ("a.rst", "New|~~~|- Color", "", "New|~~~|- Size", True),
        ("a.py", "# New|color", "", "# New|size", False),
        ("a.md", "# New|- Color", "", "# New|- Color|- Size", False),
        ("a.md", "# New|- Color", "", "- Size", False),
        ("a.md", "# New|- Color", "# 2.0", "# New|- Size", False),
        ("a.md", "# New|- Color", "- Shade", "# New|- Size", False),
        ("a.md", "# New", "", "# New|- Size", False),
    ],
)
def test_only_the_heading_of_a_removed_section_may_return(path, before, after, mine, expected):
    before, after, mine = (AROUND.format(text.replace("|", "\n")).encode() for text in (before, after, mine))
    assert shares_only_headings(TextChange(path, before, after), TextChange(path, after, mine)) is expected
