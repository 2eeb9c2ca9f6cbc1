"""Merges of whole trees."""

import subprocess
from pathlib import Path

import pytest

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.merge.object_store import Tree, file_entry, object_store
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import merge_trees

LINES = b"".join(b"line %d\n" % number for number in range(20))


def test_a_file_that_one_side_edits_and_the_other_one_replaces_is_not_lost() -> None:
    sides = {"x.txt": b"1\n1\n"}, {"x.txt": b"1\n"}, {"y.txt": b"1\n1\n1\n"}
    contents = {file_entry(text).blob: text for side in sides for text in side.values()}
    base, ours, theirs = ({path: file_entry(text) for path, text in side.items()} for side in sides)
    trees: list[tuple[Tree, Tree]] = [(ours, theirs), (theirs, ours)]
    for one, other in trees:
        merged = merge_trees(base, one, other, contents)
        assert [clash.path for clash in merged.clashes] == ["x.txt"]
        assert merged.files.keys() == {"y.txt"}


def test_an_edit_of_a_renamed_file_is_not_lost_if_its_author_has_created_the_new_name() -> None:
    edited = LINES.replace(b"line 3\n", b"edited\n")
    sides = {"old": LINES}, {"new": LINES}, {"old": edited, "new": b"other\n"}
    contents = {file_entry(text).blob: text for side in sides for text in side.values()}
    base, renamed, created = ({path: file_entry(text) for path, text in side.items()} for side in sides)
    trees: list[tuple[Tree, Tree]] = [(renamed, created), (created, renamed)]
    for ours, theirs in trees:
        clashes = {clash.path: clash for clash in merge_trees(base, ours, theirs, contents).clashes}
        assert clashes.keys() == {"old", "new"}
        both = clashes["new"].sides
        assert both is not None
        assert (both.base, {both.ours, both.theirs}) == (None, {LINES, b"other\n"})
        unedited = {**created, "old": base["old"]}
        ours, theirs = ((unedited if side is created else side) for side in (ours, theirs))
        assert [clash.path for clash in merge_trees(base, ours, theirs, contents).clashes] == ["new"]


def test_a_file_that_both_sides_rename_clashes_once() -> None:
    texts = [LINES.replace(b"line 3\n", text) for text in (b"line 3\n", b"ours\n", b"theirs\n")]
    contents = {file_entry(text).blob: text for text in texts}
    base, ours, theirs = map(file_entry, texts)
    merged = merge_trees({"old": base}, {"new": ours}, {"new": theirs}, contents)
    assert [(clash.path, clash.sides) for clash in merged.clashes] == [("new", Sides(*texts))]


@pytest.mark.parametrize("kind", [Mode.SUBMODULE, Mode.SYMLINK])
def test_what_was_no_text_is_not_merged_by_lines(kind: Mode) -> None:
    base, ours = (Entry(blob=blob_id(text), mode=kind) for text in (b"one", b"two"))
    contents = {file_entry(LINES).blob: LINES}
    if kind is Mode.SYMLINK:
        contents |= {base.blob: b"one", ours.blob: b"two"}
    (clash,) = merge_trees({"a": base}, {"a": ours}, {"a": file_entry(LINES)}, contents).clashes
    assert clash.sides is None


def test_a_binary_file_is_named_as_such() -> None:
    texts = (b"\0old", b"\0ours", b"\0theirs")
    contents = {file_entry(text).blob: text for text in texts}
    base, ours, theirs = ({"logo": file_entry(text)} for text in texts)
    (clash,) = merge_trees(base, ours, theirs, contents).clashes
    assert clash.reason == "both sides changed a binary file"


def test_a_patch_holds_the_bytes_of_files_that_are_not_utf_8(tmp_path: Path) -> None:
    """`git apply` would refuse it, or write other characters."""
    old = b"caf\xe9\none\n"
    new = b"caf\xe9\n\xfcber\r\n"
    with object_store() as store:
        store.add(old)
        store.add(new)
        patch = store.patch(*(store.tree({"a.txt": file_entry(content)}) for content in (old, new)))
    (tmp_path / "a.txt").write_bytes(old)
    subprocess.run(["git", "apply", "-"], cwd=tmp_path, input=patch, check=True)
    assert (tmp_path / "a.txt").read_bytes() == new
