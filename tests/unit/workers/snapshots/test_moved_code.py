"""What an agent's files hold if one side has moved code that the other has edited, in both roles."""

from textwrap import indent

import pytest

from codeconvoy.workers.merge.moved_code import trees
from tests.support.samples.moved_code import CART, MAIN, TAX, module, twin_modules
from tests.support.worlds.move_world import MoveWorld

LIMIT = "MOST_ITEMS = 100\n"
SHOP = {"shop.py": module(LIMIT, MAIN, CART, TAX)}
PACKAGE = {"shop/main.py": module(MAIN, LIMIT), "shop/cart.py": CART, "shop/tax.py": TAX}
SPLIT = {"shop.py": module(LIMIT, MAIN, TAX), "cart.py": CART}
HELPER = "def refuse(amount):\n    raise ValueError(amount)\n"


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    return MoveWorld(tmp_path_factory.mktemp("world"))


class Roles:
    """Merges with the agent as the editor, or as the mover."""

    def __init__(self, world, is_editor):
        self.world = world
        self.is_editor = is_editor

    def merge(self, base, mover, editor, **options):
        return self.world.merge(base, *((mover, editor) if self.is_editor else (editor, mover)), **options)

    def conflict(self, edited, moved=""):
        mine, others = (edited, moved) if self.is_editor else (moved, edited)
        return f"<<<<<<< yours\n{mine}=======\n{others}>>>>>>> others\n"


@pytest.fixture(params=["editor", "mover"])
def roles(world, request):
    return Roles(world, request.param == "editor")


def edited(files, old, new):
    return {path: text.replace(old, new) for path, text in files.items()}


@pytest.mark.parametrize("position", range(1, 5))
def test_a_new_helper_goes_with_the_code_that_uses_it(roles, position):
    tax = TAX.replace("round", "refuse")
    parts = [LIMIT, MAIN, CART, tax]
    parts.insert(position, HELPER)
    files, move = roles.merge(SHOP, PACKAGE, {"shop.py": module(*parts)})
    assert files == {**PACKAGE, "shop/tax.py": module(tax, HELPER) if position == 4 else module(HELPER, tax)}
    assert not move.conflicts


@pytest.mark.parametrize("is_above", [True, False])
def test_a_helper_does_not_get_into_what_the_mover_has_added_to_its_user(roles, is_above):
    def add_helper(tax):
        return module(*(HELPER, tax.replace("/ 5", "/ refuse(5)"))[:: 1 if is_above else -1])

    wrapped = f"@cached\n{TAX}\n    # Never reached.\n    raise SystemExit\n"
    editor = {"shop.py": module(LIMIT, MAIN, CART, add_helper(TAX))}
    files, _ = roles.merge(SHOP, {**PACKAGE, "shop/tax.py": wrapped.replace("\n", "\r\n")}, editor)
    assert files == {**PACKAGE, "shop/tax.py": add_helper(wrapped).replace("\n", "\r\n")}


def test_a_helper_follows_into_a_file_that_exists(roles):
    base = {**SHOP, "fees.py": "FEE = 2\n"}
    mover = {"shop.py": module(LIMIT, MAIN, CART), "fees.py": module("FEE = 2\n", TAX)}
    tax = TAX.replace("round", "refuse")
    files, _ = roles.merge(base, mover, {**base, "shop.py": module(LIMIT, HELPER, MAIN, CART, tax)})
    assert files == {**mover, "fees.py": module("FEE = 2\n", HELPER, tax)}


def test_a_helper_is_not_pasted_between_two_methods(roles):
    mover = {"desk.py": "class Desk:\n" + indent(f"{TAX}\n{MAIN}", "    "), "cart.py": module(CART, LIMIT)}
    editor = {"shop.py": module(LIMIT, MAIN, CART, TAX.replace("round", "refuse"), HELPER)}
    files, move = roles.merge(SHOP, mover, editor)
    assert files == {**edited(mover, "round", "refuse"), "cart.py": module(CART, HELPER, LIMIT)}
    assert list(move.unmarked) == ["desk.py"]


def test_a_new_method_of_a_deleted_class_goes_with_its_neighbour(roles):
    wrap, ship = CART.removeprefix("class Cart:\n").split("\n\n")
    clear = "\n    def clear(self):\n        self.count = 0\n"
    mover = {
        "a.py": f"class Wrapper:\n    pass\n\n\nif True:\n{wrap}\n",
        "b.py": module(MAIN, TAX, f"if 1:\n{ship}"),
    }
    files, move = roles.merge(SHOP, mover, edited(SHOP, CART, CART + clear))
    assert (files, move.conflicts) == ({**mover, "b.py": mover["b.py"] + clear}, {})


