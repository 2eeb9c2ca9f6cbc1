"""The places that a message quotes, so that the agent need not look at its files."""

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


def test_a_shared_function_is_quoted_whole_with_the_author_of_each_line():
    merged = go(b"mine()", b"theirs()", b"both(1, 2)", between=10, other=b"2")
    yours = go(b"mine()", b"b()", b"both(1)", between=10)
    others = go(b"a()", b"theirs()", b"both(2)", between=10, other=b"2")
    text = quote_places([MergedText("a.go", merged, yours, others, [range(2, 27)])])
    assert names(text) == ["a.go:3-27"]
    marked = [line for line in text.splitlines()[3:] if line[2] != " "]
    assert marked == ["  > \tmine()", "  + \ttheirs()", "  * \tboth(1, 2)"]


def test_an_own_line_that_has_followed_its_code_is_not_marked_as_theirs():
    steps = b"".join(b"    step(%d)\n" % number for number in range(5))
    yours = b"def f():\n    first()\n    mine()\n" + steps
    others = b"def f():\n    g()\n%s\n\ndef g():\n    first()\n" % steps
    text = quote_places([MergedText("a.py", others + b"    mine()\n", yours, others, [range(9, 12)])])
    assert text.endswith("  + def g():\n        first()\n  >     mine()")


def test_other_functions_are_not_quoted():
    file = MergedText("a.go", go(b"mine()", other=b"2"), go(b"mine()"), go(b"a()", other=b"2"))
    assert quote_places([file]) == ""


def test_of_a_long_function_only_the_changed_lines_are_quoted():
    versions = ((b"mine()", b"theirs()"), (b"mine()", b"b()"), (b"a()", b"theirs()"))
    texts = (go(*steps, between=MAX_FUNCTION_LINES) for steps in versions)
    text = quote_places([MergedText("a.go", *texts, [range(2, MAX_FUNCTION_LINES + 6)])])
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


def test_only_the_ends_of_the_agent_s_own_long_side_are_quoted():
    mine = b"".join(b"mine %d\n" % number for number in range(100))
    text = quote_places([MergedText("a.txt", CONFLICT.replace(b"mine\n", mine), mine, b"theirs\n")])
    assert names(text) == ["a.txt:1-4", "a.txt:99-104"]
    assert "mine 99\n    =======\n    theirs" in text
