"""Refuses to start an agent that would be less restricted in its sandbox than in its user's terminal.

A guard is a hook or a rule that stops the agent from doing something, such as a PreToolUse hook. It is lost
if it can't be applied in the sandbox. With CONVOY_SKIP_GUARDS=true, agents work without the lost guards.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.coding.programs import claude_settings
from codeconvoy.workers.coding.programs.agent_settings import AgentSettings, is_on, read_settings
from codeconvoy.workers.coding.programs.guards import (
    denied_reads,
    denied_writes,
    enables_sandbox,
    guarding_hooks,
    hidden_variables,
    limits_hosts,
    needs_home,
)
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.restrictions import for_claude
from codeconvoy.workers.coding.programs.restrictions.moved_paths import MovedPaths
from codeconvoy.workers.presets.presets import Preset

SKIP_GUARDS = "CONVOY_SKIP_GUARDS"
_NAMES_SHOWN = 3
_SCRUB = "CLAUDE_CODE_SUBPROCESS_ENV_SCRUB"
"""With this variable, Claude Code runs commands in its own sandbox, and writes into the repository."""


def require_guards(
    preset: Preset,
    copies: PersonalCopies,
    environment: Mapping[str, str],
    shared_variables: Collection[str],
    *,
    has_internet: bool,
) -> None:
    """Raise `BadInput` if a hook or rule that restricts the user's own agent can't apply in the sandbox.

    With CONVOY_SKIP_GUARDS=true, nothing is refused.
    """
    personal = preset.personal
    if personal is None:
        return
    lost = [f"the rules in {name} that are not written as literals" for name in copies.unread_rules]
    variables = (environment, *(settings.get("env") or {} for settings in copies.settings))
    if preset.managed == "claude-code" and any(is_on(str(table.get(_SCRUB))) for table in variables):
        lost.append(_SCRUB)
    for file, settings in _read_files(copies):
        name = copies.with_tilde(file)
        committed = copies.read_committed(file)
        loaded = list(guarding_hooks(committed)) if personal.runs_committed_hooks else []
        for event, matcher, hook in guarding_hooks(settings):
            if needs_home(hook) or hook.get("type") == "http" or (event, matcher, hook) not in loaded:
                lost.append(f"the {event} hook in {name}")
        if has_internet and limits_hosts(settings):
            lost.append(f"the rules on hosts in {name}")
        if any(variable in shared_variables for variable in hidden_variables(settings)):
            lost.append(f"the rules that hide variables in {name}")
        if preset.managed == "claude-code":
            unknown = for_claude.unknown_permissions(settings) - for_claude.unknown_permissions(committed)
            lost += (f"permissions.{key} in {name}" for key in sorted(unknown))
    refuse_without(lost, preset.title, personal.guards_remedy, environment)
    if not skips_guards(environment):
        files = [AgentSettings(copies.with_tilde(file), settings) for file, settings in _read_files(copies)]
        require_rules_on_paths(preset, files, copies.move_to(""))


def require_rules_on_paths(preset: Preset, files: Sequence[AgentSettings], move: MovedPaths) -> None:
    """Raise `BadInput` if settings protect paths in a way that only the agent's built-in sandbox enforces.

    That sandbox can't start inside the worker's. If any of the `files` enables it, the deny rules of all of
    them count.
    """
    if preset.managed == "claude-code":
        managed = claude_settings.managed_settings_files()
        files = [*files, *(AgentSettings(str(path), read_settings(path, dict[str, Any])) for path in managed)]
    in_own_sandbox = any(enables_sandbox(file.content) for file in files)
    lost = []
    for file in files:
        if denied_reads(file.content, in_own_sandbox=in_own_sandbox):
            lost.append(f"the sandbox that enforces the rules against reading in {file.name}")
        if any(map(move.may_be_in_clone, denied_writes(file.content, in_own_sandbox=in_own_sandbox))):
            lost.append(f"the sandbox that enforces the rules against writing in {file.name}")
    refuse_without(lost, preset.title, "Keep the protected files out of git and remove their rules", {})


def skips_guards(environment: Mapping[str, str]) -> bool:
    return is_on(environment.get(SKIP_GUARDS, ""))


def refuse_without(lost: Sequence[str], subject: str, remedy: str, environment: Mapping[str, str]) -> None:
    """Raise `BadInput` that names the hooks and rules in `lost`, unless it is empty or guards are skipped.

    Agents would have to work without these. The user accepts that with CONVOY_SKIP_GUARDS=true.
    """
    if lost and not skips_guards(environment):
        names = first_names(list(dict.fromkeys(lost)), _NAMES_SHOWN)
        remedy += f", or work without: `export {SKIP_GUARDS}=true`, before any `convoy up`"
        raise BadInput(subject, f"agents would work without {names}", remedy)


def _read_files(copies: PersonalCopies) -> Iterator[tuple[Path, Mapping[str, Any]]]:
    """Yield the settings of the user, of the project, and of the plugins that these enable."""
    plugins: list[str] = []
    for file in copies.settings_files:
        with suppress(BadInput):  # the program itself applies nothing of such a file
            settings = read_settings(file, dict[str, Any])
            plugins += (
                name for name, is_enabled in (settings.get("enabledPlugins") or {}).items() if is_enabled
            )
            yield file, settings
    for plugin in plugins:
        name, _, marketplace = plugin.partition("@")
        for pattern in ("hooks/hooks.json", ".claude-plugin/plugin.json"):
            for file in sorted(copies.directory.glob(f"plugins/cache/{marketplace}/{name}/*/{pattern}")):
                with suppress(BadInput):
                    yield file, read_settings(file, dict[str, Any])
