"""Finds the files that git, a coding agent or an editor would run in a worktree without being asked."""

import posixpath
import re
from collections.abc import Iterable

from pathspec import GitIgnoreSpec

from codeconvoy.workers.git.command import ConfigEntry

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
_NAMES_PROGRAM = re.compile(r"core\.(hookspath|fsmonitor)|(filter|diff|merge|hook)\..+\..+|diff\.external")
_WORD = re.compile(r"[^\s'\";|&<>()=]+")


def runnable_files(paths: Iterable[str], config: Iterable[ConfigEntry]) -> list[str]:
    """Return the paths that are such settings, or that git's configuration names as a hook or a program."""
    named = {
        posixpath.normpath(word).lower()
        for entry in config
        if _NAMES_PROGRAM.fullmatch(entry.key)
        for word in (entry.value, *_WORD.findall(entry.value))
    }
    settings = GitIgnoreSpec.from_lines(_SETTINGS)

    def is_runnable(path: str) -> bool:
        # A symlink in place of a named file's folder redirects it.
        is_named = any(f"{path}/".startswith(f"{name}/") or name.startswith(f"{path}/") for name in named)
        return is_named or settings.match_file(path)

    return sorted(path for path in paths if is_runnable(path.lower()))  # a file system may ignore case
