"""The form in which each ecosystem describes its tools."""

from dataclasses import dataclass
from enum import Enum, auto


class Purpose(Enum):
    """What a file configures."""

    TASKS = auto()
    """Commands, which may start any other tool."""
    TESTS = auto()
    LINT = auto()
    SEARCH = auto()
    """Which files a tool looks at."""


@dataclass(frozen=True, slots=True)
class SettingsFile:
    """A file whose edit alters what a tool does. Without `keys` or `pattern`, all but its comments count."""

    purpose: Purpose
    tools: str
    """A regular expression for the tools' names on a command line."""
    name: str
    """A regular expression for the end of its path."""
    keys: tuple[str, ...] = ()
    """Dotted globs for the keys that count in a TOML, JSON or INI file."""
    pattern: str = ""
    """A regular expression for the passages that count."""
    hides: str = ""
    """If set, the file counts only if it is new, and hides one with this suffix in place of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ecosystem:
    """A language with its package managers, build tools, test runners and linters."""

    # Checks and finders
    settings_files: tuple[SettingsFile, ...] = ()
    suppressions: tuple[str, ...] = ()
    """Patterns for the comments that switch a linter off. The groups are the directive and its rules."""


RULES = r"[\w@/.:*-]+(?:[ \t]*,[ \t]*[\w@/.:*-]+)*"
"""Matches the list of rules in a suppression."""
