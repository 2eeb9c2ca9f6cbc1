"""Gives the user's own Claude Code or Codex the project's restrictions in a worktree of `convoy open`.

The program loads none of the worktree's settings, since they may run a script that an agent has edited.
"""

import json
from pathlib import Path
from typing import NamedTuple

from codeconvoy.workers.coding.programs.guards import guarding_hooks
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.restrictions import for_claude, for_codex
from codeconvoy.workers.presets.presets import Preset

_ONLY_IN_FILES = {"sandbox", "sandbox_mode", "approval_policy", "default_permissions"}
"""Settings that can grant more in an argument than in a project's file."""


class WorktreeOptions(NamedTuple):
    """The arguments that give the user's own Claude Code or Codex a project's restrictions in a worktree."""

    arguments: tuple[str, ...]
    guards_in: str
    """A file whose guards need the worktree's settings. If it is set, the arguments load those."""


def worktree_options(
    preset: Preset, copies: PersonalCopies, worktree: Path, directory: Path, *, skips_guards: bool
) -> WorktreeOptions:
    """Return the arguments for a program that starts in a `directory` of the worktree. Raises `BadInput`."""
    files = copies.read_settings_for(str(directory.relative_to(worktree)))
    guarded = [
        file.name
        for file in files
        if not file.is_users and (any(guarding_hooks(file.content)) or _ONLY_IN_FILES & file.content.keys())
    ]
    guards_in = "" if skips_guards else next(iter((*guarded, *copies.command_rules)), "")
    move = copies.move_to(str(worktree))
    if preset.managed == "codex":
        # Without this, a worktree inherits the trust in its repository.
        trust = {str(worktree): {"trust_level": "trusted" if guards_in else "untrusted"}}
        servers = for_codex.server_names(files if guards_in else files[:1])
        settings = for_codex.merge_restrictions(files, move, servers) | {"projects": trust}
        return WorktreeOptions(tuple(for_codex.as_arguments(settings)), guards_in)
    settings = for_claude.merge_restrictions(files, move, str(directory))
    sources: tuple[str, ...] = ()
    if not guards_in:  # `--setting-sources user` also drops CLAUDE.md, unless its folder is added
        sources = ("--add-dir", *dict.fromkeys(map(str, (worktree, directory))), "--setting-sources", "user")
        settings["env"] = {"CLAUDE_CODE_ADDITIONAL_DIRECTORIES_CLAUDE_MD": "1"}
    return WorktreeOptions((*sources, "--settings", json.dumps(settings, ensure_ascii=False)), guards_in)
