"""The settings of Claude Code that choose its server: the user's, an administrator's, and a project's."""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs.agent_settings import (
    convert_settings,
    is_on,
    merge_settings,
    read_settings,
)
from codeconvoy.workers.coding.programs.policy_helper import Policy, PolicyHelper, policy_of
from codeconvoy.workers.credentials.token_command import CACHE_SECONDS
from codeconvoy.workers.llm.clouds.cloud import Platform
from codeconvoy.workers.llm.clouds.credentials import TokenSource

MANAGED = Path("/etc/claude-code")
"""Holds the settings that an administrator enforces. They override the user's."""
PLATFORMS = {f"CLAUDE_CODE_USE_{platform.upper()}": platform for platform in Platform}
SWITCHES = (
    *PLATFORMS,
    "CLAUDE_CODE_USE_ANTHROPIC_AWS",
    "CLAUDE_CODE_USE_ANTHROPIC_GOOGLE_CLOUD",
    "CLAUDE_CODE_USE_GATEWAY",
)
"""All variables that turn Claude Code away from Anthropic's API."""


class ClaudeSettings(msgspec.Struct, rename="camel", omit_defaults=True):
    """The fields of a settings file that concern the model's server."""

    env: dict[str, object] = {}
    api_key_helper: str = ""
    aws_auth_refresh: str = ""
    aws_credential_export: str = ""
    gcp_auth_refresh: str = ""
    model_overrides: dict[str, str] = {}

    @property
    def variables(self) -> Mapping[str, str]:
        return {name: str(value) for name, value in self.env.items()}

    def key_helper(self, variables: Mapping[str, str]) -> TokenSource | None:
        """Return `apiKeyHelper` as a source of tokens; None if it is not set."""
        if not self.api_key_helper:
            return None
        ms = variables.get("CLAUDE_CODE_API_KEY_HELPER_TTL_MS", "")
        seconds = int(ms) / 1000 if ms.isdecimal() else CACHE_SECONDS
        return TokenSource(
            setting="apiKeyHelper",
            command=self.api_key_helper,
            seconds=seconds,
            environment=self.variables,
        )


def managed_settings_files() -> list[Path]:
    """Return the files with an administrator's settings. Later ones override earlier ones."""
    return [*MANAGED.glob("managed-settings.json"), *sorted(MANAGED.glob("managed-settings.d/[!.]*.json"))]


def read_managed() -> tuple[dict[str, Any], Policy | None]:
    """Return the administrator's settings from /etc/claude-code, and the output of their `policyHelper`.

    The output is None if no such program is set. If it prints settings, they replace those of the files.

    Raises:
        BadInput: a file can't be read, or the helper fails.
    """
    merged: dict[str, Any] = {}
    for path in managed_settings_files():
        merged = merge_settings(merged, read_settings(path, dict[str, Any]), joins_lists=True)
    if not merged.get("policyHelper"):
        return merged, None
    policy = policy_of(convert_settings(merged["policyHelper"], PolicyHelper, MANAGED))
    return merged if policy.managed_settings is None else policy.managed_settings, policy


def read_claude_settings(directory: Path) -> ClaudeSettings:
    """Return the user's settings with the managed ones on top.

    Raises:
        BadInput: a file can't be read.
    """
    own = msgspec.to_builtins(read_settings(directory / "settings.json", ClaudeSettings))
    return convert_settings(merge_settings(own, read_managed()[0]), ClaudeSettings, MANAGED)


def project_variables(start: Path) -> dict[str, tuple[Path, str]]:
    """Return the `env` variables that a project's .claude/settings*.json set, each with its file and value.

    The files are searched from `start` up to the top of the repository, and the nearest one wins.
    """
    settings: dict[str, tuple[Path, str]] = {}
    for folder in (start, *start.parents):
        for path in (folder / ".claude/settings.local.json", folder / ".claude/settings.json"):
            with suppress(BadInput):  # a file that can't be read names no server
                variables = read_settings(path, ClaudeSettings).variables
                settings = {name: (path, value) for name, value in variables.items()} | settings
        if os.path.exists(folder / ".git"):
            break
    return {
        name: setting
        for name, setting in settings.items()
        if (is_on(setting[1]) if name in SWITCHES else setting[1])
    }
