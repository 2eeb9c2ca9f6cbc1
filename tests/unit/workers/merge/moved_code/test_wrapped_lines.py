"""One side puts some lines into an `if` or a `try`. The other side's code around them keeps its depth."""

from textwrap import indent

import pytest

from codeconvoy.workers.merge.lines.text_merge import mark_text
from codeconvoy.workers.merge.moved_code.following import rewrite_sides
from codeconvoy.workers.merge.sides import Sides
from tests.support.samples.moved_code import CART, MAIN, merge_projects, module

HEAD = "def show(source, separator):\n"
READ = (
    "    source.seek(0)\n    rows = source.readlines()\n    table = [row.split(separator) for row in rows]\n"
)
PRINT = "    print(format_table(table))\n    source.close()\n"
SELECT = "    table = select_columns(table)\n"
HELPER = "def select_columns(table):\n    return [cells[:2] for cells in table]\n"
READ_CSV = (
    "def show(source, separator, is_csv):\n    if is_csv:\n        table = read_csv(source)\n    else:\n"
    + indent(READ, "    ")
)

in_both_orders = pytest.mark.parametrize("step", [1, -1])


def show_to_agent(base, sides):
    """Return the lines of the merged file, with any conflict markers."""
    given = Sides(*(text.encode() for text in (base, *sides)))
    rewritten = rewrite_sides({"show.py": given})[0].get("show.py", given)
    return mark_text(rewritten, "diff3").content.decode().splitlines(keepends=True)


@in_both_orders
def test_a_further_step_is_not_put_into_the_other_sides_branch(step):
    """Moves are followed only if the ordinary merge has a conflict, here in another file."""
    texts = (HEAD + READ, READ_CSV, HEAD + READ + SELECT)
    base, *sides = (
        {"show.py": module(MAIN, text + PRINT), "version": f"{number}\n"} for number, text in enumerate(texts)
    )
    files, tree = merge_projects(base, *sides[::step])
    assert [clash.path for clash in tree.clashes] == ["version"]
    assert files == {"show.py": module(MAIN, READ_CSV + SELECT + PRINT)}


@in_both_orders
def test_a_conflict_shows_a_new_helper_once_and_at_its_own_depth(step):
    base = module(MAIN, HEAD + READ + PRINT)
    editor = module(MAIN, HELPER, HEAD.replace("):", ", columns):") + READ + SELECT + PRINT)
    lines = show_to_agent(base, [module(MAIN, READ_CSV + PRINT), editor][::step])
    for line in (HELPER + SELECT + PRINT).splitlines(keepends=True):
        assert lines.count(line) == 1


@in_both_orders
def test_a_function_below_the_wrapped_lines_is_not_nested(step):
    start = HEAD + "    announce(source)\n"
    mover = start + "    with lock:\n" + indent(READ + PRINT, "    ")
    editor = module(start + READ + PRINT.replace("source.close()", "release(source, now=True)"), HELPER)
    lines = show_to_agent(start + READ + PRINT, [mover, editor][::step])
    assert f"\n{HELPER}" in "".join(lines)


@in_both_orders
def test_an_edit_of_the_wrapped_lines_follows_them(step):
    texts = (HEAD + READ, READ_CSV.replace(", is_csv", ""), HEAD + READ.replace("readlines", "splitlines"))
    base, mover, editor = ({"show.py": module(MAIN, text + PRINT)} for text in texts)
    files, _ = merge_projects(base, *[mover, editor][::step])
    assert files == {"show.py": mover["show.py"].replace("readlines", "splitlines")}


@in_both_orders
def test_lines_that_both_sides_wrap_are_indented_once(step):
    sides = [
        HEAD + "    try:\n" + indent(READ + PRINT, "    ") + f"    except {error}:\n        pass\n"
        for error in ("OSError", "ValueError")
    ]
    shown = "".join(show_to_agent(HEAD + READ + PRINT, sides[::step]))
    assert "    try:\n" + indent(READ + PRINT, "    ") in shown


@in_both_orders
def test_a_function_between_two_wrapped_places_is_not_nested(step):
    first = "def close(source, table):\n"
    mover = module(first + "    with lock:\n" + indent(PRINT, "    "), READ_CSV)
    editor = module(first + PRINT, HELPER, HEAD + READ)
    lines = show_to_agent(module(first + PRINT, HEAD + READ), [mover, editor][::step])
    assert f"\n{HELPER}" in "".join(lines)


@in_both_orders
@pytest.mark.parametrize("target", ["show.py", "tables.py"])
def test_a_new_helper_still_goes_along_with_a_whole_function(target, step):
    def move(*definitions):
        if target == "show.py":
            return {target: module(*definitions, MAIN, CART)}
        return {"show.py": module(MAIN, CART), target: module(*definitions).replace(HEAD, f"@timed\n{HEAD}")}

    old = HEAD + READ + PRINT
    new = HEAD + READ + SELECT + PRINT
    sides = [move(old), {"show.py": module(MAIN, CART, HELPER, new)}]
    files, _ = merge_projects({"show.py": module(MAIN, CART, old)}, *sides[::step])
    assert files == move(HELPER, new)
