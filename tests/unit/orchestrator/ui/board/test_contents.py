"""How the board shows diffs and files, and what it takes back from its editor."""

import pytest

from codeconvoy.orchestrator.ui.board.diffs import (
    MAX_FILE_LINES,
    MAX_PAGE_LINES,
    fold_diffs,
    page_starts,
    split_diff,
)
from codeconvoy.orchestrator.ui.board.display_text import displayed, redacted_lines
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.generated import mark_generated
from codeconvoy.orchestrator.ui.board.pages.conflict import edited_content
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.views.needs_person.conflict_sides import LoadedConflict
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redactor
from codeconvoy.workers.merge.object_store import file_entry
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import Clash, MergedTree
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.tasks.held_proposals import compare_files

SECRET = "x7Kq9-Zp2Lm4-Wv8Rt6"
REDACT = Redactor(frozenset({SECRET}))


def diff(before, after):
    sides = (
        [SeenFile(path, file_entry(text), content=text) for path, text in side.items()]
        for side in (before, after)
    )
    return split_diff(compare_files(*sides).diff)


@pytest.mark.parametrize("path", ["a.py", "a b/c d.txt", 'ü"\\.txt', "b/ b/x"])
def test_a_file_keeps_its_name_in_every_kind_of_diff(path):
    text = b"one\ntwo\n"
    tricky = b"diff --git a/x b/x\n++ b/y\n"
    for before, after, note in (
        ({path: text}, {path: tricky}, ""),
        ({}, {path: b""}, "new file"),
        ({path: text}, {}, "deleted file"),
        ({path: b"\0a"}, {path: b"\0b"}, "binary file"),
        ({"Old": text}, {path: text}, "moved from Old"),
        ({'ä "b"': text}, {path: text}, 'moved from ä "b"'),
    ):
        assert [(file.path, file.note) for file in diff(before, after)] == [(path, note)]


def test_lines_have_their_numbers_on_both_sides():
    (shown,) = fold_diffs(diff({"a": b"1\n2\n3\n"}, {"a": b"1\nx\ny\n3\n"}), PATTERN_REDACTOR)
    assert [(row.old, row.new, row.text) for row in shown.rows[1:]] == [
        (1, 1, " 1"),
        (2, None, "-2"),
        (None, 2, "+x"),
        (None, 3, "+y"),
        (3, 4, " 3"),
    ]
    assert (shown.file.added, shown.file.removed) == (2, 1)


def test_what_does_not_fit_is_folded_and_every_line_can_be_reached():
    sizes = {"a": 2_500, **dict.fromkeys("bcd", MAX_FILE_LINES - 1), "e": 1}
    files = diff({}, {path: b"".join(b"%d\n" % n for n in range(size)) for path, size in sizes.items()})
    assert [one.file.path for one in fold_diffs(files, PATTERN_REDACTOR) if one.rows is None] == ["a"]
    assert page_starts(files) == [0, 3]
    pages = [fold_diffs(files, PATTERN_REDACTOR, "a", page)[0].rows for page in (1, 2, 3)]
    assert max(map(len, pages)) == MAX_PAGE_LINES
    assert [row.new for rows in pages for row in rows if row.new] == list(range(1, 2_501))
    assert fold_diffs(diff({}, {"min.js": b"x" * 300_000}), PATTERN_REDACTOR)[0].rows is None


def test_side_by_side_pairs_old_and_new_lines():
    (shown,) = fold_diffs(diff({"a": b"1\n2\n3\n4\n"}, {"a": b"1\nx\ny\n3\n"}), PATTERN_REDACTOR)
    pairs = [(old and old.text, new and new.text) for old, new in shown.pairs]
    assert pairs[1:] == [(" 1", " 1"), ("-2", "+x"), (None, "+y"), (" 3", " 3"), ("-4", None)]


def test_lock_files_and_generated_files_are_folded_unless_the_project_objects():
    paths = ("a.min.js", "api/client.py", "go.sum", "lock.py", "web/yarn.lock")
    attributes = {".gitattributes": b"api/** linguist-generated=true\ngo.sum -linguist-generated\n"}
    files = mark_generated(diff({}, dict.fromkeys(paths, b"x\n")), attributes)
    assert [one.file.path for one in fold_diffs(files, PATTERN_REDACTOR) if one.rows] == ["go.sum", "lock.py"]


def test_secrets_are_removed_and_lines_keep_their_numbers():
    body = "MIIEvQIBADANBgkqhkiG9w0BAQEFAASC"
    lines = redacted_lines(
        f"-----BEGIN PRIVATE KEY-----\n{body}\n{body}\n-----END PRIVATE KEY-----\nend\n", REDACT
    )
    assert len(lines) == 5
    assert lines[4] == "end"
    assert body not in "".join(lines)
    assert SECRET[:5] not in redacted_lines("a" * 1_995 + SECRET, REDACT)[0]
    assert displayed(f"Use {SECRET[:12]}… or x7…", REDACT) == "Use [secret]… or x7…"


def test_invisible_characters_are_spelled_out():
    assert displayed("a\u202eb\x1b\udcff\tü\n", PATTERN_REDACTOR) == "a\\u202eb\\x1b\\udcff\tü\n"


def edit(ours, form):
    clash = Clash("a.txt", "both", Sides(b"", ours, ours.replace(b"a", b"b")))
    return edited_content(
        LoadedConflict(None, None, None, MergedTree({}, (), (clash,))), Form(form), REDACT, clash
    )


@pytest.mark.parametrize("end", [b"\n", b"\r\n"])
def test_an_edited_file_keeps_its_line_ends(end):
    assert edit(b"a" + end, {"file-0": ["ü\r\nb\r\n"]}) == "ü".encode() + end + b"b" + end


@pytest.mark.parametrize("ours", [b"a\xff\n", b"a\r\nc\n", b"a\0", f"a {SECRET}\n".encode()])
def test_a_file_that_a_browser_would_damage_is_not_edited(ours):
    with pytest.raises(BadInput, match="Take one side"):
        edit(ours, {"file-0": ["new"]})


@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_an_edit_is_merged_with_what_has_landed_unless_that_has_changed_the_same_lines(end):
    def land(last_line, edited):
        versions = (
            f"{first}\n2\n3\n4\n{last}\n" for first, last in (("1", "5"), ("a", last_line), ("b", "5"))
        )
        clash = Clash("a.txt", "both", Sides(*(text.replace("\n", end).encode() for text in versions)))
        seen = "<<<<<<< ours\na\n=======\nb\n>>>>>>> theirs\n2\n3\n4\n5\n"
        opened = LoadedConflict(None, None, None, MergedTree({}, (), (clash,)))
        return edited_content(opened, Form({"seen-0": [seen], "file-0": [edited]}), REDACT, clash).decode()

    assert land("far", "both\n2\n3\n4\n5\n").split(end) == ["both", "2", "3", "4", "far", ""]
    with pytest.raises(BadInput, match="Start again"):
        land("far", "both\n2\n3\n4\nmine\n")


def test_a_form_without_the_file_does_not_empty_it():
    with pytest.raises(BadInput, match="no content"):
        edit(b"a\n", {})


def test_a_link_in_a_line_shows_its_words_and_nests_no_anchor():
    line = Renderer(str, is_read_only=False)._one_line("See [the `docs`](https://example.org/a).")
    assert line == 'See <span title="https://example.org/a">the <code>docs</code></span>.'
