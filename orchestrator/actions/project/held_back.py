"""Finds the files that git, a coding agent or an editor would run in a working tree without being asked.

This is a courtesy for the user's own commands in a worktree, and finds only what is named plainly. Our git
commands don't rely on it.
"""

import re
from collections.abc import Collection, Sequence
from pathlib import PurePosixPath

from pathspec import GitIgnoreSpec

from codeconvoy.workers.git.transport.command import ConfigEntry
from codeconvoy.workers.presets.presets import of_all_presets

_SETTINGS = (
    *of_all_presets(lambda preset: preset.held_back),
    *(".cursor", ".vscode", ".husky", ".pre-commit-config.yaml", "*lefthook*.*"),
)
"""Patterns, as in a .gitignore, for the settings of agents, editors and managers of git hooks."""
_PROGRAMS = re.compile(
    r"core\.(fsmonitor|sshcommand)|diff\.external|(diff|hook|filter|merge)\..*\..+"
    r"|gpg\.(.*\.)?(program|defaultkeycommand)|credential\.(.*\.)?helper"
)
_WORD = re.compile(r"[^\s'\";|&<>()=!`]+")


def runnable_files(paths: Collection[str], config: Sequence[ConfigEntry]) -> list[str]:
    """Return those of `paths` that git, a coding agent or an editor might run without being asked.

    These are settings such as `.vscode` and `.husky`, files below `core.hooksPath`, and files that a command
    in git's `config` names, such as the script of a filter.
    """
    commands = (entry.value for entry in config if _PROGRAMS.fullmatch(entry.key))
    hooks = {_folded(entry.value) for entry in config if entry.key == "core.hookspath"}
    named = hooks | {_folded(word) for command in commands for word in _WORD.findall(command)}
    settings = GitIgnoreSpec.from_lines(_SETTINGS)

    def is_runnable(path: PurePosixPath) -> bool:
        return path in named or not hooks.isdisjoint(path.parents[:-1]) or settings.match_file(path)

    return sorted(path for path in paths if is_runnable(_folded(path)))


def _folded(path: str) -> PurePosixPath:
    return PurePosixPath(path.lower())  # a file system may ignore case
