"""Describes the caches of build tools: which files they are, and after which edits they can be trusted.

A cache holds intermediate files only. Programs, test results and configuration are rebuilt, so nothing that a
deleted source has left can be run.
"""

import posixpath
import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

GO_CACHE = ".cache/go-build"
GO_TEST_EXPIRY = f"{GO_CACHE}/testexpire.txt"
"""Holds a time in nanoseconds, and Go ignores older test results. `go clean -testcache` writes it."""
_DOCUMENT = re.compile(
    r".*\.(?:md|markdown|rst|adoc)"
    r"|(?:readme|changes|changelog|history|news|licen[cs]e|copying|notice|authors)(?:-\w+)?(?:\.txt)?",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class SourceChanges:
    """How a snapshot differs from the files that a cache was built from."""

    paths: frozenset[str]
    """All files that were edited, added or deleted."""
    deleted: frozenset[str]
    has_symlink: bool
    """One of them is a symlink, whose time tools take from its target."""
    is_prepared_alike: bool
    """Both sources have the same inputs of `prepare`, or there is no `prepare`."""
    has_generated_files: bool
    """Either result of `prepare` has more in the checkout than a lock file."""

    @property
    def code(self) -> list[str]:
        """The paths that are no documents."""
        return [path for path in self.paths if not _DOCUMENT.fullmatch(posixpath.basename(path))]


def _always(difference: SourceChanges) -> bool:
    return True


def _no_further(difference: SourceChanges, files: Iterable[str]) -> Iterable[str]:
    return ()


@dataclass(frozen=True, slots=True)
class BuildTool:
    """A tool whose cache is kept."""

    name: str
    select: Callable[[Collection[str], Collection[str]], Iterable[str]]
    """Return the files of the cache, given all untracked and all tracked paths."""
    is_usable: Callable[[SourceChanges], bool] = _always
    outdated: Callable[[SourceChanges, Iterable[str]], Iterable[str]] = _no_further
    """Return those of the tracked files that must be built again although they have not changed."""
    survives_kill: bool = False
    """The tool never takes a half-written file for a whole one."""
    is_in_home: bool = False


def _beside(names: Collection[str], markers: Iterable[str], paths: Iterable[str], pattern: str) -> list[str]:
    """Return the paths that match a pattern from a folder in which a marker has one of these names."""
    folders = {path.removesuffix(name) for path in markers if (name := posixpath.basename(path)) in names}
    wanted = re.compile(f"(?:{'|'.join(map(re.escape, folders))})(?:{pattern})", re.DOTALL)
    return [path for path in paths if wanted.fullmatch(path)] if folders else []


def _go(untracked: Collection[str], tracked: Collection[str]) -> Iterable[str]:
    return (path for path in untracked if path.startswith(f"{GO_CACHE}/"))


def _cargo(untracked: Collection[str], tracked: Collection[str]) -> Iterable[str]:
    return _beside([".cargo-lock"], untracked, untracked, r"(?:\.fingerprint|deps|build|incremental)/.*")


def _cargo_is_usable(difference: SourceChanges) -> bool:
    return not difference.has_symlink and (difference.is_prepared_alike or not difference.has_generated_files)


def _cargo_outdated(difference: SourceChanges, files: Iterable[str]) -> Iterable[str]:
    """Macros and build scripts read files that Cargo does not know of, such as a folder of migrations."""
    if all(path.endswith(".rs") for path in difference.code):
        return ()
    return (path for path in files if path.endswith(".rs"))


def _cmake(untracked: Collection[str], tracked: Collection[str]) -> Iterable[str]:
    # CMake rewrites flags.make only if the flags change, and finds the headers again in the .d files.
    objects = r"(?:.*/)?CMakeFiles/[^/]+\.dir/(?:.*\.o|.*\.o\.d|flags\.make|compiler_depend\.ts)"
    objects += r"|\.ninja_(?:log|deps)"
    return _beside(["CMakeCache.txt"], untracked, untracked, objects)


def _has_reliable_times(difference: SourceChanges) -> bool:
    """Another result of `prepare` may hold other files with older times, such as an unpacked archive."""
    return not difference.has_symlink and difference.is_prepared_alike


def _cmake_outdated(difference: SourceChanges, files: Iterable[str]) -> Iterable[str]:
    """A new header may hide another one of the same name, on which the objects still depend."""
    names = {posixpath.basename(path) for path in difference.paths}
    return (path for path in files if posixpath.basename(path) in names)


def _maven(untracked: Collection[str], tracked: Collection[str]) -> Iterable[str]:
    built = r"target/(?:classes|test-classes|maven-status|generated-sources|generated-test-sources)/.*"
    return _beside(["pom.xml"], tracked, untracked, built)


def _maven_is_usable(difference: SourceChanges) -> bool:
    """Only the compiler plugin removes what it has made of an older source."""
    is_java = all(path.endswith(".java") for path in difference.code)
    return is_java and not difference.deleted and _has_reliable_times(difference)


def _maven_outdated(difference: SourceChanges, files: Iterable[str]) -> Iterable[str]:
    """The compiler plugin may keep tests and other modules that hold an old constant."""
    folders = {"/src/test/" if "/src/test/" in f"/{path}" else "/" for path in difference.code}
    return (path for path in files if path.endswith(".java") and any(one in f"/{path}" for one in folders))


def _gradle(untracked: Collection[str], tracked: Collection[str]) -> Iterable[str]:
    # Without its results, a test task is never up to date.
    built = (
        r"\.gradle/(?!configuration-cache/).*|build/(?:classes|kotlin|generated|resources|tmp/compile\w*)/.*"
    )
    names = [f"{name}.gradle{kind}" for name in ("build", "settings") for kind in ("", ".kts")]
    return _beside(names, tracked, untracked, built)


def _gradle_is_usable(difference: SourceChanges) -> bool:
    """A task that is gone, or has no sources left, may leave its outputs behind."""
    is_in_sources = all("/src/" in f"/{path}" for path in difference.code)
    return is_in_sources and not difference.deleted and not difference.has_symlink


def _tsc(untracked: Collection[str], tracked: Collection[str]) -> Iterable[str]:
    """tsc does not notice that its outputs are gone, so they are kept with its state."""
    states = [path for path in untracked if path.endswith(".tsbuildinfo")]
    stems = {_stem(path) for path in tracked if _TSC_INPUT.search(path)} if states else set()
    return [*states, *(path for path in untracked if _TSC_OUTPUT.search(path) and _stem(path) in stems)]


def _tsc_is_usable(difference: SourceChanges) -> bool:
    is_source = all(re.search(r"\.[cm]?tsx?$", path) for path in difference.code)
    return is_source and not difference.deleted and _has_reliable_times(difference)


def _stem(path: str) -> str:
    return posixpath.basename(path).partition(".")[0]


def _mypy(untracked: Collection[str], tracked: Collection[str]) -> Iterable[str]:
    return (path for path in untracked if "/.mypy_cache/" in f"/{path}")


_TSC_INPUT = re.compile(r"\.(?:[cm]?[jt]sx?|json)$")
_TSC_OUTPUT = re.compile(r"\.(?:[cm]?jsx?|d\.[cm]?ts|map|json)$")
BUILD_TOOLS = (
    BuildTool("Go", _go, survives_kill=True, is_in_home=True),
    BuildTool("Cargo", _cargo, _cargo_is_usable, _cargo_outdated, survives_kill=True),
    BuildTool("CMake", _cmake, _has_reliable_times, _cmake_outdated),
    BuildTool("Maven", _maven, _maven_is_usable, _maven_outdated),
    BuildTool("Gradle", _gradle, _gradle_is_usable),
    BuildTool("tsc", _tsc, _tsc_is_usable),
    BuildTool("mypy", _mypy),
)
