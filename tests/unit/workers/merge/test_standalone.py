"""Merging three contents as the command `convoy merge` does."""

from pathlib import Path

import pytest

from codeconvoy.orchestrator import merge_command
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.merge import standalone
from codeconvoy.workers.merge.standalone import MergeResult, mark_conflicts, merge_files

BASE = b"a\nb\nc\n"


def test_clean() -> None:
    assert merge_files(BASE, b"A\nb\nc\n", b"a\nb\nC\n", "file.txt") == MergeResult(b"A\nb\nC\n")
    assert merge_files(None, b"same\n", b"same\n", "file.txt") == MergeResult(b"same\n")


@pytest.mark.parametrize(
    ("base", "ours", "theirs", "expected"),
    [
        (BASE, b"a\nX\nc\n", b"a\nY\nc\n", b"a\n<<<<<<< ours\nX\n=======\nY\n>>>>>>> theirs\nc\n"),
        (BASE, b"a\n\xff\nc\n", b"a\nY\nc\n", b"a\n<<<<<<< ours\n\xff\n=======\nY\n>>>>>>> theirs\nc\n"),
        (None, b"X\n", b"Y\n", b"<<<<<<< ours\nX\n=======\nY\n>>>>>>> theirs\n"),
        (b"\0", b"\0ours", b"\0theirs", b"\0ours"),
        (
            b"a\r\n",
            b"X\r\n",
            b"Y\r\n",
            b"<<<<<<< ours\r\nX\r\n=======\r\nY\r\n>>>>>>> theirs\r\n",
        ),
    ],
    ids=["text", "bytes", "create", "binary", "crlf"],
)
def test_both_sides_are_shown_between_markers(
    base: bytes | None, ours: bytes, theirs: bytes, expected: bytes
) -> None:
    result = merge_files(base, ours, theirs, "file.txt")
    assert result.content == expected
    assert result.refusal


def test_a_merge_that_can_not_be_checked_shows_both_sides(monkeypatch: pytest.MonkeyPatch) -> None:
    def crash(*_: object) -> tuple[str, ...]:
        raise TypeError("unhashable")

    monkeypatch.setattr(standalone, "objections", crash)
    result = merge_files(BASE, b"A\nb\nc\n", b"a\nb\nC\n", "file.txt")
    assert result.refusal == "it can't be checked: TypeError: unhashable"
    assert result.content.count(b"<<<<<<< ours\n") >= 1


def test_what_a_killed_git_has_printed_is_no_merge(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "git").write_text("#!/bin/sh\necho half\nkill -9 $$\n")
    (tmp_path / "git").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Unavailable, match="killed by SIGKILL"):
        merge_files(BASE, b"A\nb\nc\n", b"a\nb\nC\n", "file.txt")
    with pytest.raises(Unavailable, match="killed by SIGKILL"):
        mark_conflicts(BASE, b"A\nb\nc\n", b"a\nb\nC\n")
    files = [tmp_path / name for name in ("base", "ours", "theirs")]
    for file in files:
        file.write_text(file.name)
    ours = str(files[1])
    assert merge_command.run([*map(str, files), "--output", ours]) == 1
    assert files[1].read_text() == "<<<<<<< ours\nours\n=======\ntheirs\n>>>>>>> theirs\n"
