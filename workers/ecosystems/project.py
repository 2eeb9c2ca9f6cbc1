"""The input and the result of detecting a project's kind."""

import posixpath
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import IntEnum, auto
from pathlib import PurePosixPath
from typing import Any

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.named_checks import SHARD_VARIABLE, SHARDS_VARIABLE
from codeconvoy.schemas.text.file_limits import parse_document
from codeconvoy.workers.source_code.charset import as_utf_8

REPORT_FILE = ".convoy-junit.xml"
"""The name of a check's report. The file is never proposed, even if an agent runs the check itself."""
JVM_STYLE_REPORT_FILE = "TEST-convoy-junit.xml"
"""Replaces `REPORT_FILE` if one glob must also match the reports of Maven or Gradle."""
PRINTED_REPORT = "-"
"""The `check_report` of a check that prints its report, because its tool writes no file."""
BUILD_FOLDER = ".convoy-build"
"""The name of a check's build folder. Its files are never proposed."""
SHARD = f"${{{SHARD_VARIABLE}:-1}}"
SHARDS = f"${{{SHARDS_VARIABLE}:-1}}"
"""The shell's expressions for a shard's number and for the count. In the user's own shell, both are 1."""


class Rank(IntEnum):
    """How reliably a manifest identifies a project's kind. If several kinds fit, the lowest rank wins."""

    LANGUAGE = auto()
    BUILD_SYSTEM = auto()
    """A build system's manifest. It may only build a part, as CMake does for a Python extension."""
    TOOLING = auto()
    """A Python or Node manifest that may only list tools, as projects in any language have."""
    WRAPPER = auto()
    """A file such as a Makefile, which often only calls another kind's tool and needs its `prepare`."""


@dataclass(frozen=True, slots=True)
class Reporting:
    """A variant of a project's check that reports each test, with the job fields that use it."""

    check: str
    check_report: str
    recheck: str
    split_check: str = ""
    """The check for one shard of the tests; empty if none is known. `convoy init` tries it first."""


@dataclass(frozen=True, slots=True)
class ProjectKind:
    """A kind of project, with its usual commands. `prepare` downloads all that the check needs."""

    name: str
    prepare: str
    check: str
    """The command that runs the tests; empty if the project has none."""
    reporting: Reporting | None = None
    rank: Rank = Rank.LANGUAGE
    language: str = ""
    """The project's language. Two kinds of one language in one folder would run the same tests."""
    covered: Collection[str] = ()
    """The folders below whose manifests of this language belong to this project."""
    has_sources: bool = True
    """False if the manifest only pins tools, or keeps its folder out of the project above."""
    build: str = ""
    """A command that can check a project without tests."""
    script: str = ""
    """The project's own commands that the check starts."""
    parts: tuple[ProjectKind, ...] = ()
    """Checks that can replace this one, which may not reach all members of a workspace."""
    caveat: str = ""
    """What the check may leave out, in a sentence for the user."""
    member: str = ""
    """For one of the `parts`, the folder of the member that it tests."""
    with_all_packages: ProjectKind | None = None
    """A variant that also installs the optional packages, for tests that turn out to need them."""
    fast_prepare: str = ""
    """A `prepare` with a faster installer that the user has. It may not suit the project, so it is tried."""

    def accelerated(self) -> ProjectKind:
        wider = self.with_all_packages.accelerated() if self.with_all_packages else None
        return replace(self, prepare=self.fast_prepare or self.prepare, with_all_packages=wider)

    def in_shards(self) -> ProjectKind:
        """Return a copy of this kind whose checks are their variants for one shard of the tests, if known."""
        reporting = self.reporting
        if reporting is not None and reporting.split_check:
            reporting = replace(reporting, check=reporting.split_check)
        return replace(self, reporting=reporting, parts=tuple(part.in_shards() for part in self.parts))

    def after(self, build: str) -> ProjectKind:
        """Return a copy of this kind in which `build && ` precedes each command that runs tests."""

        def extend(command: str) -> str:
            if build and command:
                return f"{build} && {command}"
            return command

        reporting = self.reporting
        if reporting is not None:
            check, recheck, split = map(extend, (reporting.check, reporting.recheck, reporting.split_check))
            reporting = replace(reporting, check=check, recheck=recheck, split_check=split)
        parts = tuple(part.after(build) for part in self.parts)
        return replace(self, check=extend(self.check), reporting=reporting, parts=parts)


@dataclass(frozen=True, slots=True)
class ProjectFiles:
    """The files of a project, by their paths from its folder."""

    paths: Collection[str]
    read: Callable[[str], bytes]
    is_installed: Callable[[str], bool] = lambda program: True
    """Return whether the user has a program."""

    def inside(self, folder: str) -> ProjectFiles:
        prefix = f"{folder}/" if folder else ""
        paths = {path.removeprefix(prefix) for path in self.paths if path.startswith(prefix)}
        return ProjectFiles(paths, lambda path: self.read(prefix + path), self.is_installed)

    def folders_with(self, *names: str) -> list[str]:
        """Return the project's subfolders that hold a file with one of `names`, parents before children."""
        ends = tuple(f"/{name}" for name in names)
        return sorted({posixpath.dirname(path) for path in self.paths if path.endswith(ends)})

    def has(self, *paths: str) -> bool:
        return any(path in self.paths for path in paths)

    def text(self, path: str) -> str:
        if self.has(path):
            return as_utf_8(self.read(path)).decode()
        return ""

    def table(self, path: str, *keys: str) -> Mapping[str, Any]:
        """Parse the TOML, JSON or YAML file at `path`, and return its table at `keys`; empty if absent.

        Raises:
            BadInput: the file does not parse.
        """
        try:
            value = parse_document(self.text(path), path)
        except ValueError as error:
            remedy = "Correct it, or give the commands with --prepare and --check"
            raise BadInput(path, f"it does not parse: {error}", remedy) from error
        for key in keys:
            value = value.get(key) if isinstance(value, dict) else None
        return value if isinstance(value, dict) else {}


def report_from(folder: str, report: str) -> str:
    """Return a `check_report` path with `folder`, in which its check runs, put before it.

    An empty value, and the one for a report that is printed, stay as they are.
    """
    if report in ("", PRINTED_REPORT):
        return report
    return posixpath.normpath(posixpath.join(folder, report))


def is_below(path: str, folders: Iterable[str]) -> bool:
    return any(path.startswith(f"{folder}/") for folder in folders)


def strings(value: object) -> list[str]:
    """Return the strings in a list from a manifest; an empty list if `value` is not a list."""
    if isinstance(value, list):
        return [entry for entry in value if isinstance(entry, str)]
    return []


def is_listed(folder: str, globs: object) -> bool:
    """Return whether `folder` matches one of the `globs` with which a manifest lists its members."""
    return any(PurePosixPath("/", folder).match(f"/{posixpath.normpath(glob)}") for glob in strings(globs))


def joined_arguments(separator: str) -> str:
    """Return a shell expression that joins all arguments of a script with `separator`, as in `a,b,c`."""
    return f"""$(IFS='{separator}'; printf %s "$*")"""
