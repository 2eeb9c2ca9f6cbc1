"""Enforces an administrator's rules on the model servers that Claude Code and Codex may call.

In a sandbox these programs see only the worker's proxy, so they can't apply such a rule themselves. The
worker therefore checks the server to which it forwards their calls.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs import claude_settings, codex_accounts
from codeconvoy.workers.coding.programs.agent_settings import convert_settings
from codeconvoy.workers.coding.programs.cloud_accounts import URL_VARIABLES
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.llm.clouds.cloud import cloud_of
from codeconvoy.workers.llm.providers.servers import url_of

_OWN_HOSTS = {
    "anthropic": r"api\.anthropic\.com",
    "bedrock": r"(vpce-[\w-]+\.)?bedrock-runtime(-fips)?\.[a-z]+(-[a-z]+)+-\d+"
    r"(\.vpce)?\.(amazonaws\.(com|com\.cn|eu)|api\.aws)",
    "mantle": r"(vpce-[\w-]+\.)?bedrock-mantle(-fips)?\.[\w-]+\.(api\.aws|vpce\.amazonaws\.com)",
    "vertex": r"[\w-]*aiplatform[\w-]*(\.[\w-]+\.rep|\.p)?\.googleapis\.com",
    "foundry": r"[\w-]+(\.privatelink)?\.(services\.ai|cognitiveservices|openai)\.azure\.(com|us|cn)",
}
"""The hosts of each entry of `allowedProviders`. Any other one is a `customEndpoint`."""


class _ClaudeRules(msgspec.Struct, rename="camel"):
    allowed_providers: list[str] | None = None
    env: dict[str, object] = {}


class _CodexRules(msgspec.Struct):
    model_provider: str = ""
    allowed_model_providers: list[str] | None = None
    allowed_login_methods: list[str] | None = None


def check_server(program: AgentProgram, environment: Mapping[str, str]) -> None:
    """Raise `BadInput` if the managed settings forbid the server of a role, or can't be read."""
    preset = program.preset
    rule = ""
    if preset.managed == "claude-code":
        rule = _broken_claude_rule(program)
    elif preset.managed == "codex" and preset.login:
        rule = _broken_codex_rule(program, preset.login.directory_in(environment))
    if rule:
        reason = f"{rule} in /etc/{preset.managed} does not allow this account at {_host_of(program)!r}"
        remedy = (
            f"Use the server and account that {preset.title} has in your shell, or ask your administrator"
        )
        raise BadInput(f"roles.{program.model.name}.options.base_url", reason, remedy)


def _broken_claude_rule(program: AgentProgram) -> str:
    rules = convert_settings(claude_settings.read_managed()[0], _ClaudeRules, claude_settings.MANAGED)
    if rules.allowed_providers is None:
        return ""
    cloud = cloud_of(program.model)
    provider = str(cloud.platform) if cloud else "anthropic"
    if re.fullmatch(_OWN_HOSTS[provider], _host_of(program)):
        is_allowed = provider in rules.allowed_providers
    else:
        variables = URL_VARIABLES[cloud.platform] if cloud else ("ANTHROPIC_BASE_URL",)
        is_pinned = any(_calls(program, rules.env.get(name)) for name in variables)
        is_allowed = is_pinned and "customEndpoint" in rules.allowed_providers
    if is_allowed:
        return ""
    return "allowedProviders"


def _broken_codex_rule(program: AgentProgram, directory: Path) -> str:
    rules = convert_settings(codex_accounts.read_requirements(), _CodexRules, codex_accounts.SYSTEM)
    allowed = [rules.model_provider] if rules.model_provider else rules.allowed_model_providers
    # Any user may give the built-in provider another address.
    if allowed is not None and "openai" not in allowed:
        urls = codex_accounts.provider_urls(directory)
        if not any(_calls(program, urls.get(name)) for name in allowed):
            if rules.model_provider:
                return "model_provider"
            return "allowed_model_providers"
    has_openai_key = not program.subscription and _host_of(program) == "api.openai.com"
    if (
        has_openai_key
        and rules.allowed_login_methods is not None
        and "api" not in rules.allowed_login_methods
    ):
        return "allowed_login_methods"
    return ""


def _calls(program: AgentProgram, url: object) -> bool:
    return isinstance(url, str) and url.rstrip("/") == _url_of(program).rstrip("/")


def _url_of(program: AgentProgram) -> str:
    if program.subscription:
        return program.subscription.servers[0]
    return program.model.options.get("base_url") or url_of(program.model)


def _host_of(program: AgentProgram) -> str:
    return urlsplit(_url_of(program)).hostname or ""
