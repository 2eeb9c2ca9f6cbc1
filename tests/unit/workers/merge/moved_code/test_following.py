"""An edit is merged at the place to which the other side has moved the code."""

from textwrap import indent

import pytest

from codeconvoy.workers.merge.lines.text_merge import mark_text
from codeconvoy.workers.merge.moved_code.following import rewrite_sides
from codeconvoy.workers.merge.sides import Sides
from tests.support.samples.moved_code import CART, MAIN, TAX, module

OTHER = "def other():\n    return None\n"
SHOP = {"shop": module(MAIN, CART, TAX), "util": OTHER}


def merge_once(*versions):
    files = {
        path: Sides(*(side[path].encode() if path in side else None for side in versions))
        for path in sorted(set().union(*versions))
    }
    merged = {}
    for path, sides in {**files, **rewrite_sides(files)[0]}.items():
        if sides.base in sides[1:]:
            merged[path] = sides.ours if sides.base == sides.theirs else sides.theirs
        else:
            merged[path] = mark_text(sides, "diff3").content
    return {path: text.decode() for path, text in merged.items() if text is not None}


def merge(base, mover, editor):
    merged = merge_once(base, mover, editor)
    assert merge_once(base, editor, mover) == merged
    return merged


MOVES = {
    "new file": lambda cart: {**SHOP, "shop": module(MAIN, TAX), "cart": cart},
    "three files": lambda cart: {**SHOP, "shop": MAIN, "cart": cart, "tax": TAX},
    "package": lambda cart: {"util": OTHER, "s/main": MAIN, "s/cart": cart, "s/tax": TAX},
    "end of a file": lambda cart: {"shop": module(MAIN, TAX), "util": module(OTHER, cart)},
    "top of a file": lambda cart: {"shop": module(MAIN, TAX), "util": module(cart, OTHER)},
    "same file": lambda cart: {**SHOP, "shop": module(TAX, MAIN, cart)},
    "indented": lambda cart: {**SHOP, "shop": module(MAIN, TAX), "cart": "if x:\n" + indent(cart, "\t")},
    "crlf": lambda cart: {**SHOP, "shop": module(MAIN, TAX), "cart": cart.replace("\n", "\r\n")},
    "no last newline": lambda cart: {**SHOP, "shop": module(MAIN, TAX), "cart": cart.rstrip()},
    "export": lambda cart: {**SHOP, "shop": module(MAIN, TAX), "cart": cart.replace("class", "export class")},
    "backup": lambda cart: {**SHOP, "shop": MAIN, "cart": module(cart, TAX), "shop.bak": SHOP["shop"]},
    "copy": lambda cart: {**SHOP, "shop": module(MAIN, TAX), "cart": cart, "before": SHOP["shop"]},
}
EDITS = {
    "line": CART.replace("10", "5"),
    "first line": CART.replace("Cart", "Cart(Base)"),
    "rename": CART.replace("self", "this"),
    "deletion": CART.replace('        print("wrapping")\n', ""),
    "last method deleted": CART[: CART.index("\n    def ship")],
    "method": CART + "\n    def clear(self):\n        self.count = 0\n",
    "decorator": "@final\n" + CART,
}


@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.parametrize("move", MOVES)
def test_the_result_is_that_of_editing_first_and_then_moving(move, edit):
    editor = {**SHOP, "shop": module(MAIN, EDITS[edit], TAX)}
    assert merge(SHOP, MOVES[move](CART), editor) == MOVES[move](EDITS[edit])
