"""Gives Claude Code and Codex in a sandbox the rules and instructions of the machine's administrator.

The agent gets a read-only copy of its folder in /etc, so that neither it nor a repository can override them.
Credentials and the choice of a server stay with the worker, which makes the agent's calls.
"""

import json
import os
import re
import shlex
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec
import tomli_w

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs import claude_settings, codex_accounts
from codeconvoy.workers.coding.programs.agent_settings import convert_settings, read_settings
from codeconvoy.workers.coding.programs.guards import denied_reads, enables_sandbox, guarding_hooks
from codeconvoy.workers.coding.programs.personal.filters import shareable_files
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.sandbox.sandbox import Sandbox

_USED_BY_WORKER = re.compile(
    r"apiKeyHelper|awsAuthRefresh|awsCredentialExport|gcpAuthRefresh|policyHelper|allowedProviders"
    r"|(ANTHROPIC|AWS|AZURE|CLOUD_ML|GOOGLE|VERTEX|CLAUDE_CODE_(USE|SKIP|OAUTH|CLIENT|API_KEY))_\w+"
    r"|(allowed_)?model_providers?|(openai|chatgpt)_base_url"
)
"""The settings and variables by which the worker reaches the model."""
_CLAUDE_CANNOT_APPLY = ("sandbox", "otelHeadersHelper", "proxyAuthHelper")
"""Omitted settings: Claude Code's sandbox can't start inside ours, and helpers print credentials."""
_CODEX_CANNOT_APPLY = (
    *("allowed_sandbox_modes", "remote_sandbox_config", "experimental_network"),
    *("permissions", "default_permissions", "allowed_permission_profiles"),
    *("log_dir", "sqlite_home", "model_catalog_json", "cli_auth_credentials_store", "config_server", "otel"),
)
"""Settings that need Codex's own sandbox, or files and servers that the worker's sandbox can't reach."""
_MAY_HOLD_CREDENTIALS = ("env", "headers", "http_headers", "headersHelper", "oauth")
"""The keys in the settings of hooks and MCP servers whose values may hold credentials."""
_SWITCH = re.compile(r"(CLAUDE_CODE_)?DISABLE_\w+")
_POLICY_SCRIPT = "managed-policy.sh"


class _Permissions(msgspec.Struct, rename="camel"):
    allow: list[str] = []
    default_mode: str = ""
    disable_bypass_permissions_mode: object = None


@dataclass(slots=True)
class ManagedCopy:
    """The files of an administrator's folder, such as /etc/claude-code, that are copied into a sandbox."""

    files: dict[str, tuple[bytes, int]] = field(default_factory=dict)
    """Content and mode, by the path in the folder."""
    left_out: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    has_hooks: bool = False

    def add_files(self, root: Path, entries: Iterable[Path]) -> None:
        for path in (path for entry in entries for path in shareable_files(entry)):
            mode = 0o755 if os.access(path, os.X_OK) else 0o644
            self.files[str(path.relative_to(root))] = (path.read_bytes(), mode)

    def keep(
        self, settings: Mapping[str, Any], cannot_apply: Collection[str], variables: Collection[str] = ()
    ) -> dict[str, Any]:
        """Return those of an administrator's settings that may be copied into a sandbox.

        The keys in `cannot_apply` are dropped. Any entry of `env` may hold a secret, so only `variables` and
        those that turn a feature off are kept. Dropped keys are added to `left_out`, unless the worker
        applies them itself.
        """
        kept: dict[str, Any] = {}
        for name, value in settings.items():
            if name == "env" and isinstance(value, dict):
                kept[name] = {key: value[key] for key in value if key in variables or _SWITCH.fullmatch(key)}
                others = (key for key in value if key not in kept[name])
                self.left_out += (f"env.{key}" for key in others if not _USED_BY_WORKER.fullmatch(key))
            elif name in cannot_apply:
                self.left_out.append(name)
            elif not _USED_BY_WORKER.fullmatch(name):
                kept[name] = _without_nested_credentials(value, name, self.left_out)
        for _, _, hook in guarding_hooks(kept):  # else one that lacks a file here would let everything pass
            hook["onFailure"] = "block"
        self.has_hooks = self.has_hooks or bool(kept.get("hooks") or kept.get("policyHelpers"))
        return kept


def install_managed_settings(program: AgentProgram, sandbox: Sandbox) -> list[str]:
    """Copy the managed settings into a sandbox, and return their warnings. Raises as `copy_managed`."""
    if not sandbox.is_isolated:
        return []
    copy = copy_managed(program)
    for name, (content, mode) in copy.files.items():
        sandbox.add_to_etc(f"{program.preset.managed}/{name}", content, mode)
    return copy.warnings


