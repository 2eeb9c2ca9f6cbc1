"""Makes the agent of a role from its provider.

Mistakes in a role are reported here, before its first task: an unknown provider or option, a missing model or
a missing key.
"""

import os
import re
import shlex
import shutil
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from importlib.metadata import entry_points
from typing import Any, Literal

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.workers.agents.codemod.agents import make_agent as codemod_agent
from codeconvoy.workers.agents.command_agent import CommandAgent
from codeconvoy.workers.agents.contract import Agent
from codeconvoy.workers.agents.model.agent import ModelAgent, ignore_flaw, ignore_prompt
from codeconvoy.workers.agents.model.edit_format import EditFlaw
from codeconvoy.workers.agents.model.failover import Choice, FailoverAgent, ignore_switch
from codeconvoy.workers.agents.model.repo_map import repo_map
from codeconvoy.workers.agents.validators import Validator
from codeconvoy.workers.coding.programs.allowed_servers import check_server
from codeconvoy.workers.coding.programs.program import OWN_OPTIONS, AgentProgram, model_of, program_of
from codeconvoy.workers.coding.programs.program_check import check_program
from codeconvoy.workers.coding.programs.subscriptions import missing_account, subscription_of
from codeconvoy.workers.llm.prices import check_prices
from codeconvoy.workers.llm.prompt import Prompt
from codeconvoy.workers.llm.provider import IDLE_SECONDS, Credentials, Provider, server_of
from codeconvoy.workers.llm.providers.servers import VERSIONS, MissingKey, ServerAccess, access_of, url_of
from codeconvoy.workers.llm.safeguards.chain import Switch
from codeconvoy.workers.roles.codemod_check import check_codemod
lazy from codeconvoy.workers.llm.providers.anthropic_provider import AnthropicProvider
lazy from codeconvoy.workers.llm.providers.openai_provider import OpenAIProvider

PROVIDERS_GROUP = "codeconvoy.providers"
"""Entry points: each a callable `(role, credentials) -> Agent`."""
VALIDATORS_GROUP = "codeconvoy.validators"
"""Entry points: each a `Validator`, which roles name in their option `validators`."""
MODEL_PROVIDERS = ("openai", "anthropic")
BUILTIN_PROVIDERS = ("codemod", *MODEL_PROVIDERS, "command", CODING_AGENT)

Wrap = Callable[[Role, Provider], Provider]
"""Wraps the provider of a role in safeguards, such as recorded replies, budgets and limits."""


def bare(role: Role, provider: Provider) -> Provider:
    """Return `provider` unchanged. Pass this as `wrap` to call a model without any safeguards around it."""
    return provider


def make_agent(
    role: Role,
    credentials: Credentials,
    *,
    wrap: Wrap = bare,
    count: Callable[[EditFlaw], None] = ignore_flaw,
    switched: Callable[[Switch], None] = ignore_switch,
    measure: Callable[[Prompt], None] = ignore_prompt,
) -> Agent:
    """Return the agent of a role, which fails over between the role's providers.

    A model's role takes the key that its option `key` names, or else its provider's. `wrap` adds safeguards
    to a model's provider. `count` is called with each flaw of a model's answers, `switched` at each failover,
    and `measure` with each prompt.

    Raises:
        BadInput: the role can't be done as it is declared; names the field and the remedy.
    """
    choices: list[Choice] = []
    for place, entry in role.by_provider():
        name = server_of(entry)
        if name in (choice.name for choice in choices):
            raise BadInput(place, f"{name} is already listed earlier", "Name each provider and model once")
        with _naming_field(role, place):
            agent = _agent(entry, credentials, wrap, count, measure)
        choices.append(Choice(name, entry.provider, entry.model, agent))
    if len(choices) > 1:
        return FailoverAgent(choices, switched)
    return choices[0].agent


def check_role(role: Role, credentials: Credentials) -> None:
    """Check that a role can run here. This starts a coding agent's program, which takes a moment.

    Raises:
        BadInput: it can't; names the field and the remedy.
    """
    if role.provider == CODING_AGENT:
        check_program(coding_agent(role, credentials)[0])
    else:
        make_agent(role, credentials)


