"""Only a text that can't have been written from memory keeps, moves or adapts the lines of others."""

import pytest

from codeconvoy.workers.merge.concurrent.fate import Fate
from tests.support.agents.refactorings import PROJECT, Goal
from tests.support.samples.concurrent_work import Meeting

FEE = "def fee(cart):|  check(cart)|  log(cart)|  return cart.total * "
# Each case is a file before the change of others, after it, and as the agent has left it.
# In another file, the agent renames `old` to `new`.
ADAPTED = {
    "a new caller": ("a", "a|f(old)", "a|f(new)"),
    "a changed caller": ("f(old)", "f(old, 1)", "f(new, 1)"),
    "a further parameter": ("def f(a):", "def f(a, x=0):", "def f(a, y=1, x=0):"),
    "a line that is broken anew": ("", f"{FEE}2", f"{FEE}(|    2|  )"),
    "a total and a digest": ("n 1|h 1a2b3c4d|a", "n 2|h 2b3c4d5e|a|b", "n 3|h 3c4d5e6f|a|b|c"),
    "a generated total": ("# DO NOT EDIT|n 1", "# DO NOT EDIT|n 2", "# DO NOT EDIT|n 3"),
    "a line in which they have only renamed": ("f(x)|g(x)|h(x)", "f(y)|g(y)|h(y)", "f(y)|h(y)"),
    "a value in their function": ("", f"{FEE}2", f"{FEE}3"),
    "a name in their function": ("", f"{FEE}rate", f"{FEE}tax"),
    "a value beside their new line": ("n = 1|a", "n = 2|a|use(n)", "n = 5|a|use(n)"),
}
OVERWRITTEN = {
    "a similar import": ("a", "a|from x.y import b", "a|from x.y import c"),
    "a longer name": ("a", "a|pytest", "a|pytest-cov"),
    "a similar entry": ("", "- Add a|- Add b|- Add c", "- Add a|- Add b|- Add d"),
    "the same heading": ("", "## 1.2|### Bug fixes|- Mend colors", "## 1.2|### Bug fixes|- Mend sizes"),
    "the same import": ("a", "a|import os|import re", "a|import os"),
    "a similar second function": ("", f"import os||{FEE}2", f"import os||{FEE}2".replace("fee", "tax")),
    "a similar function": ("", f"{FEE}2", f"{FEE}2".replace("fee", "tax")),
    "another statement in their function": ("", f"{FEE}2", FEE.partition("return")[0] + "raise a.b * 2"),
    "a rename in the older line": ("f(old)", "f(old, 1)", "f(new)"),
    "their rename is taken back": ("f(new)", "f(old)", "f(new)"),
    "their rename in one line": ("f(x)|g(x)|h(x)", "f(y)|g(y)|h(y)", "f(y)|g(x, 1)|h(y)"),
    "another new name": ("f(x)|g(x)|h(x)", "f(y)|g(y)|h(y)", "f(z)|g(z)|h(z)"),
    "one of two callers is lost": ("a", "f(old)|a|f(old)", "f(new)|a"),
    "another hunk is lost": ("a|b = 1", "f(old)|a|b = 2", "f(new)|a|b = 1"),
    "a deleted caller is back": ("a|g(old, 1)", "f(old)|a", "f(new)|a|g(new, 1)"),
    "a deleted line is back, edited": ("a|g(b, c, d)", "f(old)|a", "f(new)|a|g(b, c, e)"),
    "one value for another": ("b = 1", "b = 2", "b = 3"),
    "the same words at another place": ("f(a, b)", "f(a + 1, b)", "f(a, b + 1)"),
    "the same line in another function": ("f:| a|g:| a", "f:| use(x)| a|g:| a", "f:| a|g:| use(x)| a"),
    "an older indentation": ("f(old)", "  f(old)", "f(new)"),
    "a generator without their input": ("n 1|h 1a2b3c4d|a", "n 2|h 2b3c4d5e|a|b", "n 2|h 3c4d5e6f|a|c"),
    "a generated number": ("# DO NOT EDIT|200,", "# DO NOT EDIT|200,|404,", "# DO NOT EDIT|200,|500,"),
}
CASES = ADAPTED | OVERWRITTEN


@pytest.mark.parametrize("case", CASES)
def test_each_rewritten_line_needs_a_proof(case):
    base, theirs, mine = ({"a": f"{text}|".replace("|", "\n")} for text in CASES[case])
    (trace,) = Meeting(base | {"b": "def old():\n"}, theirs, mine | {"b": "def new():\n"}).traces
    assert (trace.fate is Fate.ADAPTED) == (case in ADAPTED)
    assert trace.is_overwritten == (case in OVERWRITTEN)


def test_one_replaced_value_is_no_rename():
    older = "a = on\nb = on\nc = on\nd = off\n"
    mine = older.replace("a = on", "a = off")
    assert Meeting({"a": older}, {"a": f"{older}e = on\n"}, {"a": f"{mine}e = off\n"}).questions


def test_a_rename_may_cover_hundreds_of_their_lines():
    base = "job.func = None\n"
    theirs = base + "".join(f"assert job.func({number})\n" for number in range(800))
    meeting = Meeting({"a.py": base}, {"a.py": theirs}, {"a.py": theirs.replace("func", "action")})
    assert fates(meeting) == {Fate.ADAPTED}


