"""Whatever the bytes: they survive, an exact block does just what it says, a reply never crashes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from codeconvoy.workers.agents.model.delimiters import new_id
from codeconvoy.workers.agents.model.edit_format import propose
from codeconvoy.workers.source_code.charset import charset_of
from codeconvoy.workers.source_code.text import Replacement, decode, encode, trimmed

pytestmark = pytest.mark.slow

LINES = st.lists(st.sampled_from(["a", "b", " ", "", "=======", "é", "x = 1", "\t", "\x0c"]), max_size=8)
ENDS = st.sampled_from([b"\n", b"\r\n"])
CONTENT = st.one_of(
    st.binary(max_size=60),
    st.text(alphabet="ab\n\r\ufeffé=", max_size=40).map(str.encode),
)
MARKS = [
    *("<<<<<<< SEARCH", "=======", ">>>>>>> REPLACE", "<<<<<<< WHOLE", ">>>>>>> WHOLE", "a.py", "x", ""),
    *("<<<<<<< SEARCH 4f2a", "======= 4f2a", ">>>>>>> REPLACE 4f2a", "<think>", "</think>", "```", "~~~"),
    *("<<<<<<< HEAD", ">>>>>>> topic", "NO CHANGES", "SUMMARY: x", "\\ No newline at end of file", "a\rb"),
]
ANY_LINES = st.lists(st.sampled_from(MARKS), max_size=12)
ALPHABETS = {
    **dict.fromkeys(("cp932", "euc_jp", "iso2022_jp"), "設定ファイル名前日本語ソ表能あいう"),
    **dict.fromkeys(("gb18030", "big5", "utf-8"), "中文日本人大小"),
    **dict.fromkeys(("koi8-r", "cp1251", "cp866", "iso8859-5"), "абвгдежзийклмн"),
    **dict.fromkeys(("cp1252", "latin-1", "cp437", "utf-8-sig", "utf-16", "utf-32"), "äöüßéà"),
    **dict.fromkeys(("cp1250", "iso8859-2"), "ąęłóśćźż"),
    "cp949": "서버설정파일입니다",
}


@st.composite
def encoded(draw: st.DrawFn) -> bytes:
    """A text with any mixture of line ends in any of the encodings."""
    codec = draw(st.sampled_from(sorted(ALPHABETS)))
    word = st.text(alphabet=ALPHABETS[codec] + "ab =#", max_size=12)
    lines = draw(st.lists(st.tuples(word, st.sampled_from(["\n", "\r\n", "\n\n"])), max_size=8))
    return "".join(line + end for line, end in lines).encode(codec) + draw(st.sampled_from([b"", b"end"]))


@pytest.mark.smoke
@given(CONTENT | encoded())
def test_content_survives(content: bytes) -> None:
    text = decode(content)
    assert encode(text, []) == content
    everything = trimmed(text, Replacement(0, len(text.lines), text.lines))
    assert everything.start == everything.stop
    assert everything.lines == ()


@pytest.mark.smoke
@given(encoded(), st.data())
def test_a_new_line_leaves_the_bytes_of_all_others(content: bytes, data: st.DataObject) -> None:
    text = decode(content)
    at = data.draw(st.integers(0, len(text.lines)))
    changed = encode(text, [Replacement(at, at, ("new = 1",))])
    new = charset_of(content).encode("new = 1")
    bom = text.charset.bom
    before, found, after = changed.partition(new)
    assert found
    assert content.startswith(before.removesuffix(text.charset.encode(text.usual_end)) or bom)
    assert content.endswith(after.removeprefix(text.charset.encode(text.usual_end)))


@given(ANY_LINES, ANY_LINES, st.booleans())
def test_with_an_id_any_text_comes_out_exactly(old: list[str], new: list[str], is_whole: bool) -> None:
    before, after = ("".join(f"{line}\n" for line in lines) for lines in (old, new))
    mark = new_id(before, after)
    reply = f"a.md\n<<<<<<< WHOLE {mark}\n{after}>>>>>>> WHOLE {mark}\n"
    if not is_whole:
        reply = f"a.md\n<<<<<<< SEARCH {mark}\n{before}======= {mark}\n{after}>>>>>>> REPLACE {mark}\n"
    proposal = propose(f"SUMMARY: x\n{reply}", {"a.md": before.encode()})
    assert not proposal.flaws
    assert (proposal.files[0].content if proposal.files else before.encode()) == after.encode()


@given(ANY_LINES, ANY_LINES)
def test_without_an_id_it_comes_out_exactly_or_not_at_all(old: list[str], new: list[str]) -> None:
    before, after = ("".join(f"{line}\n" for line in lines if line[:1] != "\\") for lines in (old, new))
    proposal = propose(f"a.txt\n<<<<<<< WHOLE\n{after}>>>>>>> WHOLE\n", {"a.txt": before.encode()})
    if not proposal.flaws:
        assert (proposal.files[0].content if proposal.files else before.encode()) == after.encode()


@given(LINES, LINES, ENDS, st.booleans())
def test_a_whole_file_is_what_was_written(old: list[str], new: list[str], end: bytes, mark: bool) -> None:
    head = b"\xef\xbb\xbf" if mark and old else b""
    base = head + b"".join(line.encode() + end for line in old)
    reply = "a.py\n<<<<<<< WHOLE\n" + "".join(f"{line}\n" for line in new) + ">>>>>>> WHOLE"
    proposal = propose(reply, {"a.py": base})
    wanted = head + b"".join(line.encode() + (end if old else b"\n") for line in new)
    got = proposal.files[0].content if proposal.files else base
    assert not proposal.flaws
    assert got == wanted


@given(st.lists(st.integers(0, 99), unique=True, min_size=1, max_size=12), st.data(), ENDS)
def test_a_block_replaces_just_its_lines(numbers: list[int], data: st.DataObject, end: bytes) -> None:
    lines = [f"line {number}" for number in numbers]
    start = data.draw(st.integers(0, len(lines) - 1))
    stop = data.draw(st.integers(start + 1, len(lines)))
    new = data.draw(st.lists(st.sampled_from(["new", "=======", ""]), max_size=4))
    closed = len(lines) == 1 or data.draw(st.booleans())
    base = end.join(line.encode() for line in lines) + (end if closed else b"")
    search, replacement = ("".join(f"{line}\n" for line in part) for part in (lines[start:stop], new))
    reply = f"a.py\n<<<<<<< SEARCH\n{search}=======\n{replacement}>>>>>>> REPLACE"
    proposal = propose(reply, {"a.py": base})
    assert not proposal.flaws
    (edit,) = proposal.files
    wanted = [*lines[:start], *new, *lines[stop:]]
    assert edit.content == (end.join(line.encode() for line in wanted) + (end if closed and wanted else b""))


@given(ANY_LINES, CONTENT)
def test_a_reply_is_either_applied_or_flawed(reply: list[str], content: bytes) -> None:
    proposal = propose("\n".join(reply), {"a.py": content})
    assert not (proposal.files and proposal.flaws)
    assert all(edit.path == "a.py" and edit.content != content for edit in proposal.files)
