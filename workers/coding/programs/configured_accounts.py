"""Finds the server and the credentials that coding agents use in their user's shell.

Some can be pointed at a gateway by a setting of their own. If that were ignored, the gateway's key from the
environment would go to the vendor. A repository's files never choose the server.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs.agent_settings import UnsupportedSetting, is_on
from codeconvoy.workers.coding.programs.claude_settings import (
    SWITCHES,
    ClaudeSettings,
    project_variables,
    read_claude_settings,
)
from codeconvoy.workers.coding.programs.cloud_accounts import chooses_server, cloud_account
from codeconvoy.workers.coding.programs.codex_accounts import codex_account
from codeconvoy.workers.llm.clouds.cloud import Cloud
from codeconvoy.workers.llm.providers.servers import SUBSCRIPTIONS, Account
from codeconvoy.workers.llm.providers.tls import tls_of
from codeconvoy.workers.presets.presets import presets

OAUTH_TOKEN = "CLAUDE_CODE_OAUTH_TOKEN"
OWN_OAUTH_TOKEN = f"CONVOY_{OAUTH_TOKEN}"
"""The same token under a name that Claude Code does not hide from its MCP servers."""
_OTHER_LOGINS = ("ANTHROPIC_PROFILE", "ANTHROPIC_FEDERATION_RULE_ID")


def configured_account(preset: str, default: Account, environment: Mapping[str, str]) -> Account:
    """Return the server and credentials that a coding agent, such as Codex, would use in the user's shell.

    `default` is the account from the vendor's usual environment variables. The program's own settings files
    may override it.
    """
    if preset == "aider":
        return replace(default, url=default.url or environment.get("OPENAI_API_BASE", ""))
    if preset == "gemini" and is_on(environment.get("GOOGLE_GENAI_USE_VERTEXAI", "")):
        return _refused(default, UnsupportedSetting("GOOGLE_GENAI_USE_VERTEXAI"))
    read = _READERS.get(preset)
    login = presets()[preset].login
    if read is None or login is None:
        return default
    try:
        return read(login.directory_in(environment), default, environment)
    except BadInput as error:  # it must stop this agent only, not every command
        return _refused(default, error)


def claude_account(default: Account, environment: Mapping[str, str]) -> Account:
    """Return the server and credentials for a role that calls Anthropic's API without a coding agent.

    If environment variables name a key or a server, that is `default`. If they don't, or if a variable such
    as CLAUDE_CODE_USE_BEDROCK selects a cloud, it is Claude Code's account, unless that is a subscription.
    """
    has_own = default.key or default.token or default.url or default.headers
    if has_own and not any(is_on(environment.get(name, "")) for name in SWITCHES):
        return default
    account = configured_account("claude-code", default, environment)
    if account.name in SUBSCRIPTIONS:
        return default
    return account


def _refused(default: Account, bad: BadInput) -> Account:
    setting = bad.field if isinstance(bad, UnsupportedSetting) else f"{bad.field}, which {bad.reason}"
    return replace(default, unsupported=setting, remedy=bad.remedy)


def _claude_code(directory: Path, default: Account, environment: Mapping[str, str]) -> Account:
    settings = read_claude_settings(directory)
    own = settings.variables
    variables = {**environment, **settings.variables}
    if variables.get("ANTHROPIC_UNIX_SOCKET"):
        raise UnsupportedSetting("ANTHROPIC_UNIX_SOCKET")
    if (account := cloud_account(settings, environment)) is not None:
        _check_project(account.cloud, settings, environment)
        return account
    account = Account(
        default.name,
        url=own.get("ANTHROPIC_BASE_URL", default.url),
        key=own.get("ANTHROPIC_API_KEY", default.key),
        token=own.get("ANTHROPIC_AUTH_TOKEN", default.token),
        headers=own.get("ANTHROPIC_CUSTOM_HEADERS", default.headers),
        tls=tls_of(variables, is_anthropic=True),
    )
    if not (account.key or account.token):
        account = replace(account, source=settings.key_helper(variables))
    if account != default:
        account = replace(account, name="~/.claude/settings.json")
    if not account.url:
        _check_project(None, settings, environment)
    if account.key or account.token or account.source:
        return account
    if token := variables.get(OWN_OAUTH_TOKEN) or variables.get(OAUTH_TOKEN):
        return replace(account, name=f"${OAUTH_TOKEN}", token=token)
    if not account.url and (others := [name for name in _OTHER_LOGINS if variables.get(name)]):
        raise UnsupportedSetting(others[0], "Set ANTHROPIC_API_KEY, or Claude Code's apiKeyHelper")
    return account


def _check_project(cloud: Cloud | None, settings: ClaudeSettings, environment: Mapping[str, str]) -> None:
    """Refuse to call another server than Claude Code does in this project, until the user has chosen."""
    for name, (path, value) in project_variables(Path.cwd()).items():
        if name in SWITCHES:
            is_open = not environment.get(name)
        elif cloud is None:
            is_open = name == "ANTHROPIC_BASE_URL"  # the key may be that gateway's
        else:  # a shell often has a region and a profile for other work
            is_open = chooses_server(cloud.platform, name) and environment.get(name) != value
        if is_open and not settings.variables.get(name):
            remedy = f"To confirm it, export {name} with that value"
            raise UnsupportedSetting(f"a server that only '{path}' names", remedy)


_READERS: Mapping[str, Callable[[Path, Account, Mapping[str, str]], Account]] = {
    "claude-code": _claude_code,
    "codex": codex_account,
}
