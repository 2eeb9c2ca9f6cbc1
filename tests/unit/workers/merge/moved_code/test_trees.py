"""The rule `moves` among the other rules: imports, conflicts, copies and limits."""

import re

import pytest

from codeconvoy.workers.merge.lines.partial_merge import partial_merge
from codeconvoy.workers.merge.moved_code import following, trees
from codeconvoy.workers.merge.moved_code.deletions import describe_deletions
from codeconvoy.workers.merge.moved_code.import_lines import Import, add_import
from codeconvoy.workers.merge.sides import Sides
from tests.support.samples.moved_code import CART, MAIN, TAX, merge_projects, module

SHOP = {"shop.py": module(MAIN, CART, TAX)}
SPLIT = {"shop.py": module("from cart import Cart\n", MAIN, TAX), "cart.py": CART}
PACKAGE = {"shop/main.py": MAIN, "shop/cart.py": CART, "shop/tax.py": TAX}
TOTAL = "function total(prices: number[]) {\n  const sum = add(prices);\n  return sum;\n}\n"
SHOW = "export function show() {\n  console.log(total([]));\n}\n"
SCRIPT = {"shop.ts": f'import {{ add }} from "./math";\n\n{TOTAL}\n{SHOW}'}
SCRIPTS = {
    "shop.ts": f'import {{ total }} from "./cart/total";\n\n{SHOW}',
    "cart/total.ts": f'import {{ add }} from "../math";\n\nexport {TOTAL}',
}


def edited(files, old, new):
    return {path: text.replace(old, new) for path, text in files.items()}


def merged(base, mover, editor):
    files, tree = merge_projects(base, mover, editor)
    assert not tree.clashes
    assert "moves" in tree.rules
    assert merge_projects(base, editor, mover)[0] == files
    return files


def reasons(*versions):
    return {clash.path: clash.reason for clash in merge_projects(*versions)[1].clashes}


@pytest.mark.parametrize(
    ("mover", "path", "dots"),
    [({"shop.py": module(MAIN, CART), "tax.py": TAX}, "tax.py", "."), (PACKAGE, "shop/tax.py", "..")],
)
def test_a_new_import_follows_its_use(mover, path, dots):
    tax = TAX.replace("5", "RATE")
    editor = {"shop.py": module("from .rates import RATE\n", MAIN, CART, tax)}
    assert merged(SHOP, mover, editor) == {**mover, path: module(f"from {dots}rates import RATE\n", tax)}


def test_an_import_that_both_files_need_is_in_both():
    editor = {"shop.py": module("import math\n", SHOP["shop.py"].replace("print", "math.log"))}
    files, _ = merge_projects(SHOP, SPLIT, editor)
    assert all("import math\n" in files[path] for path in SPLIT)


def test_a_name_joins_the_import_of_its_module():
    def edit(files):
        return edited(edited(files, "{ add }", "{ add, round }"), "return sum", "return round(sum)")

    assert merged(SCRIPT, SCRIPTS, edit(SCRIPT)) == edit(SCRIPTS)


@pytest.mark.parametrize("edit", [("add", "plus"), ("/math", "/sums")])
def test_a_changed_import_follows(edit):
    assert merged(SCRIPT, SCRIPTS, edited(SCRIPT, *edit)) == edited(SCRIPTS, *edit)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ('"""Text."""\n\nx = 1\n', '"""Text."""\n\nimport os\n\nx = 1\n'),
        ("import io\r\nimport re\r\n", "import io\r\nimport os\r\nimport re\r\n"),
        ("from a import (\n    b,\n)\n", "import os\nfrom a import (\n    b,\n)\n"),
        ("from __future__ import annotations\n", "from __future__ import annotations\nimport os\n"),
    ],
)
def test_the_place_of_a_new_import(before, after):
    assert add_import(before, Import("import ", "os", "")) == after


@pytest.mark.parametrize(("base", "split", "name"), [(SHOP, SPLIT, "Cart"), (SCRIPT, SCRIPTS, "total")])
def test_the_mover_s_imports_get_the_new_name_of_a_definition(base, split, name):
    def rename(files):
        return {path: re.sub(rf"(?<!/)\b{name}\b", "renamed", text) for path, text in files.items()}

    assert merged(base, split, rename(base)) == rename(split)


def test_a_name_of_the_old_file_is_reported():
    assert reasons(SHOP, SPLIT, edited(SHOP, "10", "tax(10)")) == {
        "cart.py": "code has moved out of shop.py, and tax is used here, but defined in shop.py"
    }
    assert reasons(SCRIPT, SCRIPTS, edited(SCRIPT, "return sum", "return show()")) == {
        "cart/total.ts": "code has moved out of shop.ts, and show is used here, but defined in shop.ts"
    }