def coding_agent(role: Role, credentials: Credentials) -> tuple[AgentProgram, str]:
    """Return the program of a coding agent's role, and the key for its model.

    Raises:
        BadInput: the role can't be done as it is declared.
    """
    if role.kind is RoleKind.MERGE or role.next:
        field = "kind" if role.kind is RoleKind.MERGE else "next"
        reason = "a coding agent's role can't be of kind merge, or list further providers in `next`"
        raise BadInput(f"roles.{role.name}.{field}", reason, f"Leave {field} out, or use another provider")
    program = program_of(role)
    _check_supported(role, program.preset.title)
    program = replace(program, subscription=subscription_of(role, credentials))
    model = program.model
    known = _OPENAI_OPTIONS if model.provider == "openai" else _MODEL_OPTIONS
    _check_options(role, {**known, **OWN_OPTIONS, "wait_seconds": _NUMBER})
    check_prices(model)
    check_server(program, os.environ)
    return program, agent_access(role, credentials).secret


def _check_supported(role: Role, program: str) -> None:
    if setting := role.options.get("unsupported"):  # see `Account`
        remedy = role.options.get("remedy", "Remove that setting")
        reason = f"the worker can't reach the model as {program} does: it is set up by {setting}"
        raise BadInput(f"roles.{role.name}.options.base_url", reason, remedy)


def agent_access(role: Role, credentials: Credentials) -> ServerAccess:
    """Return how the worker reaches the model of a coding agent's role.

    Raises:
        BadInput: the key is missing, or can't be sent.
    """
    model = model_of(role)
    if model is role:  # a program of the user's own, or one with a subscription: it gets no key
        return ServerAccess(url_of(program_of(role).model))
    try:
        return access_of(model, credentials)
    except MissingKey as error:
        if "key" in role.options:
            raise
        raise missing_account(role, program_of(role).preset, os.environ) from error


def check_declared(role: Role, credentials: Credentials) -> None:
    """Check that a role can run here, as far as possible without loading its providers.

    Raises:
        BadInput: it can't.
    """
    for place, choice in role.by_provider():
        with _naming_field(role, place):
            match choice.provider:
                case "openai":
                    _access(choice, credentials, _OPENAI_OPTIONS)
                case "anthropic":
                    _access(choice, credentials, _MODEL_OPTIONS)
                case "command":
                    _check_options(choice, _COMMAND_OPTIONS)
                    _argv(choice)
                case "codemod":
                    _codemod(choice)
                case "agent":
                    coding_agent(role, credentials)
                case "":
                    _installed(choice, credentials)


def open_provider(role: Role, credentials: Credentials) -> OpenAIProvider | AnthropicProvider:
    """Return the first provider of a model's role, without any safeguards around it.

    Raises:
        BadInput: the role can't be done as it is declared.
    """
    if role.provider == "openai":
        return _openai(role, credentials)
    return _anthropic(role, credentials)


class _UnsetField(BadInput):
    def __init__(self, role: Role, name: str, reason: str, choices: Collection[str] = ()) -> None:
        self._name = name
        self._choices = choices
        place = f"roles.{role.name}"
        super().__init__(f"{place}.{name}", reason, self.remedy_in(f"[{place}] or [defaults]"))

    def remedy_in(self, tables: str) -> str:
        remedy = f"Set {self._name} under {tables} in the roles file"
        if self._choices:
            return f"{remedy}: {', '.join(self._choices)}"
        return remedy


@contextmanager
def _naming_field(role: Role, place: str) -> Iterator[None]:
    own = f"roles.{role.name}"
    try:
        yield
    except BadInput as error:
        if place == own:
            raise
        remedy = error.remedy_in(f"[[{own}.next]]") if isinstance(error, _UnsetField) else error.remedy
        raise BadInput(f"{place}{error.field.removeprefix(own)}", error.reason, remedy) from error


