"""Finds the server and the credentials that Codex's settings choose, Azure OpenAI among them."""

import shlex
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec

from codeconvoy.workers.coding.programs.agent_settings import (
    UnsupportedSetting,
    convert_settings,
    merge_settings,
    read_settings,
)
from codeconvoy.workers.llm.clouds.credentials import TokenSource
from codeconvoy.workers.llm.providers.servers import SUBSCRIPTIONS, Account, is_same_server

SYSTEM = Path("/etc/codex")
"""Holds an administrator's defaults, and the managed settings that override the user's."""
_CONFIG = "~/.codex/config.toml"
_REQUIRED = ("model_provider", "model_providers", "chatgpt_base_url")
"""The settings of the server that requirements.toml overrides."""
_CHATGPT = "https://chatgpt.com"
_UNTIL_REFUSED = 1e9


class _Auth(msgspec.Struct):
    command: str
    args: list[str] = []
    cwd: str = ""
    refresh_interval_ms: int = 300_000


class _Provider(msgspec.Struct):
    name: str = ""
    base_url: str = ""
    env_key: str = ""
    experimental_bearer_token: str = ""
    requires_openai_auth: bool = False
    http_headers: dict[str, str] = {}
    env_http_headers: dict[str, str] = {}
    query_params: dict[str, str] = {}
    auth: _Auth | None = None
    aws: object = None


class _Login(msgspec.Struct):
    key: str | None = msgspec.field(default=None, name="OPENAI_API_KEY")


class _Settings(msgspec.Struct):
    openai_base_url: str = ""
    chatgpt_base_url: str = _CHATGPT
    model: str = ""
    model_provider: str = "openai"
    model_providers: dict[str, _Provider] = {}


def codex_account(directory: Path, default: Account, environment: Mapping[str, str]) -> Account:
    """Return the account that Codex uses.

    Raises:
        BadInput: a file can't be read, or names a provider that is not supported.
    """
    settings = _read(directory)
    if settings.model_provider == "openai":
        account = _login(directory, settings.openai_base_url, default, environment)
        if account.name in SUBSCRIPTIONS and not is_same_server(settings.chatgpt_base_url, _CHATGPT):
            raise UnsupportedSetting("chatgpt_base_url")
        return account
    provider = settings.model_providers.get(settings.model_provider)
    named = settings.model_provider
    if provider is None or not provider.base_url or provider.aws is not None or named == "amazon-bedrock":
        raise UnsupportedSetting(f"model_provider {named!r}")
    key = environment.get(provider.env_key, provider.experimental_bearer_token)
    if not key and provider.requires_openai_auth:
        key = _login(directory, provider.base_url, default, environment).key
    from_variables = {
        name: environment.get(variable, "") for name, variable in provider.env_http_headers.items()
    }
    headers = {**provider.http_headers, **from_variables}
    is_azure = "azure" in f"{named} {provider.name} {provider.base_url}".lower()
    if is_azure and provider.env_key and not key:
        raise UnsupportedSetting(f"model_provider {named!r} without its key", f"Set {provider.env_key}")
    token_source = _token_source(provider.auth, named, directory) if provider.auth else None
    model = settings.model if is_azure else ""
    return Account(
        _CONFIG,
        url=provider.base_url,
        key=key,
        headers="\n".join(f"{name}: {value}" for name, value in headers.items() if value),
        query=provider.query_params,
        source=token_source,
        tls=default.tls,
        model=model,
    )


def read_requirements() -> dict[str, Any]:
    """Return Codex's requirements.toml: the administrator's rules, which no user may override."""
    return read_settings(SYSTEM / "requirements.toml", dict[str, Any])


def provider_urls(directory: Path) -> dict[str, str]:
    """Return the address of each provider that Codex's settings define."""
    return {name: provider.base_url for name, provider in _read(directory).model_providers.items()}


def _read(directory: Path) -> _Settings:
    paths = (SYSTEM / "config.toml", directory / "config.toml", SYSTEM / "managed_config.toml")
    system, own, managed = (read_settings(path, dict[str, Any]) for path in paths)
    merged = merge_settings(merge_settings(system, own), managed)
    try:
        if profile := merged.get("profile"):
            merged = merge_settings(merge_settings(merged, merged["profiles"][profile]), managed)
    except LookupError, TypeError, AttributeError:
        raise UnsupportedSetting(
            f"profile {merged['profile']!r}, which is not a table in {_CONFIG}"
        ) from None
    required = {name: value for name, value in read_requirements().items() if name in _REQUIRED}
    return convert_settings(merge_settings(merged, required), _Settings, _CONFIG)


def _token_source(auth: _Auth, provider: str, directory: Path) -> TokenSource:
    command = shlex.join([auth.command, *auth.args])
    if auth.cwd or auth.command.startswith("."):
        command = f"cd {shlex.quote(str(directory / Path(auth.cwd).expanduser()))} && {command}"
    seconds = auth.refresh_interval_ms / 1000 or _UNTIL_REFUSED
    return TokenSource(setting=f"model_providers.{provider}.auth", command=command, seconds=seconds)


def _login(directory: Path, url: str, default: Account, environment: Mapping[str, str]) -> Account:
    """Return the account for the server that Codex's settings name; `url` is empty if they name none.

    Codex itself ignores OPENAI_BASE_URL and OPENAI_API_KEY, so they may belong to another server than its
    files do.
    """
    if url and default.url and not is_same_server(url, default.url):
        default = Account(_CONFIG, tls=default.tls)
    account = replace(default, url=url or default.url)
    if key := environment.get("CODEX_API_KEY"):
        return replace(account, name="$CODEX_API_KEY", key=key)
    uses_files = url or not (default.url or default.key)
    if uses_files and (key := read_settings(directory / "auth.json", _Login).key):
        return Account("~/.codex/auth.json", url, key, tls=default.tls)
    if not (account.url or account.key) and (token := environment.get("CODEX_ACCESS_TOKEN")):
        return Account("$CODEX_ACCESS_TOKEN", token=token)
    return account
