"""Gives each role the server and the credentials that the user's environment configures.

Secrets that are set beside a server's address belong to that server. A role with another `base_url` gets them
only if its option `key` asks for them.
"""

import shutil
from collections.abc import Mapping
from dataclasses import replace

import msgspec
from pydantic import SecretStr

from codeconvoy.orchestrator.fleet.settings import ENV_PREFIX, Settings
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.configured_accounts import claude_account, configured_account
from codeconvoy.workers.coding.programs.subscriptions import ON_REQUEST, consented_login
from codeconvoy.workers.llm.clouds import cloud
from codeconvoy.workers.llm.provider import key_variable
from codeconvoy.workers.llm.providers.servers import NO_KEY, Account, is_same_server
from codeconvoy.workers.llm.providers.tls import tls_of
from codeconvoy.workers.presets.presets import presets

_URL_VARIABLES = {
    "openai": "OPENAI_BASE_URL",
    "anthropic": "ANTHROPIC_BASE_URL",
    "gemini": "GOOGLE_GEMINI_BASE_URL",
}
_ACCOUNT_OPTIONS = ("key", "base_url", "login", "unsupported")
_SECRET_KINDS = ("API_KEY", "AUTH_TOKEN", "CUSTOM_HEADERS")


def account_named(name: str, settings: Settings, environment: Mapping[str, str]) -> Account:
    variables = [key_variable(name, kind) for kind in _SECRET_KINDS]
    tls = tls_of(environment, is_anthropic=name == "anthropic")
    if name not in _URL_VARIABLES:
        key, token, headers = (environment.get(variable, "") for variable in variables)
        return Account(name, "", key, token, headers, tls=tls)
    url = getattr(settings, _URL_VARIABLES[name].lower())
    shared_url = environment.get(_URL_VARIABLES[name])
    # If CONVOY_…_BASE_URL replaces the server of other programs, their secrets are not meant for it.
    is_replaced = bool(shared_url and url and not is_same_server(url, shared_url))

    def secret(variable: str) -> str:
        if is_replaced:
            return environment.get(f"{ENV_PREFIX}{variable}", "")
        setting: SecretStr | None = getattr(settings, variable.lower(), None)
        if setting:
            return setting.get_secret_value()
        return environment.get(variable, "")

    key, token, headers = map(secret, variables)
    return Account(name, url, key, token, headers, tls=tls)


def default_account(role: Role, settings: Settings, environment: Mapping[str, str]) -> Account | None:
    """Return the model server and the key that a role uses if its options name none.

    Only the role's first provider counts. A role that calls a vendor's API itself gets that vendor's account.
    A coding agent with a preset gets the account of its program. Any other coding agent gets OpenAI's
    account, if it has the option `key`. All other roles call no model, and get None.
    """
    is_agent = role.provider == CODING_AGENT
    if role.provider in _URL_VARIABLES:
        return _choose_api_account(role, settings, environment)
    if is_agent and role.options.get("preset") in presets():
        return _choose_program_account(role, settings, environment)
    if is_agent and "key" in role.options:
        return account_named("openai", settings, environment)
    return None


def _choose_api_account(role: Role, settings: Settings, environment: Mapping[str, str]) -> Account:
    """For Anthropic, Claude Code's setup counts, unless the fleet or the role has its own key or server."""
    account = account_named(role.provider, settings, environment)
    has_own = any(environment.get(f"{ENV_PREFIX}ANTHROPIC_{kind}") for kind in ("BASE_URL", "API_KEY"))
    if role.provider != "anthropic" or has_own:
        return account
    configured = claude_account(account, environment)
    return account if _chooses_other(role, configured) else configured


def _choose_program_account(role: Role, settings: Settings, environment: Mapping[str, str]) -> Account:
    """An installed program's setup counts, unless the fleet replaces its server, or the role its cloud."""
    name = role.options["preset"]
    preset = presets()[name]
    account = account_named(preset.api, settings, environment)
    is_installed = "argv" in role.options or shutil.which(preset.program, path=environment.get("PATH"))
    if not is_installed:
        return account
    variable = _URL_VARIABLES[preset.api]
    if environment.get(own := f"{ENV_PREFIX}{variable}"):
        # The fleet has a server of its own. If the program alone uses another, they share no secret.
        alone = configured_account(name, replace(account, url=environment.get(variable, "")), environment)
        if alone.url and not is_same_server(alone.url, account.url):
            replacing = account_named(preset.api, settings, {**environment, variable: alone.url})
            return replace(replacing, name=f"${own}")
    configured = configured_account(name, account, environment)
    return account if configured.cloud and _chooses_other(role, configured) else configured


def _chooses_other(role: Role, account: Account) -> bool:
    """Return whether a role's options name another key or server than an account's."""
    url = role.options.get("base_url")
    is_elsewhere = url is not None and not is_same_server(url, account.url)
    return is_elsewhere or role.options.get("key", account.name) != account.name


def with_accounts(role: Role, settings: Settings, environment: Mapping[str, str]) -> Role:
    """Return a role with the options `base_url` and `key` of each provider filled in from the environment."""
    providers = [
        (variant, default_account(variant, settings, environment)) for _, variant in role.by_provider()
    ]
    first, *others = (_options(*provider) for provider in providers)
    further = tuple(
        replace(fallback, options=options) for fallback, options in zip(role.next, others, strict=True)
    )
    account = providers[0][1]
    if account and not (account.key or account.token) and first.keys().isdisjoint(_ACCOUNT_OPTIONS):
        first = {**_login_options(role, environment), **first}
    deployment = account.model if account and first.get("key") == account.name else ""
    return replace(role, model=role.model or deployment, options=first, next=further)


def _login_options(role: Role, environment: Mapping[str, str]) -> Mapping[str, str]:
    if directory := consented_login(role, environment):
        return {"login": directory, "internet": ON_REQUEST}  # the consent does not cover the web
    return {}


def _options(role: Role, account: Account | None) -> Mapping[str, str]:
    options = dict(role.options)
    if account is None or ("login" in options and account.name != "$CODEX_ACCESS_TOKEN"):
        return options
    if options.pop("login", None):  # the token for unattended use takes its place
        options.setdefault("internet", "true")
    if account.unsupported and not options.keys() & {"base_url", "key"}:
        return {**options, "unsupported": account.unsupported, "remedy": account.remedy}
    if account.url:
        options.setdefault("base_url", account.url)
    if "key" in options:
        return options
    is_elsewhere = "base_url" in options and not is_same_server(options["base_url"], account.url)
    if is_elsewhere and (account.url or account.name not in _URL_VARIABLES):
        options["key"] = NO_KEY
    elif account.name not in _URL_VARIABLES:
        options["key"] = account.name if account.credentials or account.cloud or not account.url else NO_KEY
    if account.cloud:
        options[cloud.OPTION] = msgspec.json.encode(account.cloud).decode()
    return options


def accounts_of(
    settings: Settings, roles: Mapping[str, Role], environment: Mapping[str, str]
) -> list[Account]:
    providers = [variant for role in roles.values() for _, variant in role.by_provider()]
    defaults = filter(None, (default_account(provider, settings, environment) for provider in providers))
    accounts = {account.name: account for account in defaults}
    named = {
        *_URL_VARIABLES,
        *(provider.options["key"] for provider in providers if "key" in provider.options),
    }
    return [
        *accounts.values(),
        *(account_named(name, settings, environment) for name in named - accounts.keys()),
    ]