def do(kind, files, method="cart_wrap"):
    return files | Goal(kind, "Cart", method, "prices").apply(files)


def fates(meeting):
    return {trace.fate for trace in meeting.traces}


EDITS = ("add", "repeat", "change", "delete", "method")
CART = "cart_wrap.py"


@pytest.mark.parametrize("kind", EDITS)
def test_a_move_takes_their_edit_along(kind):
    theirs = do(kind, PROJECT)
    moved = do("move", theirs)
    assert fates(Meeting(PROJECT, theirs, moved)) == {Fate.KEPT if kind == "delete" else Fate.ADAPTED}
    assert not Meeting(PROJECT, theirs, do("rename", moved)).questions
    assert not Meeting(PROJECT, theirs, moved | {"old.py": theirs["shop.py"]}).questions


def test_a_split_may_leave_nothing_of_the_file():
    theirs = do("add", PROJECT)
    parts = {f"{number}.py": f"{text}\n" for number, text in enumerate(theirs["shop.py"].split("\n\n"))}
    assert fates(Meeting(PROJECT, theirs, {"shop.py": None, **parts})) == {Fate.ADAPTED}


@pytest.mark.parametrize("kind", EDITS)
def test_work_from_memory_is_asked_for_whoever_has_moved_the_code(kind):
    edited = do(kind, PROJECT)
    moved = do("move", PROJECT)
    meeting = Meeting(PROJECT, edited, moved)
    assert (meeting.files, meeting.questions) == (moved, ["shop.py"])
    meeting = Meeting(PROJECT, moved, edited)
    assert (meeting.files, meeting.questions) == (moved | edited, ["shop.py"])


def test_a_file_from_memory_is_asked_for_although_git_could_merge_it():
    theirs = Goal("add", "Refund", "refund_wrap", "prices").apply(PROJECT)
    assert Meeting(PROJECT, theirs, do("move", PROJECT)).questions == ["shop.py"]


@pytest.mark.parametrize(("before", "after"), [("a|b|c|", "a||b|c|"), ("a||b|c|", "a|b|c|")])
def test_blank_lines_cost_no_question(before, after):
    base, theirs, mine = ({"a": text.replace("|", "\n")} for text in (before, after, f"{before}d|"))
    assert not Meeting(base, theirs, mine).questions


@pytest.mark.parametrize(("mine", "questions"), [("a|x|c|b|c|d|", []), ("x|b|c|d|", ["a"])])
def test_copied_lines_are_asked_for_only_if_they_are_gone(mine, questions):
    texts = ("a|b|c|d|", "a|b|c|b|c|d|", mine)
    assert Meeting(*({"a": text.replace("|", "\n")} for text in texts)).questions == questions


def test_a_copy_of_older_code_undoes_nothing():
    assert Meeting(PROJECT, do("add", PROJECT), {"copy.py": do("move", PROJECT)[CART]}).traces == []


@pytest.mark.parametrize("backup", ["old.py", "shop.py.bak"])
@pytest.mark.parametrize("kind", ["move", "rename"])
def test_a_backup_keeps_no_work(kind, backup):
    theirs = do("method", PROJECT)
    assert Meeting(PROJECT, theirs, do(kind, PROJECT) | {backup: theirs["shop.py"]}).questions


def test_a_deleted_line_does_not_return_with_a_move_inside_the_file():
    theirs = do("delete", PROJECT)
    assert Meeting(PROJECT, theirs, do("reorder", PROJECT)).questions == ["shop.py"]


def test_code_that_both_sides_have_moved_is_not_doubled_without_a_notice():
    assert Meeting(PROJECT, do("move", PROJECT), do("move", PROJECT, "cart_post")).questions
    assert Meeting(PROJECT, do("move", PROJECT), do("reorder", PROJECT)).questions


@pytest.mark.parametrize("kind", ["change", "delete"])
def test_moved_lines_are_not_the_work_of_the_mover(kind):
    renamed = do("rename", PROJECT)
    moved = do("move", renamed)
    assert not Meeting(PROJECT, renamed, moved, do(kind, moved)).questions
    assert Meeting(PROJECT, renamed, moved, {CART: "from fees import surcharge\n"}).questions


@pytest.mark.parametrize("kind", ["add", "delete"])
def test_work_that_a_third_agent_has_moved_stays_its_author_s(kind):
    edited = do(kind, PROJECT)
    moved = do("move", edited)
    meeting = Meeting(PROJECT, edited, moved, {CART: do("move", PROJECT)[CART]})
    assert meeting.questions == [CART]
    assert [trace.version.change for trace in meeting.traces if trace.fate is Fate.GONE] == [1]


def test_the_imports_of_moved_code_may_change_with_it():
    moved = do("move", PROJECT)
    moved[CART] = f"from shop import tax\n{moved[CART]}"
    assert fates(Meeting(PROJECT, moved, {CART: moved[CART].partition("\n")[2]})) == {Fate.ADAPTED}


def test_a_folder_from_a_copy_does_not_move_code_back():
    moved = do("move", PROJECT)
    assert Meeting(PROJECT, moved, PROJECT | {CART: None}).questions
