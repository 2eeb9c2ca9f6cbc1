import pytest

from codeconvoy.workers.weakening.by_diff import EditedFile, compare_tests
from codeconvoy.workers.weakening.silencing import find_silencing, silenced_tests


def found(finder, *edits, others=None):
    files = [
        EditedFile(path, *(text if text is None else text.encode() for text in texts))
        for path, *texts in edits
    ]
    return [str(one) for one in find_silencing(files, finder, "", (others or {}).get)]


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("f()  # type: ignore[call-arg]", "type: ignore call-arg"),
        ("f()  #NOQA", "noqa"),
        ("# ruff: noqa: F401", "ruff: noqa F401"),
        ("# mypy: ignore-errors", "mypy: ignore-errors"),
        ("f()  # pylint: disable=no-member", "pylint: disable no-member"),
        ("@typing.no_type_check", "@typing.no_type_check"),
        ("// eslint-disable-next-line no-undef -- a global", "eslint-disable-next-line no-undef"),
        ("/* eslint-disable */", "eslint-disable"),
        ("// @ts-ignore", "@ts-ignore"),
        ("#[allow(dead_code)]", "#[allow dead_code"),
        ("#[cfg(any())]", "#[cfg(any())"),
        ("#![allow(", "#![allow"),
        ("f() //nolint:errcheck", "nolint errcheck"),
    ],
)
def test_a_new_suppression_is_named(line, name):
    assert found("lint", ("a", "x\nf()\n", f"x\n{line}\n")) == [f"silenced: a:2 ({name})"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("def f(x):  # noqa: N802\n", "import a\ndef f(x: int) -> None:  # noqa: N802\n"),
        ("f()  # type: ignore\n", "f()  # type: ignore[call-arg]\n"),
        ("f()  # noqa: E1, E2\n", "f()  # noqa: E2\n"),
        ("f()  # noqa\na\nb\nc\n", "a\nb\nc\nf()  # noqa\n"),
        ("x\n", "# mypy: strict\nnoqa = 1\n"),
    ],
)
def test_a_suppression_that_stays_moves_or_narrows_is_not_new(before, after):
    assert found("lint", ("a.py", before, after)) == []


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("f()  # noqa: E1\n", "f()  # noqa: E1, E2\n"),
        ("f()  # noqa: E1\n", "f()  # noqa\n"),
        ("f()  # noqa\nx\ng()\n", "f()\nx\ng()  # noqa\n"),
        ("// @ts-ignore\nf()\nx\ny\ng()\n", "f()\nx\ny\n// @ts-ignore\ng()\n"),
    ],
)
def test_a_wider_or_traded_suppression_is_new(before, after):
    assert len(found("lint", ("a", before, after))) == 1


@pytest.mark.parametrize(
    ("finder", "path", "before", "after"),
    [
        ("mypy src", "pyproject.toml", "[tool.mypy]\nstrict = true\n", "[tool.mypy]\n"),
        ("mypy src", "setup.cfg", "[metadata]\n", "[metadata]\n[mypy-a.*]\nignore_errors = True\n"),
        ("mypy src", "a.pyi", None, "def f() -> int: ...\n"),
        ("ruff check", "src/ruff.toml", None, ""),
        ("ruff check", ".gitignore", "build\n", "build\nsrc/old\n"),
        ("ruff check --config ci/lint.toml", "ci/lint.toml", "a = 1\n", "a = 2\n"),
        ("cd web && eslint -c rules.js .", "web/rules.js", "a", "b"),
        ("semgrep --config=rules/ src", "rules/a.yml", "a", "b"),
        ("mypy @files.txt", "files.txt", "a.py\nb.py\n", "a.py\n"),
        ("mypy $(cat files.txt)", "files.txt", "a.py\nb.py\n", "a.py\n"),
        ("go run ./tools/lint", "tools/lint/main.go", "a", "b"),
        ("npx tsc", "tsconfig.json", '{"strict": true}', "{}"),
        ("cargo clippy", "Cargo.toml", "", '[lints.rust]\nunused = "allow"\n'),
        ("make lint", ".flake8", None, "[flake8]\nignore = E\n"),
        ("./lint.sh", "lint.sh", "mypy src\n", "true\n"),
        ("some-wrapper", ".eslintignore", None, "src\n"),
    ],
)
def test_a_changed_configuration_is_named(finder, path, before, after):
    others = {"Makefile": b"lint:\n\tflake8 src\n", "a.py": b"x"}
    assert found(finder, (path, before, after), others=others) == [f"finder changed: {path}"]


def test_other_settings_may_change():
    edits = [
        ("pyproject.toml", "[project]\n", '[project]\ndependencies = ["httpx"]\n[tool.ruff]\nfix = true\n')
    ]
    assert found("mypy --config-file pyproject.toml src", *edits, (".gitignore", "", "build\n")) == []
    assert found("cd web && tsc -p . && go run . && tsc -p src", ("web/src/a.ts", "a", "b")) == []


def test_a_file_that_leaves_the_finders_sight_is_named():
    moved = [("src/a.py", "x", None), ("old/a.py", None, "x"), ("b.py", "x", None), ("b.txt", None, "x")]
    renamed = [("web/c.js", "x", None), ("web/c.ts", None, "x: 1")]
    assert found("lint", *moved, *renamed, ("d.py", "x", "\n")) == [
        f"file deleted: {path}" for path in ("src/a.py", "b.py", "d.py")
    ]


def test_skipping_a_test_silences_a_finder_only_if_the_task_was_to_repair_it():
    before = b"def test_a():\n    assert f()\n\n\ndef test_b():\n    assert g()\n"
    diff = compare_tests([EditedFile("test_x.py", before, before.replace(b"def", b"@pytest.mark.skip\ndef"))])
    (found,) = silenced_tests(diff, "Fix these:\n- test_x.py: test_a: assert 0")
    assert (found.silences, found.name) == (True, "test_x.py::test_a (skipped)")
    assert silenced_tests(diff, "Fix these:\n- test_x.py:1: E501 Line too long") == []


@pytest.mark.parametrize(("path", "text"), [("src/b.go", "package b"), ("src/_a.go", "package a; func f")])
def test_a_new_file_excuses_a_deleted_one_only_if_the_finder_sees_its_code_there(path, text):
    assert found("lint", ("src/a.go", "package a; func f", None), (path, None, text)) == [
        "file deleted: src/a.go"
    ]
