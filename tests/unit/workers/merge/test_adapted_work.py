"""Only an edit that can't have been written from memory counts as made from the lines of others."""

import pytest

from codeconvoy.workers.merge.adapted_work import find_renamed_names, is_adapted
from codeconvoy.workers.merge.gone_work import TextChange

FEE = "def fee(cart):|  check(cart)|  return cart.total * "
ADAPTED = {
    "a new caller": ("a", "a|f(old)", "a|f(new)"),
    "a changed caller": ("f(old)", "f(old, 1)", "f(new, 1)"),
    "a value in their function": ("", f"{FEE}2", f"{FEE}3"),
}
DOUBTFUL = {
    "a similar import": ("a", "a|from x.y import b", "a|from x.y import c"),
    "a similar entry": ("", "- Add a|- Add b|- Add c", "- Add a|- Add b|- Add d"),
    "a rename in the older line": ("f(old)", "f(old, 1)", "f(new)"),
    "their rename is taken back": ("f(new)", "f(old)", "f(new)"),
    "one of two callers is lost": ("a", "f(old)|a|f(old)", "f(new)|a"),
    "another hunk is lost": ("a|b = 1", "f(old)|a|b = 2", "f(new)|a|b = 1"),
    "a deleted caller is back": ("a|g(old, 1)", "f(old)|a", "f(new)|a|g(new, 1)"),
    "one value for another": ("b = 1", "b = 2", "b = 3"),
    "an older indentation": ("f(old)", "  f(old)", "f(new)"),
}


@pytest.mark.parametrize("case", ADAPTED | DOUBTFUL)
def test_each_rewritten_line_needs_a_proof(case):
    base, theirs, mine = (f"{text}|".replace("|", "\n").encode() for text in (ADAPTED | DOUBTFUL)[case])
    found = is_adapted(TextChange("a", base, theirs), TextChange("a", theirs, mine), {("old", "new")})
    assert found == (case in ADAPTED)


def test_only_names_in_older_lines_show_a_rename():
    edited = TextChange("a", b"f(old)\nb = 1\nimport theirs\n", b"f(new)\nb = 2\nimport mine\n")
    assert find_renamed_names(edited, b"f(old)\nb = 1\n") == {("old", "new")}
