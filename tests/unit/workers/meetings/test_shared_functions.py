"""Which functions of a merge both sides have changed, in every language whose syntax is known."""

from unittest.mock import patch

import pytest

from codeconvoy.workers.git.rebase.operation import MergeTerms, NetChange, put_on_base
from codeconvoy.workers.meetings import comparison
from codeconvoy.workers.meetings.shared_functions import (
    SourceFiles,
    find_shared_functions,
    may_share_functions,
)
from codeconvoy.workers.merge.object_store import file_entry
from tests.support.samples.handlers import find_shared_handlers


def shared(base, ours, theirs, *, by_rules=False):
    """Merge three sets of files. Return the shared functions, which must not depend on the order."""
    sides = [{path: text.encode() for path, text in files.items()} for files in (base, ours, theirs)]
    blobs = {file_entry(text).blob: text for files in sides for text in files.values()}
    old, *new = ({path: file_entry(text) for path, text in files.items()} for files in sides)
    found = []
    for first, second in ((1, 2), (2, 1)):
        terms = MergeTerms(by_rules, lambda path: None, follows_moves=True)
        tree = put_on_base(NetChange(old, new[second - 1]), new[first - 1], blobs.__getitem__, terms).tree
        assert tree.merged
        assert not tree.clashes
        versions = (SourceFiles(sides[side]) for side in (0, first, second))
        found.append([one.title for one in find_shared_functions(tree.merged, *versions)])
        assert not found[-1] or tree.moved_code or any(map(may_share_functions, tree.merged))
    assert found[0] == found[1]
    return found[0]


def in_file(path, text, ours, theirs, **options):
    """Each side is a list of replacements."""

    def edit(pairs):
        edited = text
        for old, new in zip(pairs[::2], pairs[1::2], strict=True):
            assert old in edited
            edited = edited.replace(old, new)
        return {path: edited}

    return shared({path: text}, edit(ours), edit(theirs), **options)


BODY = "first(1);\nmiddle();\nmore();\nlast(2);\n"
LANGUAGES = {
    "a.c": ("int price(void) {\n%s}\n", "price", "// %s"),
    "a.cpp": ("class Cart {\nint price() {\n%s}\n};\n", "Cart.price", "// %s"),
    "a.cs": ("class Cart {\nint Price() {\n%s}\n}\n", "Cart.Price", "// %s"),
    "a.go": ("package a\nfunc (c *Cart) Price() {\n%s}\n", "Price", "// %s"),
    "A.java": ("class Cart {\nint price() {\n%s}\n}\n", "Cart.price", "/* %s */"),
    "a.js": ("Cart.prototype.price = function () {\n%s};\n", "Cart.prototype.price", "// %s"),
    "a.kt": ("class Cart {\nfun price() {\n%s}\n}\n", "Cart.price", "// %s"),
    "a.php": ("<?php\nclass Cart {\nfunction price() {\n%s}\n}\n", "Cart.price", "// %s"),
    "a.py": ("class Cart:\n    def price(self):\n%s", "Cart.price", "# %s"),
    "a.rb": ("class Cart\ndef price\n%send\nend\n", "Cart.price", "# %s"),
    "a.rs": ("fn price() {\n%s}\n", "price", "// %s"),
    "a.swift": ("class Cart {\nfunc price() {\n%s}\n}\n", "Cart.price", "// %s"),
    "a.ts": ("export const price = () => {\n%s};\n", "price", "// %s"),
}


@pytest.mark.parametrize("path", LANGUAGES)
def test_two_edits_of_one_function_meet_and_a_comment_or_a_registration_does_not(path):
    frame, title, comment = LANGUAGES[path]
    text = frame % "".join(f"        {line}\n" for line in BODY.splitlines())
    assert in_file(path, text, ["(1)", "(3)"], ["(2)", "(4)"]) == [title]
    assert in_file(path, text, ["(1);", f"(1); {comment % 'why'}"], ["(2)", "(4)"]) == []
    assert in_file(path, text, ["(1);", "(1);\n        first(5);"], ["(2)", "(4)"]) == []


