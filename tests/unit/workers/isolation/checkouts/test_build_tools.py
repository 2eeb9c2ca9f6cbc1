"""Which files of a build are kept, and after which edits they are not used."""

import pytest

from codeconvoy.workers.isolation.checkouts.build_tools import BUILD_TOOLS, SourceChanges

TOOLS = {tool.name: tool for tool in BUILD_TOOLS}
TRACKED = ("api/pom.xml", "app/build.gradle.kts", "web/src/cart.ts")


@pytest.mark.parametrize(
    ("tool", "kept", "dropped"),
    [
        (
            "Maven",
            "api/target/classes/A.class",
            "api/target/surefire-reports/TEST-A.xml target/classes/B.class",
        ),
        ("Gradle", "app/build/classes/A.class app/.gradle/9/x.bin", "app/build/test-results/test/TEST-A.xml"),
        ("tsc", "web/a.tsbuildinfo web/dist/cart.js web/dist/cart.d.ts", "web/coverage/coverage.json"),
        ("tsc", "", "web/dist/cart.js"),
        ("mypy", "py/.mypy_cache/3.11/a.meta.json", "py/.pytest_cache/v/lastfailed"),
        ("Cargo", "target/debug/deps/liba.rlib", "target/debug/.cargo-lock target/debug/shop target/tmp/x"),
    ],
)
def test_only_intermediate_files_are_kept(tool, kept, dropped):
    assert set(TOOLS[tool].select(f"{kept} {dropped}".split(), TRACKED)) == set(kept.split())


def difference(path, *, is_deleted=False):
    paths = frozenset([path, "README.md"])
    deleted = frozenset([path] if is_deleted else [])
    return SourceChanges(paths, deleted, has_symlink=False, is_prepared_alike=True, has_generated_files=False)


@pytest.mark.parametrize(
    ("tool", "source", "other"),
    [
        ("Maven", "src/main/java/A.java", "src/main/proto/a.proto"),
        ("Gradle", "src/main/java/A.java", "build.gradle"),
        ("tsc", "src/a.ts", "tsconfig.json"),
    ],
)
def test_a_tool_that_may_leave_old_outputs_is_warm_only_after_edits_of_sources(tool, source, other):
    edits = difference(source), difference(source, is_deleted=True), difference(other)
    assert [TOOLS[tool].is_usable(one) for one in edits] == [True, False, False]


def test_crates_are_built_again_if_a_file_changes_that_a_macro_may_read():
    files, outdated = ("src/lib.rs", "src/db.rs", "Cargo.toml"), TOOLS["Cargo"].outdated
    assert list(outdated(difference("src/db.rs"), files)) == []
    assert list(outdated(difference("migrations/2.sql"), files)) == ["src/lib.rs", "src/db.rs"]


def test_maven_compiles_the_tests_again_if_the_code_changes():
    code, test = files = "src/main/java/A.java", "src/test/java/ATest.java"
    outdated = [list(TOOLS["Maven"].outdated(difference(path), files)) for path in (code, test, "NEWS.md")]
    assert outdated == [[code, test], [test], []]
