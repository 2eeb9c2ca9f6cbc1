"""The input and the result of detecting a project's kind."""

import json
import tomllib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from enum import IntEnum, auto
from typing import Any

from codeconvoy.schemas.errors import BadInput

REPORT_FILE = ".convoy-junit.xml"
"""A name for the report of a check that is never proposed, if an agent runs the check itself."""
BUILD_FOLDER = ".convoy-build"
"""A name for the build folder of a check that is never proposed."""


class Rank(IntEnum):
    """How well a manifest shows what a project is. The lowest comes first."""

    LANGUAGE = auto()
    BUILD_SYSTEM = auto()
    """A Python package may have CMake build its extension."""
    TOOLING = auto()
    """Projects in any language keep Python or Node manifests for their tools."""
    WRAPPER = auto()
    """A Makefile often only calls one of the others, whose `prepare` it then needs."""


@dataclass(frozen=True, slots=True)
class Reporting:
    """A variant of a project's check that writes JUnit XML, with the job fields that use it."""

    check: str
    check_report: str
    recheck: str
    program: str = ""
    """A program that the user must have installed for it."""


@dataclass(frozen=True, slots=True)
class ProjectKind:
    """A kind of project, with its usual commands. `prepare` downloads all that the check needs."""

    name: str
    prepare: str
    check: str
    """Empty if the project has no tests."""
    reporting: Reporting | None = None
    rank: Rank = Rank.LANGUAGE


@dataclass(frozen=True, slots=True)
class ProjectFiles:
    """The files of a project, by their paths from its folder."""

    paths: Collection[str]
    read: Callable[[str], bytes]

    def has(self, *paths: str) -> bool:
        return any(path in self.paths for path in paths)

    def text(self, path: str) -> str:
        return self.read(path).decode("utf-8-sig", "replace") if self.has(path) else ""

    def table(self, path: str, *keys: str) -> Mapping[str, Any]:
        """Return a nested table of a TOML, JSON or YAML file; empty if there is none.

        Raises:
            BadInput: the file does not parse.
        """
        import yaml  # slow to load, and only `convoy init` needs it here

        parsers: Mapping[str, Callable[[str], Any]] = {"json": json.loads, "yaml": yaml.safe_load}
        text, parse = self.text(path), parsers.get(path.rpartition(".")[2]) or tomllib.loads
        try:
            value = parse(text) if text else {}
        except (ValueError, RecursionError, yaml.YAMLError) as error:
            remedy = "Correct it, or give the commands with --prepare and --check"
            raise BadInput(path, f"it does not parse: {error}", remedy) from error
        for key in keys:
            value = value.get(key) if isinstance(value, dict) else None
        return value if isinstance(value, dict) else {}


def joined_arguments(separator: str) -> str:
    """Return the shell expression for all arguments in one word."""
    return f"""$(IFS='{separator}'; printf %s "$*")"""
