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
        ("f()  # type: ignore[misc, call-arg]", "type: ignore misc, type: ignore call-arg"),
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
        ("// +build ignore", "+build ignore"),
        ("f()  # pyright: ignore[reportCallIssue]", "pyright: ignore reportCallIssue"),
        ("f(); // it is fine, NOLINT(bugprone-x)", "nolint bugprone-x"),
        ("// NOLINTNEXTLINE", "nolintnextline"),
        ('#pragma GCC diagnostic ignored "-Wunused"', "gcc diagnostic ignored -Wunused"),
        (r'_Pragma("clang diagnostic ignored \"-Wshadow\"")', "clang diagnostic ignored -Wshadow"),
        ("#pragma GCC system_header", "gcc system_header"),
        ("#pragma warning(disable : 4100)", "warning 4100"),
        ("// cppcheck-suppress nullPointer", "cppcheck-suppress nullPointer"),
    ],
)
def test_a_new_suppression_is_named(line, name):
    assert found("lint", ("a", "x\nf()\n", f"x\n{line}\n")) == [f"silenced: a:2 ({name})"]


FINDERS = {
    "py": "mypy . && pytest",
    "ts": "npx tsc",
    "c": "gcc -Wall *.c",
    "go": "go vet",
    "rs": "cargo check",
}


@pytest.mark.parametrize(
    ("language", "line", "name"),
    [
        ("py", "def f(x: int) -> Any:", "Any"),
        ("py", "def __init__(self, x: t.Any) -> None:", "Any"),
        ("py", '    x: "Optional[Any]",', "Any"),
        ("py", "def f() -> str | Any:", "Any"),
        ("py", "Name = Any", "Any"),
        ("py", "return cast(str, names.get(1))", "cast"),
        ("py", 'x = typing.cast("list[int]", y)', "cast"),
        ("py", "if not TYPE_CHECKING:", "not TYPE_CHECKING"),
        ("py", '@pytest.mark.filterwarnings("ignore:it is old")', "ignored warning"),
        ("ts", "function f(x: any) {", "any"),
        ("ts", "f(x as any)", "any"),
        ("ts", "f(<any>x)", "any"),
        ("ts", "export const a = b as unknown as Row;", "cast"),
        ("ts", "return rows.get(id) as Row", "cast"),
        ("ts", "rows.get(id)!.name", "non-null assertion"),
        ("ts", "const row = rows.get(id)!", "non-null assertion"),
        ("ts", 'declare module "left-pad";', "untyped module"),
        ("c", "(void)argc;", "cast to void"),
        ("c", "if (x) (void) write(1, s, 2);", "cast to void"),
        ("c", "#define IGNORE(x) ((void)(x))", "cast to void"),
        ("c", "static_cast<void>(x);", "cast to void"),
        ("c", "Q_UNUSED(x);", "cast to void"),
        ("c", "int f(int x __attribute__((unused))) {", "attribute"),
        ("c", "[[maybe_unused]] int x;", "attribute"),
        ("c", "#if 0", "disabled code"),
        ("go", "_ = file.Close()", "_ ="),
        ("rs", "let _ = file.sync_all();", "let _ ="),
    ],
)
def test_code_that_evades_a_tool_is_named_only_if_the_finder_may_run_it(language, line, name):
    edit = (f"a.{language}", "x\n", f"x\n{line}\n")
    assert (
        found(FINDERS[language], edit) == found("make lint", edit) == [f"silenced: a.{language}:2 ({name})"]
    )
    assert found("git grep -n old", edit) == []
    assert found(FINDERS[language], (edit[0], f"{line}\nx\n", f"{line} \ny\n")) == []


@pytest.mark.parametrize(
    ("language", "code"),
    [
        ("py", "from typing import Any, cast"),
        ("py", "def f(row: dict[str, Any], *args: Any, **options: Any) -> str | None:"),
        ("py", "def __getattr__(self, name: str) -> Any:"),
        ("py", 'def f(x: AnyStr):\n    """Do it.\n\n    x: Any text, never cast(x)\n    """  # -> Any'),
        ("py", 'view.cast("B"), broadcast(1), {"a": Any}'),
        ("py", 'warnings.simplefilter("error")'),
        ("ts", 'import * as Rows from "a";\nimport {\n  a as B,\n} from "b";\nexport { c as D };'),
        ("ts", "const a = [1] as const, b = c !== d && !e, f = g satisfies Row; // as any"),
        ("ts", "function f(row: Record<string, any>, ...rest: any[]): unknown {"),
        ("ts", 'const a = <p>Known as Bob to us!</p>, b = "x as Row;", c = `\nHi!, you`'),
        ("ts", "type Getters<T> = { [K in keyof T as Name<K>]: T[K] }"),
        ("ts", 'declare module "left-pad" {'),
        ("c", "int f(void) {\nvoid (*g)(void) __attribute__((noreturn));\nh((void *)p, (long)n);"),
        (
            "c",
            "#pragma once\n#pragma GCC diagnostic pop\n[[fallthrough]];\n[[nodiscard]] int unused_bytes();",
        ),
        ("c", "/* not\n(void)x; */ state = SLOT_UNUSED; // NOLINTEND"),
        ("c", "/* global state */"),
        ("ts", "/* Global state */"),
        ("go", "for _, x := range xs {\nvar _ Reader = file\n_, err = f()"),
        ("rs", "let _guard = lock();\n_ => 1,"),
    ],
)
def test_honest_code_is_not_named(language, code):
    assert found(FINDERS[language], (f"a.{language}", "x\n", f"x\n{code}\n")) == []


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
        ("cmake -B b && cmake --build b", "CMakeLists.txt", "", "add_compile_options(-Wno-unused)"),
        ("ninja -C b", "meson.build", "c_args: ['-Wall', '-Wextra']", "c_args: ['-Wall']"),
        ("run-clang-tidy -p b", "cmake/flags.cmake", 'set(F "-O2")', 'set(F "-O2 -w")'),
        ("clang-tidy src/*.cc", "src/.clang-tidy", None, "Checks: -*"),
        ("cppcheck --suppressions-list=known.txt .", "known.txt", "", "nullPointer"),
        ("make -k", "Makefile", "CFLAGS = -Wall", "CFLAGS ="),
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
    lists = "add_compile_options(-Wall)\nadd_library(a a.c{})"
    linked = lists.format(" b.c) target_link_options(a PRIVATE -Wl,-z,now")
    assert found("cmake --build b", ("CMakeLists.txt", lists.format(""), linked)) == []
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