def copy_managed(program: AgentProgram) -> ManagedCopy:
    """Return a program's managed settings for a sandbox, with warnings about those that may not apply there.

    Raises:
        BadInput: a file of settings can't be read, or forbids reading files that an agent could see.
    """
    preset = program.preset
    if not preset.managed:
        return ManagedCopy()
    copy = _copy_for_codex() if preset.managed == "codex" else _copy_for_claude(program)
    if names := ", ".join(dict.fromkeys(copy.left_out)):
        copy.warnings.append(f"these managed settings of {preset.title} don't apply in the sandbox: {names}")
    if copy.has_hooks:
        copy.warnings.append(
            f"{preset.title}'s managed hooks run in the sandbox, where they may fail to start. "
            f"Name their files outside /etc/{preset.managed} in CONVOY_SANDBOX_PATHS"
        )
    return copy


def _copy_for_claude(program: AgentProgram) -> ManagedCopy:
    root = claude_settings.MANAGED
    copy = ManagedCopy()
    in_force, policy = claude_settings.read_managed()
    _refuse_denied_reads(in_force, root)
    variables = program.preset.personal.variables if program.preset.personal else ()
    for path in sorted({*claude_settings.managed_settings_files(), *root.glob("managed-mcp.json")}):
        settings = read_settings(path, dict[str, Any])
        kept = copy.keep(settings, _CLAUDE_CANNOT_APPLY, variables)
        if policy and "policyHelper" in settings:
            kept["policyHelper"] = {"path": f"/etc/claude-code/{_POLICY_SCRIPT}"}
        copy.files[str(path.relative_to(root))] = (json.dumps(kept).encode(), 0o644)
    if policy:
        managed = policy.managed_settings and copy.keep(in_force, _CLAUDE_CANNOT_APPLY, variables)
        shown = msgspec.structs.replace(policy, managed_settings=managed)
        script = f"#!/bin/sh\nprintf %s {shlex.quote(msgspec.json.encode(shown).decode())}\n"
        copy.files[_POLICY_SCRIPT] = (script.encode(), 0o755)
    # Backups of the settings hold their credentials, too.
    entries = (*root.glob("*"), *root.glob(".claude/*"))
    copy.add_files(root, (entry for entry in entries if not entry.name.startswith("managed-")))
    permissions = convert_settings(in_force.get("permissions") or {}, _Permissions, root)
    if in_force.get("allowManagedPermissionRulesOnly") and permissions.disable_bypass_permissions_mode:
        copy.warnings.append(_permissions_warning(permissions))
    return copy


def _permissions_warning(permissions: _Permissions) -> str:
    has_rule = any(rule.startswith(("Edit", "Write")) for rule in permissions.allow)
    may_edit = has_rule or permissions.default_mode in ("acceptEdits", "auto")
    effect = "run only what the managed rules allow" if may_edit else "probably not edit any file"
    return (
        "because of the managed settings disableBypassPermissionsMode and allowManagedPermissionRulesOnly, "
        f"Claude Code can {effect}. Your administrator can add tools to permissions.allow"
    )


def _copy_for_codex() -> ManagedCopy:
    root = codex_accounts.SYSTEM
    copy = ManagedCopy()
    requirements = codex_accounts.read_requirements()
    _refuse_denied_reads(requirements, root / "requirements.toml")
    if kept := copy.keep(requirements, _CODEX_CANNOT_APPLY):
        if isinstance(policies := kept.get("allowed_approval_policies"), list):
            # Codex falls back to the first one. With `untrusted`, it would refuse nearly all commands.
            policies.sort(key=lambda policy: policy == "untrusted")
        copy.files["requirements.toml"] = (tomli_w.dumps(kept).encode(), 0o644)
    defaults = read_settings(root / "managed_config.toml", dict[str, Any])
    _refuse_denied_reads(defaults, root / "managed_config.toml")
    others = (name for name in defaults if name != "hooks" and not _USED_BY_WORKER.fullmatch(name))
    copy.left_out += (f"{name} of managed_config.toml" for name in others)
    for name in ("config.toml", "managed_config.toml", "hooks.json"):
        if hooks := read_settings(root / name, dict[str, Any]).get("hooks"):
            kept = copy.keep({"hooks": hooks}, ())
            text = json.dumps(kept) if name.endswith(".json") else tomli_w.dumps(kept)
            copy.files[name] = (text.encode(), 0o644)
    copy.add_files(root, (root / name for name in ("rules", "skills", "hooks")))
    return copy


def _refuse_denied_reads(settings: Mapping[str, Any], source: Path) -> None:
    if paths := denied_reads(settings, in_own_sandbox=enables_sandbox(settings)):
        reason = f"it forbids reading {paths[0]!r}, which the program can't enforce in the worker's sandbox"
        raise BadInput(str(source), reason, "Use another coding agent, or ask your administrator")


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
