"""Finds the server and the credentials that coding agents use in their user's shell.

Some can be pointed at a gateway by a setting of their own. If that were ignored, the gateway's key from the
environment would go to the vendor. A repository's files never choose the server.
"""

import json
import os
import tomllib
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.agents.coding.presets import presets
from codeconvoy.workers.llm.providers.servers import Account, is_same_server

SUBSCRIPTION = "$CLAUDE_CODE_OAUTH_TOKEN"
"""The name of the account whose token `claude setup-token` prints."""
MANAGED = Path("/etc/claude-code")
"""Holds the settings that an administrator enforces. They override the user's."""
_CLOUDS = ("CLAUDE_CODE_USE_BEDROCK", "CLAUDE_CODE_USE_VERTEX", "CLAUDE_CODE_USE_FOUNDRY")
T = TypeVar("T")


class _ClaudeSettings(msgspec.Struct, rename="camel"):
    env: dict[str, object] = {}
    api_key_helper: str = ""


class _CodexProvider(msgspec.Struct):
    base_url: str = ""
    env_key: str = ""
    experimental_bearer_token: str = ""
    requires_openai_auth: bool = False
    http_headers: dict[str, str] = {}
    env_http_headers: dict[str, str] = {}
    query_params: object = None
    auth: object = None


class _CodexLogin(msgspec.Struct):
    key: str | None = msgspec.field(default=None, name="OPENAI_API_KEY")


class _CodexSettings(msgspec.Struct):
    openai_base_url: str = ""
    model_provider: str = "openai"
    model_providers: dict[str, _CodexProvider] = {}


def configured_account(preset: str, default: Account, environment: Mapping[str, str]) -> Account:
    """Return the account that a preset's program uses; `default` is that of the vendor's variables."""
    if preset == "aider":
        return replace(default, url=default.url or environment.get("OPENAI_API_BASE", ""))
    read, login = _READERS.get(preset), presets()[preset].login
    if read is None or login is None:
        return default
    try:
        return read(login.directory_in(environment), default, environment)
    except BadInput as bad:  # it must stop this agent only, not every command
        return replace(default, unsupported=f"{bad.field}, which {bad.reason}")


def read_settings(path: Path, shape: type[T]) -> T:
    """Read a program's JSON or TOML file. A missing file is an empty one.

    Raises:
        BadInput: the file can't be read.
    """
    try:
        text = path.read_text("utf-8-sig").strip() if path.is_file() else ""
        parsed = tomllib.loads(text) if path.suffix == ".toml" else json.loads(text or "{}")
        return msgspec.convert(parsed, shape)
    except (OSError, ValueError, msgspec.ValidationError) as error:
        raise BadInput(str(path), f"can't be read: {error}", "Correct the file") from error


def _claude_code(directory: Path, default: Account, environment: Mapping[str, str]) -> Account:
    managed = (MANAGED / "managed-settings.json", *sorted(MANAGED.glob("managed-settings.d/*.json")))
    files = [read_settings(path, _ClaudeSettings) for path in (directory / "settings.json", *managed)]
    own = {name: str(value) for settings in files for name, value in settings.env.items()}
    variables = {**environment, **own}
    account = Account(
        default.name,
        url=own.get("ANTHROPIC_BASE_URL", default.url),
        key=own.get("ANTHROPIC_API_KEY", default.key),
        token=own.get("ANTHROPIC_AUTH_TOKEN", default.token),
        headers=own.get("ANTHROPIC_CUSTOM_HEADERS", default.headers),
    )
    if account != default:
        account = replace(account, name="~/.claude/settings.json")
    for cloud in _CLOUDS:
        if variables.get(cloud, "").lower() in ("1", "true", "yes", "on"):
            return replace(account, unsupported=cloud)
    if not account.url and (path := _find_project_gateway(Path.cwd())):
        # The key may be that gateway's, so neither server gets it until the user has chosen.
        return replace(account, unsupported=f"a gateway that only '{path}' names (export ANTHROPIC_BASE_URL)")
    if account.key or account.token:
        return account
    if any(settings.api_key_helper for settings in files):
        return replace(account, unsupported="apiKeyHelper")
    token = variables.get(SUBSCRIPTION.removeprefix("$"))
    return replace(account, name=SUBSCRIPTION, token=token) if token else account


def _find_project_gateway(start: Path) -> Path | None:
    """Return a settings file of the surrounding project that points Claude Code at a server."""
    for folder in (start, *start.parents):
        for path in (folder / ".claude/settings.local.json", folder / ".claude/settings.json"):
            with suppress(BadInput):  # a file that can't be read names no server
                if read_settings(path, _ClaudeSettings).env.get("ANTHROPIC_BASE_URL"):
                    return path
        if os.path.exists(folder / ".git"):
            break
    return None


def _codex(directory: Path, default: Account, environment: Mapping[str, str]) -> Account:
    settings, source = read_settings(directory / "config.toml", _CodexSettings), "~/.codex/config.toml"
    if settings.model_provider == "openai":
        return _codex_login(directory, settings.openai_base_url, default, environment)
    provider = settings.model_providers.get(settings.model_provider)
    if provider is None or not provider.base_url or provider.query_params or provider.auth:
        return replace(default, unsupported=f"model_provider {settings.model_provider!r}")
    key = environment.get(provider.env_key, provider.experimental_bearer_token)
    if not key and provider.requires_openai_auth:
        key = _codex_login(directory, provider.base_url, default, environment).key
    from_variables = {name: environment.get(one, "") for name, one in provider.env_http_headers.items()}
    headers = {**provider.http_headers, **from_variables}
    return Account(
        source,
        url=provider.base_url,
        key=key,
        headers="\n".join(f"{name}: {value}" for name, value in headers.items() if value),
    )


def _codex_login(directory: Path, url: str, default: Account, environment: Mapping[str, str]) -> Account:
    """Return the account for the server that Codex's settings name; `url` is empty if they name none.

    Codex itself ignores OPENAI_BASE_URL and OPENAI_API_KEY, so they may belong to another server than its
    files do.
    """
    if url and default.url and not is_same_server(url, default.url):
        default = Account("~/.codex/config.toml")
    account = replace(default, url=url or default.url)
    if key := environment.get("CODEX_API_KEY"):
        return replace(account, name="$CODEX_API_KEY", key=key)
    uses_files = url or not (default.url or default.key)
    if uses_files and (key := read_settings(directory / "auth.json", _CodexLogin).key):
        return Account("~/.codex/auth.json", url, key)
    return account


_READERS: Mapping[str, Callable[[Path, Account, Mapping[str, str]], Account]] = {
    "claude-code": _claude_code,
    "codex": _codex,
}
