"""Any text can be written: what looks like the delimiters of an answer, line ends, fences, nothing at all."""

import pytest

from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.agents.contract import FileEdit
from codeconvoy.workers.agents.model.delimiters import id_for, new_id
from codeconvoy.workers.agents.model.edit_format import EditFlaw, propose
from codeconvoy.workers.agents.model.prompts import build
from tests.support.agents import contexts

EXAMPLE = "a.py\n<<<<<<< SEARCH\nold line\n=======\nnew line\n>>>>>>> REPLACE\n"
PAGE = f"# Edits\n\nWrite:\n\n```\n{EXAMPLE}```\n\nThat is all.\n"
CONFLICT = "one\n<<<<<<< HEAD\nours\n=======\ntheirs\n>>>>>>> topic\ntwo\n"


def search(before: str, after: str, path: str = "a.md", mark: str = "") -> str:
    return f"{path}\n<<<<<<< SEARCH{mark}\n{before}======={mark}\n{after}>>>>>>> REPLACE{mark}\n"


def whole(content: str, path: str = "a.md", mark: str = "") -> str:
    return f"{path}\n<<<<<<< WHOLE{mark}\n{content}>>>>>>> WHOLE{mark}\n"


def written(reply: str, base: str | bytes | None, path: str = "a.md") -> bytes | None:
    old = base.encode() if isinstance(base, str) else base
    proposal = propose(reply, {path: old})
    assert not proposal.flaws, proposal.flaws
    if proposal.files:
        return proposal.files[0].content
    return old


WHOLE = {
    "a page about the format": PAGE,
    "a page with all kinds of blocks": PAGE + whole("x\n", "b.py") + "b.py\n<<<<<<< DELETE\n>>>>>>> DELETE\n",
    "a page with an id": PAGE.replace("SEARCH", "SEARCH 4f2a").replace("REPLACE", "REPLACE 4f2a"),
    "conflict markers": CONFLICT,
    "half a conflict": "<<<<<<< HEAD\nours\n=======\n",
    "the end of a search": "x\n>>>>>>> REPLACE\ny\n",
    "headings": "Title\n=======\n\nPart\n=======\n",
    "fences": "```python\nx = 1\n```\n\ntext\n\n```\ny\n```\n",
    "one fence": "```python\nx = 1\n```\n",
    "nothing": "",
    "an empty line": "\n",
    "tabs and spaces": "\tx\n \t \n  y  \n",
    "what only Python takes for line ends": "a\x0cb\x0b\x1c\x85c\u2028d\u2029e\n",
    "a lone carriage return": "a\rb\n",
    "words of the answer": "SUMMARY: x\nNO CHANGES\nCONFLICT: y\n<think>\n",
}


@pytest.mark.parametrize("content", WHOLE.values(), ids=WHOLE)
@pytest.mark.parametrize("base", [None, "old\n"])
def test_a_whole_file(content: str, base: str | None) -> None:
    assert written(f"SUMMARY: A page\n{whole(content)}", base) == content.encode()


SEARCHES = {
    "a line of the example": (PAGE, "old line\n", "the old lines\n"),
    "from the middle of the example": (
        PAGE,
        "a.py\n<<<<<<< SEARCH\nold line\n",
        "a.py\n<<<<<<< SEARCH\nthe old lines\n",
    ),
    "the example as a whole": (PAGE, EXAMPLE, EXAMPLE.replace("old", "former")),
    "one more example": (PAGE, "That is all.\n", f"Or:\n{EXAMPLE}That is all.\n"),
    "no example any more": (PAGE, f"```\n{EXAMPLE}```\n", "as you like\n"),
    "a conflict is resolved": (CONFLICT, CONFLICT[4:-4], "both\n"),
    "a conflict is made": ("one\ntwo\n", "two\n", CONFLICT[4:]),
    "a marker alone": (CONFLICT, "<<<<<<< HEAD\n", ""),
    "a divider alone": (CONFLICT, "=======\n", ""),
    "a side of a conflict": (CONFLICT, "ours\n", "our own\n"),
    "a heading": ("Title\n=======\n\nx\n", "x\n", "Part\n=======\n"),
    "a fence": ("```\nx\n```\n", "```\nx\n```\n", "```python\ny\n```\n"),
    "a file that was empty": ("", "", EXAMPLE),
}


@pytest.mark.parametrize(("base", "before", "after"), SEARCHES.values(), ids=SEARCHES)
def test_some_lines(base: str, before: str, after: str) -> None:
    wanted = base.replace(before, after, 1).encode()
    assert written(search(before, after), base) == wanted
    mark = new_id(base, before, after)
    assert written(search(before, after, mark=f" {mark}"), base) == wanted


TORN = {
    "the beginning of a whole file": ("x\n<<<<<<< WHOLE\ny\n", "not closed"),
    "the end of a whole file": ("x\n>>>>>>> WHOLE\ny\n", "closes no block"),
    "an example for this very file": (whole("x\n"), "begins inside of it"),
}


