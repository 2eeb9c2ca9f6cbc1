"""Adds the restrictions of a user and a project to the command line of an agent in a sandbox."""

import json
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from pathlib import PurePosixPath
from typing import Any

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs import codex_accounts
from codeconvoy.workers.coding.programs.agent_settings import (
    AgentSettings,
    dotted_keys,
    merge_settings,
    read_settings,
)
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.personal.lost_guards import require_rules_on_paths
from codeconvoy.workers.coding.programs.restrictions import for_claude, for_codex
from codeconvoy.workers.coding.programs.restrictions.moved_paths import MovedPaths
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.presets.presets import Preset, Start
from codeconvoy.workers.sandbox.sandbox import Sandbox


def read_restrictions(
    preset: Preset,
    copies: PersonalCopies | None,
    project: ProjectFiles,
    sandbox: Sandbox,
    directory: str,
    *,
    skips_guards: bool,
) -> dict[str, Any]:
    """Return the restrictions for an agent that starts in a folder of the project. Raises `BadInput`."""
    if not (preset.managed and preset.personal):
        return {}
    start = PurePosixPath(directory)
    names = [
        str(folder / preset.personal.project_settings[0]) for folder in (*reversed(start.parents), start)
    ]
    committed = [_read_committed(project, name) for name in names]
    users, *in_clone = copies.read_settings_for(directory) if copies else [AgentSettings("", {})]
    files = [users, *committed, *in_clone]
    checkout = sandbox.checkout_inside
    move = copies.move_to(checkout) if copies else MovedPaths("/nonexistent", "", checkout)
    if not skips_guards:  # a shared fleet has read no clone, and a clone may be at another commit
        require_rules_on_paths(preset, files, move)
    if preset.managed == "claude-code":
        merged = for_claude.merge_restrictions(files, move, str(checkout / start))
        hooks = {} if skips_guards else for_claude.blocking_hooks(committed[-1])
        return for_claude.for_unattended(merged, sandbox.home_inside) | hooks
    system, enforced = (
        AgentSettings(name, read_settings(codex_accounts.SYSTEM / name, dict[str, Any]))
        for name in ("config.toml", "managed_config.toml")
    )
    servers = for_codex.server_names(committed)
    merged = for_codex.merge_restrictions([system, *files, *_read_options(preset), enforced], move, servers)
    # The preset sets that variable for Codex alone. It would change what a Rust project's programs log.
    return for_codex.hide_variable(merged, "RUST_LOG")


def _read_committed(project: ProjectFiles, name: str) -> AgentSettings:
    try:
        return AgentSettings(name, project.table(name))
    except BadInput:  # the program itself applies nothing of such a file
        return AgentSettings(name, {})


def _read_options(preset: Preset) -> Iterator[AgentSettings]:
    """Yield the settings in the `argv` of a role for Codex. Ours come later, and would replace them."""
    for flag, setting in pairwise(preset.argv[: preset.argv.index("exec")]):
        if flag in ("-c", "--config"):
            with suppress(tomllib.TOMLDecodeError):
                yield AgentSettings("argv", tomllib.loads(setting))


def arrives_as_restriction(preset: Preset, settings: Mapping[str, Any], key: str) -> bool:
    """Return whether all of the setting `key` is passed on to the agent as a restriction.

    If `key` names a table, that must hold for each of its entries.
    """
    program = for_codex if preset.managed == "codex" else for_claude
    arriving = dict(dotted_keys(program.restrictions_in(AgentSettings(preset.title, settings))))
    others = (name for name, value in dotted_keys(settings) if name not in arriving and value != [])
    return not any(f"{name}.".startswith(f"{key}.") for name in others)


def restrict(preset: Preset, start: Start, restrictions: Mapping[str, Any], sandbox: Sandbox) -> Start:
    """Return an agent's command line with `restrictions` added: by `-c` for Codex, else in `--settings`.

    The reasoning effort is repeated in these settings, so that a project's own settings can't replace it.
    """
    argv = start.argv
    if effort := start.environment.get(preset.effort_variable):
        restrictions = {**restrictions, "env": {preset.effort_variable: effort}}
    if not restrictions:
        return start
    if preset.managed == "codex":
        at = argv.index("--json")  # the preset's own settings follow, and take precedence
        return replace(start, argv=(*argv[:at], *for_codex.as_arguments(restrictions), *argv[at:]))
    at = argv.index("--settings") + 1
    settings = merge_settings(restrictions, json.loads(argv[at]), joins_lists=True)
    # Not as an argument: the agent's `pkill -f npm` would match a rule that names npm.
    path = sandbox.add_to_library("settings.json", json.dumps(settings).encode())
    return replace(start, argv=(*argv[:at], path, *argv[at + 1 :]))