PRICE = '''import math


def price(order):
    """Return the price."""
    kinds = ["book", "pen"]
    rates = {"book": [7], "pen": [19]}
    total = base_fee(order, "small")
    for line in order.lines:
        if line.kind in kinds:
            total += line.cents * rates[line.kind][0]
            count(line)
    log("priced")
    check(order)
    audit(order)
    return round(total)


def base_fee(order, size):
    return 1
'''
VOUCHER = ["audit(order)", "audit(order, order.voucher)"]
TRIFLES = {
    "a docstring": ["Return the price", "Compute it"],
    "formatting": [
        'base_fee(order, "small")',
        "(\n        base_fee(\n            order, 'small',\n        )\n    )",
    ],
    "a variable's name": ["kinds", "sorts"],
    "a callee's name": ["base_fee", "least_fee"],
    "its own name": ["def price", "def cost"],
    "a list's entry": ['"book", "pen"]', '"book", "ink", "pen"]'],
    "a map's entry": ['"pen": [19]', '"pen": [19], "ink": [19]'],
    "an inner list's entry": ["[7]", "[7, 5]"],
    "a new inner function": [
        "    kinds = ",
        "    @cache\n    def helper():\n        return 1\n\n    kinds = ",
    ],
    "another function": ["return 1", "return 2"],
}
CHANGES = {
    "an early return": ["    kinds = ", "    if order.rate:\n        return 0\n    kinds = "],
    "a parameter": ["price(order)", "price(order, rate=1)"],
    "a decorator": ["def price", "@cache\ndef price"],
    "only the indentation": ["            count", "        count"],
    "only the precedence": ["line.cents * rates[line.kind][0]", "(line.cents * rates)[line.kind][0]"],
    "a string": ['"small"', '"large"'],
    "another callee": ["count(line)", "tally(line)"],
    "an argument": ['order, "small"', 'order, "small", 2'],
    "a removed entry": ['"book", "pen"]', '"book"]'],
    "a changed entry": ["[7]", "[5]"],
    "a call unlike its neighbours": ["count(line)", "count(line)\n            order.round(line)"],
}


@pytest.mark.parametrize("edit", TRIFLES)
def test_a_trifle_meets_nothing(edit):
    assert in_file("a.py", PRICE, TRIFLES[edit], VOUCHER) == []


@pytest.mark.parametrize("edit", CHANGES)
def test_a_change_meets_another(edit):
    assert in_file("a.py", PRICE, CHANGES[edit], VOUCHER) == ["price"]


def test_a_rename_meets_a_new_use_of_the_old_name():
    assert in_file("a.py", PRICE, [".kind", ".sort"], ["audit(order)", "audit(order.kind)"]) == ["price"]


def test_another_existing_name_in_all_uses_is_a_change():
    text = PRICE + "\n\ndef other():\n    return kinds, kinds, kinds, sizes\n"
    edit = ["    kinds = ", "    sizes = ", "in kinds", "in sizes"]
    assert in_file("a.py", text, edit, VOUCHER) == ["price"]


def test_the_same_edit_of_both_sides_is_no_meeting():
    ours = [*VOUCHER, "import math", "import os"]
    assert in_file("a.py", PRICE, ours, [*VOUCHER, "return 1", "return 2"]) == []


@pytest.mark.parametrize("path", ["tests/helpers.py", "test_price.py", "price.txt"])
def test_tests_and_unknown_languages_do_not_count(path):
    assert in_file(path, PRICE, CHANGES["a string"], VOUCHER) == []


def test_the_tests_inside_a_rust_file_do_not_count():
    text = f"#[cfg(test)]\nmod tests {{\nfn price() {{\n{BODY}}}\n}}\n"
    assert in_file("a.rs", text, ["(1)", "(3)"], ["(2)", "(4)"]) == []


ROUTES = """function routes(app) {
  const limit = 1;
  const read = (key) => {
    open(key);
    wait();
    pause();
    close(key);
  };
  app.get("/a", () => {
    begin(1);
    wait();
    pause();
    end(1);
  });
  // Writing
  app.put("/b", b);
  switch (limit) {
    case 1: return 1;
  }
}
"""
LIMIT = ["limit = 1", "limit = 2"]


@pytest.mark.parametrize(
    ("ours", "theirs", "titles"),
    [
        (["open(key)", "open(key, 1)"], ["close(key)", "close(key, 1)"], ["routes.read"]),
        (["begin(1)", "begin(2)"], ["end(1)", "end(2)"], ['app.get("/a", () => {']),
        (["close(key)", "close(key, 1)"], ["end(1)", "end(2)"], []),
        (["end(1)", "end(2)"], LIMIT, []),
        (["  switch", "  const write = () => 1;\n  switch"], LIMIT, []),
        (["  switch", "  function write() {}\n  switch"], LIMIT, []),
        (["  // Writing", '  app.post("/c", c);\n  // Writing'], LIMIT, []),
        (["  switch", "  app.lock(limit);\n  switch"], LIMIT, ["routes"]),
        (["return 1;\n", "return 1;\n    case 2: return 2;\n"], LIMIT, ["routes"]),
    ],
    ids=["named", "anonymous", "two inner", "outer", "closure", "helper", "route", "no route", "a new case"],
)
def test_only_the_innermost_function_counts(ours, theirs, titles):
    assert in_file("a.js", ROUTES, ours, theirs) == titles


