"""The places that a message quotes, so that the agent need not look at its files."""

import pytest

from codeconvoy.workers.coding.wording.shared_places import (
    MAX_FUNCTION_LINES,
    MAX_PLACES_CHARS,
    MergedText,
    quote_places,
)

CONFLICT = b"<<<<<<< yours\nmine\n=======\ntheirs\n>>>>>>> others\n"


def go(*steps, between=0, other=b"1"):
    filler = b"".join(b"\tstep(%d)\n" % number for number in range(between))
    body = filler.join(b"\t%s\n" % step for step in steps)
    return b"package p\n\nfunc Serve() {\n%s}\n\nfunc Other() int {\n\treturn %s\n}\n" % (body, other)


def names(text):
    return [line for line in text.splitlines()[1:] if line and not line.startswith(" ")]


def test_a_function_that_both_have_changed_is_quoted_whole_and_no_other():
    merged = go(b"mine()", b"theirs()", between=20, other=b"2")
    file = MergedText(
        "a.go", merged, go(b"mine()", b"b()", between=20), go(b"a()", b"theirs()", between=20, other=b"2")
    )
    text = quote_places([file])
    assert names(text) == ["a.go:3-26"]
    assert "    \tmine()\n" in text
    assert "  + \ttheirs()\n" in text


def test_a_line_that_others_have_removed_makes_a_function_shared():
    file = MergedText("a.go", go(b"mine()", b"b()"), go(b"mine()", b"b()", b"c()"), go(b"a()", b"b()"))
    assert names(quote_places([file])) == ["a.go:3-6"]


def test_edits_of_different_functions_are_not_quoted():
    file = MergedText("a.go", go(b"mine()", other=b"2"), go(b"mine()"), go(b"a()", other=b"2"))
    assert quote_places([file]) == ""


def test_of_a_long_function_only_its_name_and_the_changed_lines_are_quoted():
    versions = ((b"mine()", b"theirs()"), (b"mine()", b"b()"), (b"a()", b"theirs()"))
    file = MergedText("a.go", *(go(*steps, between=MAX_FUNCTION_LINES) for steps in versions))
    text = quote_places([file])
    assert len(names(text)) == 2
    assert "func Serve" in text
    assert "step(50)" not in text


def test_code_comes_before_tests_and_changelogs():
    files = [
        MergedText(path, CONFLICT, b"mine\n", b"theirs\n") for path in ("CHANGES.md", "tests/a.py", "z.py")
    ]
    assert names(quote_places(files))[0] == "z.py:1-5"


def test_a_conflict_without_room_is_named():
    long = CONFLICT.replace(b"mine", b"x" * MAX_PLACES_CHARS)
    text = quote_places([MergedText("a.txt", long, b"", b""), MergedText("b.txt", CONFLICT, b"", b"")])
    assert "b.txt:1-5\n    <<<<<<< yours" in text
    assert text.endswith("both have worked: a.txt:1-5.")


@pytest.mark.parametrize(("call", "is_quoted"), [(b"Other()", True), (b"another()", False)])
def test_a_function_of_others_is_quoted_if_a_conflict_calls_it(call, is_quoted):
    filler = (b"step()",) * 10
    conflict = CONFLICT.replace(b"theirs", call)
    merged = go(b"HERE", *filler, other=b"2").replace(b"\tHERE\n", conflict)
    file = MergedText("a.go", merged, go(b"mine", *filler), go(call, *filler, other=b"2"))
    assert ("return 2" in quote_places([file])) == is_quoted


def test_only_the_ends_of_the_agent_s_own_long_side_are_quoted():
    mine = b"".join(b"mine %d\n" % number for number in range(100))
    text = quote_places([MergedText("a.txt", CONFLICT.replace(b"mine\n", mine), mine, b"theirs\n")])
    assert names(text) == ["a.txt:1-4", "a.txt:99-104"]
    assert "mine 99\n    =======\n    theirs" in text
