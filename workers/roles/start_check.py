"""Checks at startup that the servers of a role know its keys and models.

A wrong key or an unknown model is thus reported before the first task. An outage, or a server without such an
endpoint, only gives a note.
"""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.program import model_of
from codeconvoy.workers.llm.prices import MODEL_PROVIDERS
from codeconvoy.workers.llm.provider import CallFailed, Credentials, Failure, key_variable, server_of
from codeconvoy.workers.llm.providers.model_lookup import look_up
from codeconvoy.workers.llm.providers.server_auth import NoCredentials
from codeconvoy.workers.llm.providers.servers import access_of

SECONDS = 5.0
"""The time limit for one server's answer."""
_NO_SUCH_MODEL = "model_not_found"
_NOT_FOUND = "not_found_error"


@dataclass(frozen=True, slots=True)
class ModelCheck:
    """A server's response to the check of one provider of a role."""

    server: str
    bad: BadInput | None = None
    """The key or the model is not known."""
    note: str = ""
    """The reason why the check was inconclusive."""


async def check_models(
    roles: Sequence[Role], credentials: Credentials, seconds: float = SECONDS
) -> Mapping[str, tuple[ModelCheck, ...]]:
    """Ask the servers of these valid roles at the same time, once for each key and model."""
    asked: dict[tuple[str, str], asyncio.Task[CallFailed | None]] = {}
    async with asyncio.TaskGroup() as group:
        for _, choice in (pair for role in roles for pair in _to_ask(role)):
            if _question(choice) not in asked:
                asked[_question(choice)] = group.create_task(_ask(choice, credentials, seconds))
    return {
        role.name: tuple(
            _checked(place, choice, asked[_question(choice)].result()) for place, choice in _to_ask(role)
        )
        for role in roles
    }


def _to_ask(role: Role) -> list[tuple[str, Role]]:
    """Return the role once for each of its model providers, except those whose check is turned off."""
    if role.provider == CODING_AGENT:
        role = replace(role, model="")  # it may be an alias that only the program knows, such as `sonnet`
    return [
        (place, choice)
        for place, choice in model_of(role).by_provider()
        if choice.provider in MODEL_PROVIDERS and choice.options.get("check_at_start", "true") == "true"
    ]


def _question(role: Role) -> tuple[str, str]:
    return server_of(role), role.options.get("key", "")


async def _ask(role: Role, credentials: Credentials, seconds: float) -> CallFailed | None:
    try:
        await look_up(role, access_of(role, credentials), seconds)
    except CallFailed as failed:
        return failed
    return None


def _checked(place: str, role: Role, failed: CallFailed | None) -> ModelCheck:
    server = server_of(role)
    if failed is None:
        return ModelCheck(server)
    skip = "to skip this check, set check_at_start = false"
    if isinstance(failed, NoCredentials):
        reason = f"{failed.error.service}: {failed.error.reason}"
        remedy = failed.error.remedy
        return ModelCheck(server, BadInput(f"{place}.provider", reason, remedy))
    # A key that may call models, but not list them, is enough for a coding agent.
    if failed.failure is Failure.KEY or (role.model and failed.status == 403):
        key = role.options.get("key", role.provider)
        remedy = (
            f"Correct the key {key!r} ({key_variable(key)}), or give it the right to read models ({skip})"
        )
        cause = "" if failed.failure is Failure.KEY else "the key is not accepted for reading models: "
        return ModelCheck(server, BadInput(f"{place}.provider", cause + failed.reason, remedy))
    if _is_unknown_model(role, failed):
        reason = f"the server of {role.provider!r} has no model {role.model!r}"
        return ModelCheck(server, BadInput(f"{place}.model", reason, f"Correct the name ({skip})"))
    return ModelCheck(server, note=failed.reason)


def _is_unknown_model(role: Role, failed: CallFailed) -> bool:
    """Return whether a server reports an unknown model. A third-party server may only lack the endpoint."""
    if failed.status != 404 or not role.model:
        return False
    if "base_url" not in role.options or failed.code == _NO_SUCH_MODEL:
        return True
    return failed.code == _NOT_FOUND and role.model in failed.reason
