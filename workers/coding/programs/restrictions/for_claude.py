"""Chooses the settings that restrict Claude Code, for its option --settings.

One value of the wrong type makes Claude Code ignore that whole option silently. So these structs check each.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Literal

import msgspec

from codeconvoy.workers.coding.programs.agent_settings import AgentSettings, convert_settings, merge_settings
from codeconvoy.workers.coding.programs.guards import guarding_hooks
from codeconvoy.workers.coding.programs.restrictions.moved_paths import MovedPaths

_APPROVALS = ("allow", "additionalDirectories", "defaultMode", "denyInsteadOfPrompting", "disableAutoMode")
"""The keys of `permissions` that grant something, or choose who answers a question."""


class _Permissions(msgspec.Struct, rename="camel", omit_defaults=True):
    deny: list[str] = []
    ask: list[str] = []
    block_reads_outside_working_directories: bool = False
    block_writes_outside_working_directories: bool = False
    disable_bypass_permissions_mode: Literal["disable"] | None = None


class _Restrictions(msgspec.Struct, rename="camel", omit_defaults=True):
    permissions: _Permissions | None = None
    agent: str = ""
    allowed_mcp_servers: list[dict[str, Any]] | None = None
    denied_mcp_servers: list[dict[str, Any]] = []
    disabled_mcpjson_servers: list[str] = []
    disable_claude_ai_connectors: bool = False
    disable_skill_shell_execution: bool = False
    disable_workflows: bool = False


class _Hook(msgspec.Struct, rename="camel", omit_defaults=True):
    type: Literal["command"]
    command: str
    args: list[str] | None = None
    shell: Literal["bash", "powershell"] | None = None
    condition: str = msgspec.field(name="if", default="")
    timeout: Annotated[float, msgspec.Meta(gt=0)] | None = None


def restrictions_in(file: AgentSettings) -> dict[str, Any]:
    """Return the restrictions of one file, or raise `BadInput` if one is malformed."""
    chosen: dict[str, Any] = msgspec.to_builtins(convert_settings(file.content, _Restrictions, file.name))
    return chosen


def unknown_permissions(settings: Mapping[str, Any]) -> set[str]:
    """Return the keys under `permissions` in Claude Code's settings that are set, but unknown to codeconvoy.

    A newer Claude Code may have added them as restrictions.
    """
    table = settings.get("permissions")
    names = {name for name, value in table.items() if value} if isinstance(table, dict) else set()
    return names - {*_Permissions.__struct_encode_fields__, *_APPROVALS}


def merge_restrictions(files: Sequence[AgentSettings], move: MovedPaths, directory: str) -> dict[str, Any]:
    """Merge the restrictions of Claude Code's settings `files` into one table, for its option --settings.

    The files are given in rising precedence. `move` rewrites the paths in their rules for a program that
    starts in `directory` of another copy of the project.
    """
    merged: dict[str, Any] = {}
    for file in files:
        chosen = restrictions_in(file)
        anchor = "~/.claude" if file.is_users else f"/{directory}"
        permissions = chosen.get("permissions", {})
        for kind in permissions.keys() & {"deny", "ask"}:
            permissions[kind] = [moved for rule in permissions[kind] for moved in move.rules(rule, anchor)]
        # A rule like `Read(!.env)` lifts those before it. So the user's rules come last, and stay in force.
        merged = merge_settings(chosen, merged, joins_lists=True)
        if "agent" in chosen:
            merged["agent"] = chosen["agent"]
    return merged


def for_unattended(restrictions: Mapping[str, Any], home: str) -> dict[str, Any]:
    """Adapt Claude Code's restrictions to a sandbox, in which nobody can answer a permission prompt.

    `ask` rules become `deny` rules. If access outside the working directories is blocked, `home` is added to
    them, since the files of the agent's task are there.
    """
    permissions = dict(restrictions.get("permissions", {}))
    if asked := permissions.pop("ask", None):
        permissions["deny"] = [*asked, *permissions.get("deny", ())]
    if any(name.startswith("block") for name in permissions):
        permissions["additionalDirectories"] = [home]
    return {**restrictions, "permissions": permissions} if permissions else dict(restrictions)


def blocking_hooks(file: AgentSettings) -> dict[str, Any]:
    """Return settings that repeat a file's guarding command hooks, with `onFailure: block` added.

    A hook that crashes then blocks the tool call, instead of allowing it. Each hook still runs only once.
    """
    events: dict[str, list[object]] = {}
    for event, matcher, hook in guarding_hooks(file.content):
        if hook.get("type") == "command" and "onFailure" not in hook:
            checked = msgspec.to_builtins(convert_settings(hook, _Hook, file.name))
            entry = {"matcher": matcher, "hooks": [checked | {"onFailure": "block"}]}
            events.setdefault(event, []).append(entry)
    return {"hooks": events} if events else {}