def test_a_function_without_a_user_goes_with_the_first_moved_one(roles):
    main = MAIN.replace("print", "repr")
    files, move = roles.merge(SHOP, PACKAGE, {"shop.py": module(LIMIT, HELPER, main, CART, TAX)})
    assert (files, move.conflicts) == ({**PACKAGE, "shop/main.py": module(HELPER, main, LIMIT)}, {})


def test_a_helper_leaves_a_file_that_stays_unless_that_uses_it_too(roles):
    cart = CART.replace("10", "refuse(10)")
    files, move = roles.merge(SHOP, SPLIT, {"shop.py": module(LIMIT, HELPER, MAIN, cart, TAX)})
    assert (files, move.conflicts) == ({**SPLIT, "cart.py": module(HELPER, cart)}, {})
    tax = TAX.replace("round", "refuse")
    files, move = roles.merge(SHOP, SPLIT, {"shop.py": module(LIMIT, HELPER, MAIN, cart, tax)})
    assert files == {"shop.py": module(LIMIT, HELPER, MAIN, tax), "cart.py": cart}
    assert move.unmarked == {
        "cart.py": "code has moved out of shop.py, and refuse is used here, but defined in shop.py"
    }


def test_only_the_edit_that_could_not_follow_is_between_markers(roles):
    files, move = roles.merge(SHOP, PACKAGE, edited(edited(SHOP, "100", "500"), "/ 5", "/ 4"))
    conflict = roles.conflict("MOST_ITEMS = 500\n", LIMIT)
    assert files == edited(edited(PACKAGE, LIMIT, conflict), "/ 5", "/ 4")
    assert (list(move.conflicts), move.refusals, move.stranded) == (["shop/main.py"], {}, ())


def test_a_file_that_stays_gets_no_markers_for_code_that_has_left_it(roles):
    mover = {"shop.py": module(MAIN, TAX), "cart.py": module(CART, LIMIT)}
    files, move = roles.merge(SHOP, mover, edited(edited(SHOP, "100", "500"), "/ 5", "/ 4"))
    assert files == edited(edited(mover, LIMIT, roles.conflict("MOST_ITEMS = 500\n", LIMIT)), "/ 5", "/ 4")
    assert list(move.conflicts) == ["cart.py"]


def test_a_file_that_stays_keeps_its_own_conflict(roles):
    mover = {"shop.py": module(MAIN, TAX.replace("5", "6")), "cart.py": module(CART, LIMIT)}
    files, move = roles.merge(SHOP, mover, edited(edited(SHOP, "100", "500"), "/ 5", "/ 4"))
    conflict = roles.conflict("    share = amount / 4\n", "    share = amount / 6\n")
    assert files["shop.py"] == module(MAIN, TAX.replace("    share = amount / 5\n", conflict))
    assert move.conflicts.keys() == mover.keys()


def test_an_edit_of_dropped_code_is_quoted_with_the_import_that_it_needs(roles):
    base = {"shop.py": module("import math\n", SHOP["shop.py"])}
    mover = {"shop/main.py": module(LIMIT, MAIN), "shop/cart.py": CART}
    line = "    return math.floor(share * self.count)\n"
    base = edited(base, "MOST_ITEMS", "MOST")
    files, move = roles.merge(base, mover, edited(base, "    return round(share)\n", line))
    assert files == {**mover, "shop/cart.py": roles.conflict(line) + CART}
    diff = f"     share = amount / 5\n-    return round(share)\n+{line}"
    assert move.stranded == (("shop.py", roles.is_editor, diff, "shop/cart.py", 1),)
    assert move.refusals == {
        "shop/cart.py": "code has moved out of shop.py, and the import of math is missing"
    }


def test_a_deletion_that_could_not_follow_leaves_something_to_decide(roles):
    mover = edited(PACKAGE, "100", "200")
    files, move = roles.merge(SHOP, mover, {"shop.py": module(MAIN, CART, TAX.replace("5", "4"))})
    mover = edited(mover, "/ 5", "/ 4")
    [edit] = move.stranded
    assert edit.diff.startswith(f"-{LIMIT}")
    assert files == {**mover, edit.path: roles.conflict(edit.diff) + mover[edit.path]}


