"""Coding agents that call their vendor themselves, with their user's subscription.

The worker never adds a subscription's token to a request: vendors allow only their own programs to.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.agent_settings import is_on
from codeconvoy.workers.llm.provider import Credentials, key_variable
from codeconvoy.workers.llm.providers.servers import SUBSCRIPTIONS
from codeconvoy.workers.presets.presets import Login, Preset, presets

NOTICE = (
    "the agent can read the subscription's token. Its cost is known from its own reports, "
    "so the calls in flight can exceed a budget"
)
ON_REQUEST = "on-request"
"""The value of the option `internet` with which only the jobs that ask for it get it."""
_CAUTION = "Read your plan's terms first; agents can read the token, and calls in flight can exceed a budget"


class MissingAccount(BadInput):
    """A coding agent is installed, and has neither a key nor a subscription."""


@dataclass(frozen=True, slots=True)
class Subscription:
    """The settings with which an agent calls its vendor directly."""

    servers: tuple[str, ...]
    """The URLs that it may reach."""
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    """Environment variables with the token, unless the files of a login hold it."""


def uses_subscription(role: Role) -> bool:
    options = role.options
    return role.provider == CODING_AGENT and ("login" in options or options.get("key") in SUBSCRIPTIONS)


def vendor_servers(role: Role) -> tuple[str, ...]:
    """Return the URLs that the agent of a role with a subscription calls."""
    if "base_url" in role.options and "login" not in role.options:
        return (role.options["base_url"],)
    login = _login(role)
    if login:
        return login.servers
    return ()


def subscription_of(role: Role, credentials: Credentials) -> Subscription | None:
    """Return the subscription of a role; None if the worker makes its agent's calls.

    Raises:
        BadInput: the token is missing, or is that of another program.
    """
    if not uses_subscription(role):
        return None
    if "login" in role.options:
        return Subscription(vendor_servers(role))
    name = role.options["key"]
    login = _login(role)
    variable = key_variable(name)
    token = credentials.get(f"{name}:token")
    if login is None or login.token != variable or not token:
        reason = f"{variable} is not set, or is not for this program"
        raise BadInput(f"roles.{role.name}.options.key", reason, "Leave the option out")
    variables = {variable: token}
    if url := role.options.get("base_url"):  # Claude Code also takes its token to a gateway
        variables["ANTHROPIC_BASE_URL"] = url
    if headers := credentials.get(f"{name}:headers"):
        variables["ANTHROPIC_CUSTOM_HEADERS"] = headers
    return Subscription(vendor_servers(role), variables)


def check_subscription(role: Role, *, is_own_machine: bool) -> None:
    """Raise `BadInput` if a shared worker would use a subscription, which is for one person."""
    if uses_subscription(role) and not is_own_machine:
        source = "the option login" if "login" in role.options else key_variable(role.options["key"])
        reason = f"a shared worker can't use a subscription ({source}): it is for one person"
        remedy = "Give it an API key or a cloud account. If only you use it, set CONVOY_OWN_MACHINE=true"
        raise BadInput(f"roles.{role.name}", reason, remedy)


def missing_account(role: Role, preset: Preset, environment: Mapping[str, str]) -> MissingAccount:
    """Return the error for an agent without an API key, with advice on setting up a key or a subscription.

    `convoy init`, `run` and `doctor` all show it.
    """
    key = key_variable(preset.api)
    place = f"roles.{role.name}.provider"
    login = preset.login
    if login is None:
        return MissingAccount(place, f"{preset.title} has no API key", f"Set {key}")
    step = login.remedy
    if login.consent and not has_usable_login(role, environment):
        step = f"run `{login.renew}`, and {step}"
    reason = f"{preset.title} has no API key, and no subscription is set up for codeconvoy"
    return MissingAccount(place, reason, f"With a subscription, {step}. {_CAUTION}. With a key, set {key}")


def consented_login(role: Role, environment: Mapping[str, str]) -> str:
    """Return the directory of the login that the user lets a role's agents use; empty if there is none."""
    login = _login(role)
    if login and is_on(environment.get(login.consent, "")) and has_usable_login(role, environment):
        return str(login.directory_in(environment))
    return ""


def has_usable_login(role: Role, environment: Mapping[str, str]) -> bool:
    """Return whether the files of a subscription's login exist, which agents may use if the user consents.

    Always False if the role's preset has no `consent` variable.
    """
    login = _login(role)
    if login is None or not login.consent:
        return False
    return all(os.path.isfile(login.directory_in(environment) / name) for name in login.files)


def _login(role: Role) -> Login | None:
    preset = presets().get(role.options.get("preset", ""))
    if preset:
        return preset.login
    return None