@pytest.mark.parametrize(("content", "reason"), TORN.values(), ids=TORN)
def test_what_can_not_be_told_apart_is_asked_for_with_an_id(content: str, reason: str) -> None:
    (flaw,) = propose(whole(content), {"a.md": b"old\n"}).flaws
    assert flaw.problem is EditFlaw.MALFORMED
    assert reason in flaw.text
    mark = flaw.text.partition("<<<<<<< SEARCH ")[2][:4]
    assert mark not in content
    assert written(whole(content, mark=f" {mark}"), "old\n") == content.encode()


def test_an_id_is_asked_for_where_a_shown_file_or_the_goal_needs_it() -> None:
    role = Role(name="r", kind=RoleKind.EDIT, description="", provider="p", model="m")
    plain = build(contexts.edit(), role).system
    assert "\n<<<<<<< SEARCH\n" in plain
    assert "\n>>>>>>> WHOLE\n" in plain
    file = contexts.seen(CONFLICT.encode())
    for context in (
        contexts.edit(file=file),
        contexts.edit(others=(file,)),
        contexts.edit(goal=f"Add:\n{EXAMPLE}"),
    ):
        system = build(context, role).system
        assert "\n<<<<<<< SEARCH\n" not in system
        assert build(context, role).system == system
        mark = system.partition("<<<<<<< SEARCH ")[2][:4]
        assert f"\n======= {mark}\n" in system
        assert f"\n>>>>>>> WHOLE {mark}\n" in system
    assert id_for("x = 1\n", "======== y\n") == ""


ENDS = {
    "crlf": (b"a\r\nb\r\n", "a\nc\nb\n", b"a\r\nc\r\nb\r\n"),
    "mixed": (b"a\r\nb\nc\r\n", "a\nb\nx\nc\n", b"a\r\nb\nx\r\nc\r\n"),
    "twice a carriage return": (b"a\r\r\nb\r\r\n", "a\nx\nb\n", b"a\r\r\nx\r\r\nb\r\r\n"),
    "only carriage returns": (b"a\rb\r", "a\nx\nb\n", b"a\rx\rb\r"),
    "a mark": (b"\xef\xbb\xbfa\nb\n", "x\nb\n", b"\xef\xbb\xbfx\nb\n"),
    "no newline": (b"a\nb", "a\nx\n", b"a\nx"),
    "a newline less": (b"a\nb\n", "a\nb\n\\ No newline at end of file\n", b"a\nb"),
    "a form feed": (b"a\n\x0c\nb\n", "a\n\x0c\nx\n", b"a\n\x0c\nx\n"),
}


@pytest.mark.parametrize(("base", "content", "wanted"), ENDS.values(), ids=ENDS)
def test_line_ends_are_those_of_the_file(base: bytes, content: str, wanted: bytes) -> None:
    assert written(whole(content), base) == wanted


def test_a_missing_newline_can_be_added_and_taken_away() -> None:
    unended = "b\n\\ No newline at end of file\n"
    assert written(search(unended, "b\n"), "a\nb") == b"a\nb\n"
    assert written(search("b\n", unended), "a\nb\n") == b"a\nb"
    assert written(search(unended, unended.replace("b", "c")), "a\nb") == b"a\nc"
    patch = f"-a\n+{unended}"
    assert written(whole(patch, "a.patch"), None, "a.patch") == patch.encode()


def test_a_new_file_has_the_line_ends_of_its_neighbours() -> None:
    reply = whole("x\ny\n", "b.c")
    assert propose(reply, {"a.c": b"a\r\nb\r\n", "b.c": None}).files == (FileEdit("b.c", b"x\r\ny\r\n"),)
    assert propose(reply, {"a.c": b"a\r\n", "c.c": b"c\n", "b.c": None}).files == (
        FileEdit("b.c", b"x\ny\n"),
    )


FENCED = {
    "python": ("a.py", "x = 1\n", "x = 2\n", "```python\nx = 2\n```\n"),
    "a new file": ("a.yaml", None, "x: 2\n", "```yaml\nx: 2\n```\n"),
    "tildes": ("Makefile", "a:\n", "b:\n\tmake\n", "~~~\nb:\n\tmake\n~~~\n"),
    "a page as a whole": ("a.md", "# a\n", "# b\n\n```\nx\n```\n", "```markdown\n# b\n\n```\nx\n```\n```\n"),
    "a file of text": ("a.txt", None, "```\nx\n```\n", "```\nx\n```\n"),
    "a file that had it": ("a.py", "```\nx\n```\n", "```\ny\n```\n", "```\ny\n```\n"),
}


@pytest.mark.parametrize(("path", "base", "wanted", "said"), FENCED.values(), ids=FENCED)
def test_a_fence_around_a_whole_file_is_the_model_s(
    path: str, base: str | None, wanted: str, said: str
) -> None:
    assert written(whole(said, path), base, path) == wanted.encode()


def test_a_fence_around_both_parts_of_a_block_is_the_model_s() -> None:
    reply = search("```js\nlet a\n```\n", "```js\nlet b\n```\n", "a.js")
    assert written(reply, "x\nlet a\ny\n", "a.js") == b"x\nlet b\ny\n"
