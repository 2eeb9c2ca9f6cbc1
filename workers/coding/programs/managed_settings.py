"""Gives Claude Code in a sandbox the rules and instructions of the machine's administrator.

The agent gets a read-only copy of /etc/claude-code, so that neither it nor a repository can override them.
Credentials and the choice of a server stay with the worker, which makes the agent's calls.
"""

import json
import os
import re
from collections.abc import Collection, Mapping
from typing import Any

from codeconvoy.workers.coding.programs import claude_settings
from codeconvoy.workers.coding.programs.agent_settings import read_settings
from codeconvoy.workers.coding.programs.presets import Preset
from codeconvoy.workers.coding.programs.user_setup import shareable_files
from codeconvoy.workers.isolation.sandbox.sandbox import Sandbox

_FOLDER = "claude-code"
_USED_BY_WORKER = re.compile(
    r"apiKeyHelper|awsAuthRefresh|awsCredentialExport|gcpAuthRefresh"
    r"|(ANTHROPIC|AWS|AZURE|CLOUD_ML|GOOGLE|VERTEX|CLAUDE_CODE_(USE|SKIP|OAUTH|CLIENT|API_KEY))_\w+"
)
"""The settings and variables by which the worker reaches the model."""
_CANNOT_APPLY = ("sandbox", "otelHeadersHelper", "proxyAuthHelper")
"""Claude Code's own sandbox can't start inside the worker's, and the helpers print credentials."""
_MAY_HOLD_CREDENTIALS = ("env", "headers", "headersHelper", "oauth")
"""Keys of hooks and MCP servers."""
_SWITCH = re.compile(r"(CLAUDE_CODE_)?DISABLE_\w+")


def install_managed_settings(preset: Preset, sandbox: Sandbox) -> list[str]:
    """Copy the managed settings into a sandbox, and return warnings about those that may not apply there.

    Raises:
        BadInput: a file of settings can't be read.
    """
    if not (preset.has_managed_settings and sandbox.is_isolated):
        return []
    root = claude_settings.MANAGED
    settings_files = {*claude_settings.managed_settings_files(), *root.glob("managed-mcp.json")}
    variables = preset.personal.variables if preset.personal else ()
    left_out: list[str] = []
    has_hooks = False
    for path in sorted(settings_files):
        settings, dropped = without_credentials(read_settings(path, dict[str, Any]), variables)
        sandbox.add_to_etc(f"{_FOLDER}/{path.relative_to(root)}", json.dumps(settings).encode())
        left_out += dropped
        has_hooks = has_hooks or bool(settings.get("hooks"))
    for entry in (*root.glob("*"), *root.glob(".claude/*")):
        # Backups of the settings hold their credentials, too.
        for path in () if entry.name.startswith("managed-") else shareable_files(entry):
            mode = 0o755 if os.access(path, os.X_OK) else 0o644
            sandbox.add_to_etc(f"{_FOLDER}/{path.relative_to(root)}", path.read_bytes(), mode)
    warnings = []
    if left_out:
        names = ", ".join(dict.fromkeys(left_out))
        warnings.append(f"these managed settings of Claude Code don't apply in the sandbox: {names}")
    if has_hooks:
        warnings.append(
            "Claude Code's managed hooks run in the sandbox, and it skips those that fail to start. "
            f"Name their files outside {root} in CONVOY_SANDBOX_PATHS"
        )
    return warnings


def without_credentials(
    settings: Mapping[str, Any], variables: Collection[str]
) -> tuple[dict[str, Any], list[str]]:
    """Return the settings that a sandbox may see, and the names of those that have no effect as a result.

    Any variable may hold a secret, so only `variables` and those that turn a feature off are kept.
    """
    kept: dict[str, Any] = {}
    dropped: list[str] = []
    for name, value in settings.items():
        if name == "env" and isinstance(value, dict):
            kept[name] = {key: value[key] for key in value if key in variables or _SWITCH.fullmatch(key)}
            dropped += (
                f"env.{key}" for key in value if key not in kept[name] and not _USED_BY_WORKER.fullmatch(key)
            )
        elif name in _CANNOT_APPLY:
            dropped.append(name)
        elif not _USED_BY_WORKER.fullmatch(name):
            kept[name] = _without_nested_credentials(value, name, dropped)
    return kept, dropped


def _without_nested_credentials(value: object, path: str, dropped: list[str]) -> object:
    if isinstance(value, list):
        return [_without_nested_credentials(item, path, dropped) for item in value]
    if not isinstance(value, dict):
        return value
    dropped += (f"{path}.{key}" for key in _MAY_HOLD_CREDENTIALS if value.get(key))
    return {
        key: _without_nested_credentials(item, f"{path}.{key}", dropped)
        for key, item in value.items()
        if key not in _MAY_HOLD_CREDENTIALS
    }