def _agent(
    role: Role,
    credentials: Credentials,
    wrap: Wrap,
    count: Callable[[EditFlaw], None],
    measure: Callable[[Prompt], None],
) -> Agent:
    match role.provider:
        case "codemod":
            return _codemod(role)
        case "openai" | "anthropic":
            wrapped = wrap(role, open_provider(role, credentials))
            validators = _validators(role)
            return ModelAgent(role, wrapped, validators=validators, count=count, measure=measure)
        case "command":
            _check_options(role, _COMMAND_OPTIONS)
            return CommandAgent(role, _argv(role), validators=_validators(role))
    return _installed(role, credentials)


def map_tokens(role: Role) -> int:
    """Return the tokens that the repository's map may take in a role's prompts; 0 if it is shown no map."""
    models = (choice for _, choice in role.by_provider() if choice.provider in MODEL_PROVIDERS)
    return max((repo_map.budget(choice.options) for choice in models), default=0)


_TEXT = (r".+", "Give it a value, or leave it out")
_COUNT = (r"[1-9]\d{0,9}", "Give a whole number above 0")
_NUMBER = (r"\d{1,9}(\.\d+)?", "Give a number")
_FLAG = (r"true|false", "Use true or false")
_MODEL_OPTIONS: Mapping[str, tuple[str, str]] = {
    "base_url": (r"https?://[^\s/]+\S*", "Give a URL that starts with http:// or https://"),
    "key": _TEXT,
    "cloud": _TEXT,
    "headers": _TEXT,
    "breaker_failures": _COUNT,
    "breaker_seconds": _NUMBER,
    "check_at_start": _FLAG,
    "concurrent_requests": _COUNT,
    "idle_seconds": (r"(?=.*[1-9])\d{1,9}(\.\d+)?", "Give a number above 0"),
    "json_schema": _FLAG,
    "keep_definitions": _FLAG,
    "map_tokens": (r"0|[1-9]\d{0,5}", "Give a whole number, or 0 for no map"),
    "max_output_tokens": _COUNT,
    "max_prompt_chars": _COUNT,
    "price_in": _NUMBER,
    "price_cached": _NUMBER,
    "price_cache_write": _NUMBER,
    "price_out": _NUMBER,
    "reply_ttl_seconds": _COUNT,
    "requests_per_minute": _NUMBER,
    "stream": _FLAG,
    "tokens_per_minute": _NUMBER,
    "validators": _TEXT,
}
"""The pattern that each option's whole value must match, and the remedy if it does not."""
_OPENAI_OPTIONS: Mapping[str, tuple[str, str]] = {
    **_MODEL_OPTIONS,
    "api": (r"responses|chat", "Use responses or chat"),
    "max_tokens_field": (
        r"max_tokens|max_completion_tokens|none",
        "Use max_tokens, max_completion_tokens or none",
    ),
    "system_role": (r"system|developer|user", "Use system, developer or user"),
    "temperature": (r"none|\d(\.\d+)?", "Give a number such as 0.2, or none"),
    "seed": (r"none|\d{1,18}", "Give a whole number, or none"),
}
_COMMAND_OPTIONS: Mapping[str, tuple[str, str]] = {
    "argv": _TEXT,
    "keep_definitions": _FLAG,
    "validators": _TEXT,
}
_CODEMOD_OPTIONS: Mapping[str, tuple[str, str]] = {
    "rules": (r".*", ""),  # The agent and ruff know better.
    "target_version": (r"[\w.]+", "Write it as ruff does, such as py39"),
}


def _check_options(role: Role, known: Mapping[str, tuple[str, str]]) -> None:
    for name, value in role.options.items():
        field = f"roles.{role.name}.options.{name}"
        if name not in known:
            options = ", ".join(sorted(known.keys() - {"cloud"}))
            raise BadInput(
                field,
                f"{name!r} is not an option of the provider {role.provider!r}",
                f"Its options are: {options}",
            )
        pattern, remedy = known[name]
        if not re.fullmatch(pattern, value, re.DOTALL):
            raise BadInput(field, f"{value!r} can't be used", remedy)