@pytest.mark.parametrize("edit", [("10", "self.tax"), ("rate", "tax")])
def test_an_attribute_or_a_variable_needs_no_import(edit):
    assert merged(SHOP, SPLIT, edited(SHOP, *edit)) == edited(SPLIT, *edit)


def test_edits_of_one_line_conflict_in_that_line_at_the_new_place():
    files, tree = merge_projects(SHOP, edited(SPLIT, "10", "20"), edited(SHOP, "10", "5"))
    [clash] = tree.clashes
    [region] = partial_merge(clash.sides).regions
    assert (clash.path, region.sides) == ("cart.py", (b"        rate = 20\n", b"        rate = 5\n"))
    assert files == {"shop.py": SPLIT["shop.py"]}


@pytest.mark.parametrize(
    ("line", "moved", "changed"),
    [("class Cart:", "class Basket(dict):", "class Trolley:"), ("return self.count + 4", "pass", "return 0")],
)
def test_a_rewritten_first_or_last_line_conflicts_at_the_new_place(line, moved, changed):
    assert list(reasons(SHOP, edited(SPLIT, line, moved), edited(SHOP, line, changed))) == ["cart.py"]


def test_an_edit_across_the_border_of_a_block_is_not_torn_apart():
    editor = edited(SHOP, "\n\ndef tax(amount):\n", "")
    assert reasons(SHOP, SPLIT, editor).keys() == {"shop.py"}


def test_the_other_rules_apply_at_the_new_place():
    mover = edited(SPLIT, "wrapping", "packing")
    assert merged(SHOP, mover, edited(SHOP, "10", "5")) == edited(mover, "10", "5")


def test_a_deleted_function_does_not_return_with_the_move():
    mover = {"shop.py": MAIN, "cart.py": module(CART, TAX)}
    assert merged(SHOP, mover, {"shop.py": module(MAIN, CART)}) == {"shop.py": MAIN, "cart.py": CART}


@pytest.mark.parametrize(
    ("editor", "is_deleted"),
    [
        ({"shop.py": module(MAIN, CART)}, True),
        ({"shop.py": module(MAIN, CART, TAX.replace("tax", "duty"))}, False),
        ({"shop.py": module(MAIN, CART, TAX.replace("    share = amount / 5\n", ""))}, False),
        ({"shop.py": module(MAIN, CART), "duty.py": TAX}, False),
        ({"shop.py": module(TAX, MAIN, CART)}, False),
        ({"shop.py": module(CART, TAX)}, False),
    ],
    ids=["deleted", "renamed", "shortened", "moved too", "reordered", "another one"],
)
def test_only_the_deletion_of_a_moved_function_is_a_conflict(editor, is_deleted):
    versions = (SHOP, {"shop.py": MAIN, "cart.py": module(CART, TAX)}, editor)
    files = {
        path: Sides(*(version[path].encode() if path in version else None for version in versions))
        for path in set().union(*versions)
    }
    assert list(describe_deletions(files)) == (["cart.py"] if is_deleted else [])


def test_a_new_function_stays_unless_its_file_is_gone():
    new = "def refund():\n    return 0\n"
    editor = {"shop.py": module(MAIN, CART.replace("10", "5"), new, TAX.replace("5", "4"))}
    assert new in merged(SHOP, SPLIT, editor)["shop.py"]
    assert new in merged(SHOP, PACKAGE, editor)["shop/cart.py"]


@pytest.mark.parametrize(
    "mover",
    [
        {**SPLIT, "basket.py": CART},
        {"shop.py": MAIN, "shop_old.py": SHOP["shop.py"]},
        {**edited(SHOP, '10\n        print("wrapping")', "7"), "basket.py": CART},
        {**SPLIT, "cart.py": CART + "<<<<<<< yours\na\n=======\nb\n>>>>>>> others\n"},
    ],
    ids=["two places", "backup", "copy", "markers"],
)
def test_an_edit_follows_only_to_the_one_new_place(mover):
    assert list(reasons(SHOP, mover, edited(SHOP, "10", "5"))) == ["shop.py"]


def test_code_that_both_sides_move_is_not_taken_for_deleted():
    other = {"shop.py": module("from basket import Cart\n", MAIN, TAX), "basket.py": CART}
    files, tree = merge_projects(SHOP, SPLIT, other)
    assert (files, len(tree.clashes)) == ({"cart.py": CART, "basket.py": CART}, 1)


@pytest.mark.parametrize(("owner", "limit"), [(trees, "MAX_FILES"), (following, "MAX_FILE_BYTES")])
def test_beyond_a_limit_the_conflict_is_an_ordinary_one(monkeypatch, owner, limit):
    monkeypatch.setattr(owner, limit, 1)
    assert list(reasons(SHOP, SPLIT, edited(SHOP, "10", "5"))) == ["shop.py"]