def test_an_edit_across_the_border_of_moved_code_is_quoted_at_that_code(roles):
    last = "        return self.count + 4\n"
    joined = "        amount = self.weigh()\n    if amount:\n"
    mover = {"shop.py": module(LIMIT, MAIN), "cart.py": CART, "tax.py": TAX}
    files, move = roles.merge(SHOP, mover, edited(SHOP, f"{last}\n\ndef tax(amount):\n", joined))
    assert files == {**mover, "cart.py": CART.replace(last, roles.conflict(joined) + last)}
    [edit] = move.stranded
    assert (edit.path, edit.line, list(move.conflicts)) == ("cart.py", 8, ["cart.py"])
    assert "-def tax(amount):\n+        amount" in edit.diff


@pytest.mark.parametrize("added", ["# At most.\n", "FEWEST = 1\n\n\n"])
def test_lines_above_a_moved_line_are_marked_at_it_unless_they_are_a_definition(roles, added):
    base = {"shop.py": module(MAIN, LIMIT, TAX, CART)}
    mover = {"shop.py": module(MAIN, TAX.replace("5", "6")), "cart.py": module(CART, LIMIT)}
    files, _ = roles.merge(base, mover, edited(edited(base, LIMIT, added + LIMIT), "/ 5", "/ 4"))
    is_comment = added.startswith("#")
    assert (added in files["shop.py"]) != is_comment
    assert files["cart.py"] == module(CART, (roles.conflict(added) if is_comment else "") + LIMIT)


def test_a_deleted_file_with_markers_is_set_aside_whole(world):
    parts = {"a.py": MAIN, "b.py": TAX, "c.py": HELPER}
    base = {"shop.py": module(*parts.values())}
    marked = "<<<<<<< yours\nA = 1\n=======\nA = 2\n>>>>>>> others\n" + base["shop.py"]
    assert world.merge(base, parts, {"shop.py": marked})[0] == {**parts, "shop.py~yours": marked}


def test_without_a_check_a_merge_that_git_can_do_needs_nobody(roles):
    assert not roles.merge(SHOP, SPLIT, {"shop.py": module(LIMIT, MAIN, TAX)}, has_check=False)[1].conflicts


def test_markers_are_never_drawn_into_markers(roles):
    mover = edited(PACKAGE, "input()", "ask()")
    files, _ = roles.merge(SHOP, mover, edited(edited(SHOP, "100", "500"), "input()", "read()"))
    options = roles.conflict("    options = read()\n", "    options = ask()\n")
    main = MAIN.replace("    options = input()\n", options)
    assert files["shop/main.py"] == module(main, roles.conflict("MOST_ITEMS = 500\n", LIMIT))


def test_a_new_import_of_go_comes_out_in_the_file_that_needs_it(roles):
    head = 'package shop\n\nimport (\n\t"fmt"\n)\n\n'
    show = "func Show(price int) {\n\ttext := fmt.Sprint(price)\n\tprintln(text)\n}\n"
    name = "func Name(code int) string {\n\tlabel := fmt.Sprint(code)\n\treturn label\n}\n"
    base = {"shop.go": f"{head}{show}\n{name}"}
    mover = {"items/a.go": head + show, "items/b.go": head + name}
    change = ("return label", "return strings.ToUpper(label)")
    files, move = roles.merge(base, mover, edited(edited(base, *change), '"fmt"\n', '"fmt"\n\t"strings"\n'))
    assert files.keys() == mover.keys()
    assert change[1] in files["items/b.go"]
    assert '\t"strings"\n' in files["items/b.go"]
    assert list(move.conflicts) == ["items/b.go"]


def test_without_a_check_the_agent_confirms_what_has_followed(roles):
    notes = "".join(f"Note {number}.\n" for number in range(9))
    base = {**SHOP, "old.txt": notes}
    mover = {**PACKAGE, "new.txt": notes}
    editor = edited(edited(base, "/ 5", "/ 4"), "Note 1", "Hint 1")
    files, move = roles.merge(base, mover, editor, has_check=False)
    assert files == edited(edited(mover, "/ 5", "/ 4"), "Note 1", "Hint 1")
    assert list(move.conflicts) == list(move.refusals) == list(move.unmarked) == ["shop/tax.py"]
    assert not move.moved_code, "that would need a check"


def test_a_file_that_is_only_deleted_stays_a_conflict(world):
    files, move = world.merge(SHOP, {}, edited(SHOP, "100", "500"))
    assert (list(files), list(move.conflicts), move.successors) == (["shop.py~yours"], ["shop.py"], {})


@pytest.mark.parametrize(
    ("mover", "successors"),
    [
        (PACKAGE, ("shop/cart.py", "shop/main.py", "shop/tax.py")),
        (SPLIT, ("cart.py",)),
        ({"store.py": SHOP["shop.py"]}, ("store.py",)),
    ],
)
def test_successors_are_named_also_if_nobody_has_edited_the_code(roles, mover, successors):
    assert roles.merge(SHOP, mover, {**SHOP, "new.py": "x = 1\n"})[1].successors == {"shop.py": successors}