def _codemod(role: Role) -> Agent:
    _check_options(role, _CODEMOD_OPTIONS)
    agent = codemod_agent(role)
    check_codemod(role)
    return agent


def _openai(role: Role, credentials: Credentials) -> OpenAIProvider:
    access = _access(role, credentials, _OPENAI_OPTIONS)
    api = role.options.get("api") or ("chat" if "base_url" in role.options else "responses")
    openai_api: Literal["responses", "chat"] = "chat" if api == "chat" else "responses"
    return OpenAIProvider(
        access.secret,
        base_url=access.url,
        access=access,
        api=openai_api,
        idle_seconds=_idle_seconds(role),
    )


def _anthropic(role: Role, credentials: Credentials) -> AnthropicProvider:
    access = _access(role, credentials, _MODEL_OPTIONS)
    return AnthropicProvider(
        access.secret,
        base_url=access.url.removesuffix(VERSIONS[role.provider]),
        access=access,
        idle_seconds=_idle_seconds(role),
    )


def _idle_seconds(role: Role) -> float:
    return float(role.options.get("idle_seconds", IDLE_SECONDS))


def _access(role: Role, credentials: Credentials, known: Mapping[str, tuple[str, str]]) -> ServerAccess:
    """Validate the options and model of a role, and return how its server is reached."""
    _check_supported(role, "Claude Code")
    _check_options(role, known)
    check_prices(role)
    if not role.model:
        raise _UnsetField(role, "model", f"the provider {role.provider!r} needs a model")
    access = access_of(role, credentials)
    cloud = access.cloud
    is_aws = cloud and cloud.platform.is_aws and role.options["base_url"] == cloud.address(cloud.region)
    if is_aws and role.model.startswith("claude-"):
        remedy = 'Use the id that Bedrock lists, or set the option key = "anthropic" to call Anthropic'
        raise BadInput(f"roles.{role.name}.model", f"Amazon Bedrock has no model {role.model!r}", remedy)
    return access


def _argv(role: Role) -> Sequence[str]:
    field = f"roles.{role.name}.options.argv"
    try:
        argv = shlex.split(role.options.get("argv", ""))
    except ValueError as error:
        raise BadInput(field, f"it can't be split: {error}", "Give a list of strings") from error
    if not argv:
        remedy = 'Give the program, such as argv = ["my-agent", "--json"]'
        raise BadInput(field, "a command role needs a program", remedy)
    if shutil.which(argv[0]) is None:
        raise BadInput(field, f"there is no program {argv[0]!r}", "Install it, or give its path")
    return argv


def _validators(role: Role) -> tuple[Validator, ...]:
    names = [name.strip() for name in role.options.get("validators", "").split(",") if name.strip()]
    return tuple(_load(VALIDATORS_GROUP, name, f"roles.{role.name}.options.validators") for name in names)


def _installed(role: Role, credentials: Credentials) -> Agent:
    """Return an agent of a provider that an installed package brings."""
    field = f"roles.{role.name}.provider"
    if not role.provider:
        raise _UnsetField(role, "provider", "no provider is set", BUILTIN_PROVIDERS)
    agent: Agent = _load(PROVIDERS_GROUP, role.provider, field)(role, credentials)
    return agent


def _load(group: str, name: str, field: str) -> Callable[..., Any]:
    """Load an entry point. The group determines its signature."""
    points = entry_points(group=group)
    if name not in points.names:
        built_in = BUILTIN_PROVIDERS if group == PROVIDERS_GROUP else ()
        known = ", ".join((*built_in, *sorted(points.names)))
        raise BadInput(field, f"{name!r} is not known", f"Available: {known or 'none'}")
    try:
        loaded: Callable[..., Any] = points[name].load()
    except Exception as error:
        remedy = "Correct or uninstall the package that declares it"
        raise BadInput(field, f"{name!r} can't be loaded: {type(error).__name__}: {error}", remedy) from error
    return loaded