@pytest.mark.parametrize(
    ("path", "frame", "field"),
    [
        ("a.py", "class A:\n    def __init__(self):\n%s", "self.b: int = 2"),
        ("a.ts", "class A {\n    constructor() {\n%s}\n}\n", "this.b = 2;"),
        ("A.java", "class A {\n    A() {\n%s}\n}\n", "this.b = 2;"),
        ("a.rb", "class A\n    def initialize\n%send\nend\n", "@b = 2"),
    ],
)
def test_a_new_field_in_a_constructor_is_no_change(path, frame, field):
    text = frame % "".join(f"        {line}\n" for line in BODY.splitlines())
    assert in_file(path, text, ["(1);", f"(1);\n        {field}"], ["last(2)", "last(4)"]) == []
    assert len(in_file(path, text, ["(1);", "(1);\n        check(2);"], ["last(2)", "last(4)"])) == 1


def test_a_new_field_in_another_method_is_a_change():
    assert in_file("a.py", PRICE, ["    kinds = ", "    self.paid = 1\n    kinds = "], VOUCHER) == ["price"]


def test_a_rule_and_the_comparison_name_an_assigned_function_once():
    text = "module.exports = function (a) {\n  first(a);\n  return 1;\n};\n"
    edits = (["  return", f"  {name}(a);\n  return"] for name in ("left", "right"))
    assert in_file("a.js", text, *edits, by_rules=True) == ["module.exports"]


def test_an_entry_of_a_rust_vector_is_no_change():
    text = f"fn price() {{\nlet a = vec![1, 2];\n{BODY}}}\n"
    assert in_file("a.rs", text, ["1, 2]", "1, 2, 3]"], ["last(2)", "last(4)"]) == []


FUNCTION = PRICE[PRICE.index("def price") : PRICE.index("\n\ndef base_fee")]
REST = PRICE.replace(FUNCTION, "")
EDITED = {"a.py": PRICE.replace(*VOUCHER)}


@pytest.mark.parametrize(("edit", "titles"), [(["", ""], []), (CHANGES["a string"], ["price"])])
def test_a_function_that_has_moved_meets_only_if_it_was_also_changed(edit, titles):
    moved = {"a.py": REST, "b.py": "from a import base_fee\n\n\n" + FUNCTION.replace(*edit)}
    assert shared({"a.py": PRICE}, moved, EDITED) == titles


def test_an_edit_that_follows_a_split_meets_in_the_new_helper():
    three = '    log("priced")\n    check(order)\n    audit(order)\n'
    steps = three + "    notify(order.customer)\n    store(order)\n"
    text = PRICE.replace(three, steps)
    split = {"a.py": text.replace(steps, "    record(order)\n"), "b.py": f"def record(order):\n{steps}"}
    assert shared({"a.py": text}, split, {"a.py": text.replace(*VOUCHER)}) == ["record"]


def test_a_rule_keeps_the_confirmation_of_a_registration():
    edits = (["audit(order)", f"audit(order)\n    audit({name})"] for name in ("math", "price"))
    assert in_file("a.py", PRICE, *edits, by_rules=True) == ["price"]


def test_a_class_that_a_rule_has_merged_is_named_even_without_a_function():
    text = "@dataclass\nclass Order:\n    a: int = 1\n\n    def f(self):\n        return 1\n"
    edits = (["a: int = 1", f"a: int = 1\n    {name}: str = '{name}'"] for name in "bc")
    assert in_file("a.py", text, *edits, by_rules=True) == ["Order"]


def test_a_function_that_is_too_deep_to_compare_counts():
    deep = ["round(total)", " + ".join(["total"] * 2000)]
    assert in_file("a.py", PRICE.replace(*deep), TRIFLES["a docstring"], VOUCHER) == ["price"]


def test_an_anonymous_function_is_read_once_and_compared_with_only_a_few():
    with (
        patch.object(comparison, "has_news", wraps=comparison.has_news) as compared,
        patch.object(comparison, "list_decorators", wraps=comparison.list_decorators) as read,
    ):
        assert len(find_shared_handlers(20)) == 20
    assert read.call_count <= 4 * 20
    assert compared.call_count <= 12 * 20


def test_a_rename_in_an_anonymous_function_is_no_meeting_even_if_that_name_is_its_rarest():
    handler = "use(() => {\n%s(1);\nmiddle();\nmore();\nif (last) %s(2);\nend(3);\nx = 4;\n});\n"
    text = handler % ("old", "old") + handler % ("log", "log")
    own = ("old(2);\nend(3);\nx = 4", "old(2);\nend(3);\nx = 1")
    assert in_file("a.js", text, ("old", "fresh"), own) == []
