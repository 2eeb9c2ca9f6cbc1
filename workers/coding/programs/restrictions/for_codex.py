"""Chooses the settings that restrict Codex, for its option -c."""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from codeconvoy.workers.coding.programs.agent_settings import (
    AgentSettings,
    convert_settings,
    dotted_keys,
    merge_settings,
)
from codeconvoy.workers.coding.programs.restrictions.moved_paths import MovedPaths

_POLICY = "shell_environment_policy"
_LISTS = ("exclude", "include_only")
"""The older form of the policy's `filters`. Either form in a file replaces the other in the files below."""


def restrictions_in(file: AgentSettings) -> dict[str, Any]:
    """Return the restrictions of one file, by their dotted keys."""
    return {key: value for key, value in dotted_keys(file.content) if _restricts(key.split("."), value)}


def _restricts(key: Sequence[str], value: object) -> bool:
    match key:
        case ["features", "hooks" | "codex_hooks"]:  # that would switch guards off
            return False
        case ["features" | "tools" | "apps" | "allow_login_shell", *_] | ["agents" | "skills", *_, "enabled"]:
            return value is False
        case ["mcp_servers", _, "enabled"]:
            return value is False
        case ["mcp_servers", _, "enabled_tools" | "disabled_tools"] | ["skills", "config"]:
            return True
        case ["agents", "max_depth" | "max_threads" | "max_concurrent_threads_per_session"]:
            return True
        case ["web_search"]:
            return value != "live"
        case ["shell_environment_policy", name, *_]:  # `set` may hold secrets
            return name in (*_LISTS, "filters", "inherit", "ignore_default_excludes")
    return False


def server_names(files: Sequence[AgentSettings]) -> list[str]:
    tables = (
        convert_settings(file.content.get("mcp_servers", {}), dict[str, Any], file.name) for file in files
    )
    return [name for table in tables for name in table]


def merge_restrictions(
    files: Sequence[AgentSettings], move: MovedPaths, servers: Collection[str]
) -> dict[str, Any]:
    """Merge Codex's settings `files`, given in rising precedence, and return the restrictions by dotted key.

    Of the MCP servers, only those in `servers` are kept: Codex would fail on a key of any other.
    """
    merged: dict[str, Any] = {}
    for file in files:
        if isinstance(policy := file.content.get(_POLICY), dict) and policy.keys() & {*_LISTS, "filters"}:
            replaced = _LISTS if "filters" in policy else ("filters",)
            merged[_POLICY] = {
                key: old for key, old in merged.get(_POLICY, {}).items() if key not in replaced
            }
        merged = merge_settings(merged, file.content)
    defined = merged.get("mcp_servers", {})
    merged["mcp_servers"] = {name: defined[name] for name in servers if name in defined}
    chosen = restrictions_in(AgentSettings("", merged))
    if skills := chosen.get("skills.config"):
        moved = move.text(json.dumps(skills, ensure_ascii=False)).replace(f'"{move.home}/', '"~/')
        chosen["skills.config"] = json.loads(moved)
    return chosen


def hide_variable(restrictions: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Return Codex's restrictions with the environment variable `name` hidden from the agent's commands.

    It is added to `shell_environment_policy.filters` if the user has that table, and otherwise to `exclude`.
    """
    if any(key.startswith(f"{_POLICY}.filters.") for key in restrictions):
        return {**restrictions, f"{_POLICY}.filters.{name}": "exclude"}
    key = f"{_POLICY}.exclude"
    return {**restrictions, key: [*convert_settings(restrictions.get(key, []), list[str], key), name]}


def as_arguments(restrictions: Mapping[str, Any]) -> Iterator[str]:
    for key, value in restrictions.items():
        yield from ("-c", f"{key}={_inline_toml(value)}")


def _inline_toml(value: object) -> str:
    if isinstance(value, dict):
        return f"{{{', '.join(f'{json.dumps(key)}={_inline_toml(item)}' for key, item in value.items())}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(_inline_toml, value))}]"
    return json.dumps(value, ensure_ascii=False)
