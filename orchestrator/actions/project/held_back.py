"""Finds the files that git, a coding agent or an editor would run in a working tree without being asked."""

import os
import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path, PurePosixPath

from pathspec import GitIgnoreSpec

from codeconvoy.workers.git.command import ConfigEntry
from codeconvoy.workers.git.python_commands import imported_modules

_SETTINGS = (
    *(
        ".claude",
        ".mcp.json",
        ".codex",
        ".agents",
        ".gemini",
        ".opencode",
        "opencode.json*",
        ".aider.conf.yml",
    ),
    *(".cursor", ".vscode", "**/.github/hooks", ".husky", ".pre-commit-config.yaml", "*lefthook*.*"),
)
"""Patterns, as in a .gitignore, for the settings of agents, editors and managers of git hooks."""
_HOOKS = re.compile(r"core\.(hookspath|fsmonitor)|(diff|hook)\..*\..+|diff\.external")
"""The settings for programs that the user's own git commands start, and ours never."""
_PROGRAMS = re.compile(
    r"filter\..*\.(clean|smudge|process)|merge\..*\.driver|gpg\.(.*\.)?(program|defaultkeycommand)"
    r"|lfs\.(extension\..*\.(clean|smudge)|customtransfer\..*\.(path|args))"
    r"|core\.(sshcommand|gitproxy)|credential\.(.*\.)?helper|remote\..*\.uploadpack"
)
"""The settings for programs that a merge or a checkout needs. In a partial clone, either may fetch."""
_INCLUDE = re.compile(r"include(if\..*)?\.path")
_WORD = re.compile(r"[^\s'\";|&<>()=!`]+")
_COMMAND_NAME = re.compile(r"(^|[;&|(!`]|\{\s)\s*\w[\w-]*(?=\s)")
"""A command's name, which the shell looks for on the PATH and not in the working tree."""
_BELOW_EXPANSION = re.compile(rf"(?:\$\w+|[)}}`])['\"]*/({_WORD.pattern})")
"""A path that may be relative to the root, as in `$PWD/lint` and `$(git rev-parse --show-toplevel)/lint`."""
_QUOTED = re.compile(r"(['\"])(.+?)\1")
_CHANGE_DIRECTORY = re.compile(r"\bcd\s[^;&|]+")
_ATTACHED_VALUE = re.compile(r"\s-[A-Za-z]([\w.-]*[./][^\s'\";|&]+)")
"""A path that follows its option without a space, as in `awk -ftools/strip.awk`."""
_MODULE = re.compile(r"\s-m\s*([\w.]+)")


def runnable_files(paths: Collection[str], config: Sequence[ConfigEntry], root: Path) -> list[str]:
    """Return the paths that are such settings, or that git's configuration names as a hook or a program."""
    hooks = {
        name
        for entry in config
        if _HOOKS.fullmatch(entry.key)
        for word in _words(entry.value)
        for name in _names(word, root)
    }
    settings = GitIgnoreSpec.from_lines(_SETTINGS)
    runnable = {
        path
        for path in paths
        if _is_named(path, hooks, with_folders=True) or settings.match_file(path.lower())
    }
    return sorted(runnable.union(program_files(paths, config, root)))


def program_files(paths: Collection[str], config: Sequence[ConfigEntry], root: Path) -> dict[str, str]:
    """Return the paths that a merge in `root` may run or read settings from, each with its setting."""
    keys: dict[str, str] = {}
    for key, word in dict.fromkeys(_program_words(config)):
        names = _names(word, root)
        # A word without a slash is often a subcommand, as in `git-lfs clean`, and no folder of that name.
        keys |= {path: key for path in paths if _is_named(path, names, with_folders="/" in word)}
    return keys


def _program_words(config: Sequence[ConfigEntry]) -> Iterator[tuple[str, str]]:
    values = {entry.key.lower(): entry.value for entry in config}
    for entry in config:
        # The middle of a key may be a URL with a password.
        key = re.sub(r"\..*://.*\.", ".", entry.key)
        if _PROGRAMS.fullmatch(entry.key):
            called = re.findall(r"\bgit\s+([\w-]+)", entry.value.lower())
            aliases = filter(None, (values.get(f"alias.{name}") for name in called))
            yield from ((key, word) for command in (entry.value, *aliases) for word in _words(command))
        elif _INCLUDE.fullmatch(entry.key):  # the file need not exist yet
            yield key, os.path.join(os.path.dirname(entry.file), os.path.expanduser(entry.value))
        if entry.file:
            yield "configuration", entry.file


def _words(command: str) -> Iterator[str]:
    """Yield the paths that a shell command may name, also from a folder that it changes to."""
    yield from _parts(command)
    for change in _CHANGE_DIRECTORY.finditer(command):
        for folder in _parts(change[0]):
            yield from (posixpath.join(folder, part) for part in _parts(command[change.end() :]) if part)


def _parts(command: str) -> Iterator[str]:
    """Yield the parts of a shell command that may be paths."""
    yield command
    yield from _ATTACHED_VALUE.findall(command)
    yield from _WORD.findall(_COMMAND_NAME.sub(r"\1 ", command))
    yield from (f"./{path}" for path in _BELOW_EXPANSION.findall(command))
    for _, quoted in _QUOTED.findall(command):
        yield quoted
        if quoted.startswith("$") and "/" in quoted:  # as in "$PWD/my tools/lint"
            yield f"./{quoted.partition('/')[2]}"
    for module in (*_MODULE.findall(command), *imported_modules(command)):
        path = module.replace(".", "/")
        yield f"./{path}"
        for package in PurePosixPath(path).parents[:-1]:  # Python runs these on its way to the module
            yield from (f"./{package}.py", f"./{package}/__init__.py")


def _names(word: str, root: Path) -> set[str]:
    """Return the paths in a working tree that a word may stand for, in lower case."""
    full = os.path.join(root, os.path.expanduser(word))
    names = (os.path.relpath(full, root), os.path.relpath(os.path.realpath(full), root.resolve()))
    return {name.lower() for name in names}


def _is_named(path: str, names: Iterable[str], *, with_folders: bool) -> bool:
    path = path.lower()  # a file system may ignore case
    for name in names:
        # A symlink in place of a named file's folder redirects it.
        if f"{name}/".startswith(f"{path}/"):
            return True
        # An interpreter finds a module in a folder, or by adding an extension.
        if with_folders and (path.startswith(f"{name}/") or posixpath.splitext(path)[0] == name):
            return True
    return False