def test_a_copy_and_a_new_order_have_no_successors(world, monkeypatch):
    assert not world.merge(SHOP, {"shop.py": module(TAX, LIMIT, MAIN, CART), "a.py": CART}, SHOP)[
        1
    ].successors
    monkeypatch.setattr(trees, "MAX_FILES", 1)
    assert not world.merge(SHOP, SPLIT, SHOP)[1].successors


def test_twin_files_are_followed_within_their_module(roles):
    base, renamed, editor, both = twin_modules()
    files, move = roles.merge(base, renamed, editor)
    assert files == both
    assert move.successors == {path: (path.replace("io/acme", "org/tidy"),) for path in base}


@pytest.mark.parametrize("line", ["return self.refuse", '"""See refuse."""', "def refuse(self): ..."])
def test_a_new_function_stays_if_the_moved_code_only_has_its_name(roles, line):
    cart = CART.replace('print("wrapping")', line)
    files, move = roles.merge(SHOP, SPLIT, {"shop.py": module(LIMIT, HELPER, MAIN, cart, TAX)})
    assert (files, move.conflicts) == ({"shop.py": module(LIMIT, HELPER, MAIN, TAX), "cart.py": cart}, {})


def test_a_new_class_follows_a_quoted_annotation(roles):
    cart = CART.replace("wrap(self)", 'wrap(self, paper: "list[Paper]")')
    paper = "class Paper:\n    pass\n"
    files, move = roles.merge(SHOP, SPLIT, {"shop.py": module(LIMIT, paper, MAIN, cart, TAX)})
    assert (files, move.conflicts) == ({**SPLIT, "cart.py": module(paper, cart)}, {})


def test_a_helper_stays_with_the_names_that_it_needs_unless_the_new_file_has_them(roles):
    helper = HELPER.replace("(amount)\n", "(MOST_ITEMS)\n")
    cart = CART.replace("10", "refuse(10)")
    editor = {"shop.py": module(LIMIT, helper, MAIN, cart, TAX)}
    files, move = roles.merge(SHOP, SPLIT, editor)
    assert files == {"shop.py": module(LIMIT, helper, MAIN, TAX), "cart.py": cart}
    assert list(move.unmarked) == ["cart.py"]
    own = "MOST_ITEMS = 7\n"
    files, move = roles.merge(SHOP, {**SPLIT, "cart.py": module(own, CART)}, editor)
    assert (files, move.conflicts) == ({**SPLIT, "cart.py": module(own, helper, cart)}, {})


@pytest.mark.parametrize("line", ["rate = 10", "options = input()"], ids=["moved", "staying"])
def test_an_import_that_the_mover_has_pruned_returns_for_an_edit(roles, line):
    head = "import datetime\nimport logging\nfrom typing import Callable, List\n"
    pruned = head.replace("Callable, ", "")
    base = {"shop.py": module(head, MAIN, CART, TAX)}
    mover = {"cart.py": module(pruned, CART, TAX), "shop.py": module("from typing import List\n", MAIN)}
    change = (line, line.replace(" =", ": Callable ="))
    files, move = roles.merge(base, mover, edited(edited(base, *change), "/ 5", "/ 4"))
    [path] = (path for path, text in mover.items() if line in text)
    restored = mover[path].replace("import List", "import Callable, List").replace(*change)
    assert (files, move.conflicts) == (edited({**mover, path: restored}, "/ 5", "/ 4"), {})


@pytest.mark.parametrize(
    ("path", "head", "use"),
    [("shop.py", "import math\n", "math.pi\n"), ("shop.js", 'import { pi } from "./math";\n', "pi();\n")],
)
def test_a_clean_merge_that_lacks_a_name_has_no_markers(roles, path, head, use):
    body = "print(1)\nprint(2)\n"
    files, move = roles.merge({path: head + body}, {path: body}, {path: head + body + use})
    assert files == {path: body + use}
    assert list(move.conflicts) == list(move.refusals) == list(move.unmarked) == [path]


def test_a_clean_merge_that_does_not_parse_has_markers(roles):
    body = "a = 1\nb = 2\n"
    files, move = roles.merge(*({"a.toml": text} for text in (body, f"[c]\n{body}", f"{body}[c]\n")))
    assert "<<<<<<< yours" in files["a.toml"]
    assert (list(move.refusals), move.unmarked) == (["a.toml"], {})
