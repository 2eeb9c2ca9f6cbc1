"""Which lines of the changes of others a message shows, and which it leaves to a file."""

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.coding.wording.file_diff import (
    MAX_EXCERPT_CHARS,
    MAX_HUNK_LINES,
    QuotedDiff,
    diff_file,
)
from codeconvoy.workers.coding.wording.other_changes import (
    MAX_DIFF_CHARS,
    OtherChange,
    list_changes,
    whole_diffs,
)
from codeconvoy.workers.coding.wording.undo_notice import UndoNotice, write_notice
from codeconvoy.workers.merge.concurrent.undoings import Undoing
from codeconvoy.workers.merge.history.file_history import FileVersion

LINES = b"".join(b"line %d\n" % number for number in range(400))


def test_a_long_hunk_is_shown_from_the_line_that_the_agent_lacks():
    shown = diff_file("a", b"", LINES, LINES.replace(b"line 50\n", b"")).excerpt.splitlines()
    assert shown[1:] == ["…", *(f"+line {49 + step}" for step in range(MAX_HUNK_LINES)), "…"]


def test_hunks_that_the_agent_has_kept_are_only_counted():
    edited = LINES.replace(b"line 5\n", b"five\n")
    shown = diff_file("a", LINES, edited.replace(b"line 50\n", b""), edited).excerpt.splitlines()
    assert shown[1:] == [" line 49", "-line 50", " line 51", "… (1 of 2 hunks not shown)"]


def test_a_wide_rename_is_cut():
    diff = diff_file("a", LINES, LINES.replace(b"0\n", b"0!\n"))
    assert len(diff.excerpt) < MAX_EXCERPT_CHARS + 100 < len(diff.whole)


def test_a_binary_file_has_no_lines():
    assert diff_file("a", b"text\n", b"\0") == QuotedDiff("a")


def test_only_lines_without_room_need_a_file():
    diffs = [QuotedDiff(name, name * MAX_DIFF_CHARS, name * MAX_DIFF_CHARS) for name in "ab"]
    assert not whole_diffs({1: OtherChange("One", diffs=diffs[:1])})
    both = {1: OtherChange("Both", diffs=diffs)}
    assert list_changes(both).endswith("aaa\n  b")
    assert "# b: Both\nbbb" in whole_diffs(both)


def notice_of():
    versions = tuple(FileVersion("shop.py", Entry(blob=blob, mode=Mode.FILE), 1) for blob in "ab")
    undoings = [Undoing("shop.py", [versions], ["cart.py"])]
    contents = {"a": b"class Cart:\n    fee = 1\n    tax = 2\n", "b": b"class Cart:\n    tax = 2\n"}
    return write_notice(undoings, {1: "Remove the fee"}, contents, {"cart.py": contents["a"]})


def test_a_question_about_moved_code_names_both_files(message):
    message("sent_back/asked_for_moved_code", notice_of().stored)


def test_the_notice_of_a_hook_names_the_hook():
    assert notice_of().about_hook().stored.startswith("The pre-commit hook")
    assert UndoNotice().about_hook() == UndoNotice()


def test_a_hunk_that_just_fits_has_no_ellipsis():
    diff = diff_file("a", b"", b"line\n" * MAX_HUNK_LINES)
    assert diff.excerpt == diff.whole


def test_a_very_large_file_has_no_lines():
    assert diff_file("a", b"text\n", LINES * 300) == QuotedDiff("a")
