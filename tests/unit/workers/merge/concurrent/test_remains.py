"""Work is gone if most of its lines are, and not if an agent has joined it with its own."""

import pytest

from tests.support.samples.concurrent_work import Meeting, Script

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
    "another value of a new name": ("", "self.timeout = 10", "self.timeout = 20"),
    "one of many lines": ("", "a(1)\nb(2)\nvalidate(x)\nc(3)", "a(1)\nb(2)\nlog(x)\nc(3)"),
    "one of two equal calls": ("", "pay(x)\nwait()\npay(x)", "pay(x)\nwait()"),
    "a helper that serves both": (
        "",
        "def page(rows, size):\n    end = size\n    return rows[:end]",
        "def page(rows, size=None, start=0):\n    return rows[start : start + (size or len(rows))]",
    ),
    "one of several removed lines": ("a(1)\nb(2)\nc(3)\ngo()", "go()", "go()\na(1)"),
}
GONE = {
    "only the agent's side": ("x = list(ROWS)", "x = list(ROWS)[a : a + n]", "x = sorted(ROWS)"),
    "another value": ("LIMIT = 5", "LIMIT = 10", "LIMIT = 20"),
    "an operator": ("ok = i < n", "ok = i <= n", "ok = i < n and j"),
    "commented out": ("go()", "check(x)\ngo()", "# check(x)\ngo(1)"),
    "a comment": ("go()", "# The server needs this first.\ngo()", "go(1)"),
    "both versions of a line": ("old(x)", "new(x)", "old(x)\nnew(x)"),
    "a deleted line": ("a()\nlog(user, secret)\nb()", "a()\nb()", "a()\nlog(user, secret)\nb()\nc()"),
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


@pytest.mark.parametrize(
    ("opening", "is_asked"), [("page(rows, size, y)", False), ("sort(rows, size)", True)]
)
def test_a_function_is_only_edited_if_its_first_line_keeps_all_its_words(opening, is_asked):
    body = "    check(rows)\n    end = size\n    log(end)\n    return rows[:end]"
    texts = "", f"def page(rows, size):\n{body}", f"def {opening}:\n{body}"
    before, after, mine = ({"a.py": AROUND.format(text)} for text in texts)
    assert bool(Meeting(before, after, mine).questions) is is_asked


def test_work_that_has_moved_to_another_file_is_not_gone():
    texts = "", "def area(r):\n    return PI * r * r", ""
    assert gone(*texts)
    assert not gone(*texts, other_files={"b.py": f"{texts[1]}\n"})


def test_a_repeated_heading_may_go_but_not_the_entries():
    one = "## 2.0\n\n- Adds paging."
    two = "## 2.0\n\n- Adds sorting.\n- Mends the export of prices."
    assert not gone(one, f"{one}\n\n{two}", f"{one}\n- Adds sorting.\n- Mends the export of prices.", "a.md")
    assert gone(one, f"{one}\n\n{two}", f"{one}\n- Reads faster.", "a.md")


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
        ("a.md", "# New|- Color", "# 2.0", "# New|- Size", False),
        ("a.md", "# New|- Color", "- Shade", "# New|- Size", False),
        ("a.md", "# New", "", "# New|- Size", False),
    ],
)
def test_only_the_heading_of_a_removed_section_may_return(path, before, after, mine, expected):
    before, after, mine = ({path: AROUND.format(text.replace("|", "\n"))} for text in (before, after, mine))
    assert Meeting(before, after, mine).questions == ([] if expected else [path])


def test_a_rename_among_twin_files_alters_nothing():
    def write(folder, limit):
        return f"package {folder};\nclass Rules {{\n  int limit = {limit};\n  void check() {{}}\n}}\n"

    base = {f"{module}/old/A.java": write("old", 10) for module in "abc"}
    mine = dict.fromkeys(base) | {
        f"{name}/new/A.java": write("new", 77 if name == "c" else 10) for name in "cba"
    }
    assert not Meeting(base, {"c/old/A.java": write("old", 77)}, mine, has_notice=True).is_altered


@pytest.mark.parametrize("form", ["\0 {}", '<rect width="{}"/>\n'], ids=["binary", "numbers"])
def test_a_file_that_is_generated_again_needs_a_source_on_each_side(form):
    def is_altered(theirs, mine):
        base = {"chart.py": "width = 1\n", "shot": form.format(1)}
        return Meeting(base, theirs | {"shot": form.format(2)}, mine, has_notice=True).is_altered

    wider = {"chart.py": "width = 2\n"}
    red = {"colors.py": "shade = 9\n"}
    assert not is_altered(wider, red | {"shot": form.format(3)})
    assert is_altered(wider, red | {"shot": form.format(1)})
    assert is_altered(wider, red | {"shot": None})
    assert is_altered(wider, {"shot": form.format(3)})
    assert is_altered({}, red | {"shot": form.format(3)})


LINES = "".join(f"step({number})\n" for number in range(6))


@pytest.mark.parametrize(
    ("theirs", "mine", "expected"),
    [
        ({"a": None}, {"a": LINES}, True),
        ({"a": None}, {"a": "another(file)\n"}, False),
        ({"a": None}, {"a": LINES[: len(LINES) // 2]}, False),
        ({"a": ""}, {"a": None}, False),
        ({"a": None, "b": LINES}, {"a": LINES, "b": None}, True),
        ({"a": None, "b": LINES}, {"a": LINES}, True),
        ({"a": None, "b": LINES}, {"a": "from b import step\n"}, False),
        ({"a": None, "b": LINES}, {"c": LINES, "b": None}, False),
        ({"b": "\0 1"}, {"c": "\0 1", "b": None}, False),
        ({"b": ""}, {"b": None}, True),
        ({"a": LINES.replace("step(2)\n", "")}, {"a": None}, False),
        ({"a": Script(LINES)}, {"a": f"{LINES}stop()\n"}, True),
        ({"a": Script(LINES)}, {"a": Script(f"{LINES}stop()\n")}, False),
    ],
)
def test_a_change_of_a_whole_file_is_gone_only_if_the_old_state_is_back(theirs, mine, expected):
    assert Meeting({"a": LINES}, theirs, mine, has_notice=True).is_altered is expected


@pytest.mark.parametrize(
    ("resolved", "is_altered"),
    [
        ("def total(p, tax=0):\n  return sum(p) + tax\n", True),
        ("def total(p, tax=0, fee=0):\n  return sum(p) + tax - fee\n", False),
    ],
)
def test_an_agent_that_keeps_only_its_side_of_a_conflict_has_not_reworded_theirs(resolved, is_altered):
    base = {"a.py": "def total(p):\n  return sum(p)\n"}
    theirs = {"a.py": "def total(p, fee=0):\n  return sum(p) - fee\n"}
    own = {b"def total(p, tax=0):", b"return sum(p) + tax"}
    assert Meeting(base, theirs, {"a.py": resolved}, has_notice=True, own_sides=own).is_altered == is_altered
