"""What speaks against a merged file."""

import warnings
from pathlib import Path

import pytest

from codeconvoy.schemas.errors import NotStarted
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.validation import validate
from codeconvoy.workers.merge.validation.validate import MAX_YAML_BYTES

GOOD = b"import os\n\n\ndef f() -> str:\n    return os.sep\n"
MERGED = GOOD + b"# merged\n"


def objections(path: str, merged: bytes, sides: list[bytes]) -> tuple[str, ...]:
    """What speaks against a merge of sides that have changed the first one."""
    return validate.objections(path, merged, Sides(sides[0], sides[0], sides[-1]))


def test_nothing_speaks_against_a_format_that_is_not_known() -> None:
    assert objections("a.txt", b"def (", [b"x", b"y"]) == ()
    assert objections("Makefile", b"def (", [b"x", b"y"]) == ()


@pytest.mark.parametrize(
    ("path", "good", "bad"),
    [
        ("a.py", GOOD, b"def f(:\n"),
        ("a.PY", GOOD, b"x = 1\n\0"),
        ("a.py", GOOD, b"x = '\xff'\n"),
        ("a.py", GOOD, b"# coding: nonsense\n"),
        ("a.py", GOOD, b"-" * 100_000 + b"1\n"),
        ("a.py", GOOD, b"(" * 100_000),
        ("a.pyi", GOOD, b"def f(self) ->: ...\n"),
        ("a.pyw", GOOD, b"def f(:\n"),
        ("a.json", b'{"a": 1}', b'{"a": 1'),
        ("a.json", b"[]", b"[" * 100_000),
        ("a.ipynb", b"{}", b"{,}"),
        ("a.toml", b"a = 1\n", b"a = 1\na = 2\n"),
        ("a.toml", b"a = 1\n", b"a = '\xff'\n"),
        ("a.yaml", b"a: [1]\n", b"a: [1\n"),
        ("a.yml", b"a: [1]\n", b"a: *nowhere\n"),
    ],
)
def test_what_all_sides_parsed_must_parse(path: str, good: bytes, bad: bytes) -> None:
    assert objections(path, good, [good, good]) == ()
    (reason,) = objections(path, bad, [good, good])
    assert "does not parse" in reason
    assert objections(path, bad, [good, bad]) == ()


def test_yaml_with_tags_of_its_own_and_several_documents_parses() -> None:
    assert objections("a.yaml", b"a: !Ref b\n---\nc: 1\n", [b"a: 1\n"]) == ()


def test_large_yaml_is_not_looked_at() -> None:
    large = b"a: 1\n" + b"# \n" * MAX_YAML_BYTES
    assert objections("a.yaml", large + b"]", [large, large]) == ()
    assert objections("a.yaml", large + b"]", [b"a: 1\n"]) == ()


def test_a_ruff_that_fails_speaks_against_the_merge(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ruff.find_ruff_bin", lambda: "/bin/false")
    assert objections("a.py", MERGED, [GOOD]) == ("ruff failed: ",)


def test_a_coding_cookie_is_respected() -> None:
    latin = b"# coding: latin-1\nx = '\xe9'\n"
    assert objections("a.py", latin + b"y = x\n", [latin, latin]) == ()
    assert objections("a.py", latin + b"y = z\n", [latin, latin]) == ("F821: Undefined name `z`",)


def test_a_name_that_only_the_merge_lost() -> None:
    assert objections("a.py", b"def g():\n    return f()\n", [GOOD, GOOD]) == ("F821: Undefined name `f`",)


def test_what_a_side_has_already_is_not_held_against_the_merge() -> None:
    broken = b"print(gone)\n"
    assert objections("a.py", b"import os\nprint(gone)\n", [GOOD, broken]) == ()
    moved = b"def f(): pass\n\n\ndef f(): pass\n"
    assert objections("a.py", b"# moved\n" + moved, [GOOD, moved]) == ()


def test_a_definition_that_both_sides_added() -> None:
    twice = b"def f(): pass\n\n\ndef f(): pass\n"
    assert objections("a.py", twice, [b"def f(): pass\n"] * 2) == ("both sides add f",)


def test_an_import_that_nobody_uses_any_more_is_untidy_and_no_more() -> None:
    assert objections("a.py", GOOD.replace(b"os.sep", b"'/'"), [GOOD, GOOD]) == ()


def test_no_warning_gets_out() -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert objections("a.py", b"x = '\\d'\n", [b"x = 1\n", b"x = 2\n"]) == ()


def test_conflict_markers() -> None:
    marked = b"<<<<<<< ours\na\n=======\nb\n>>>>>>> theirs\n"
    (reason,) = objections("a.txt", marked, [b"a\n", b"b\n"])
    assert "<<<<<<< ours" in reason
    assert objections("a.txt", marked, [marked, b"b\n"]) == ()
    assert objections("a.rst", b"Title\n=======\n>> quoted\n", [b"x\n"]) == ()


def test_a_busy_machine_does_not_speak_against_the_merge(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    killed = tmp_path / "ruff"
    killed.write_text("#!/bin/sh\nkill -9 $$\n")
    killed.chmod(0o755)
    with monkeypatch.context() as patched, pytest.raises(NotStarted, match="killed by SIGKILL"):
        patched.setattr("ruff.find_ruff_bin", lambda: killed)
        objections("a.py", MERGED, [GOOD])
    monkeypatch.setattr(validate, "LINT_SECONDS", 0)
    with pytest.raises(NotStarted, match="did not end in 0 s"):
        objections("a.py", MERGED, [GOOD])


def test_a_missing_ruff_is_said_with_the_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing() -> str:
        raise FileNotFoundError("no ruff here")

    monkeypatch.setattr("ruff.find_ruff_bin", missing)
    with pytest.raises(NotStarted, match=r"no ruff here.*Reinstall"):
        objections("a.py", MERGED, [GOOD])
