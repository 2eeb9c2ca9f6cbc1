"""Runs `policyHelper`, the program with which an administrator computes Claude Code's managed settings.

It runs outside the sandbox, since it may need the company's network, and may print credentials.
"""

import os
import threading
from typing import Any

import msgspec
from cachetools import TTLCache, cached

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.machine.run_program import run_program

REUSE_SECONDS = 60.0
"""How long a helper's output is reused: the shortest interval at which Claude Code itself runs it again."""
VERSION_SECONDS = 60.0


class PolicyHelper(msgspec.Struct, frozen=True, rename="camel"):
    """Claude Code's managed setting `policyHelper`: the path of a program, and its time limit."""

    path: str
    timeout_ms: int = 10_000


class Policy(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The JSON that an administrator's `policyHelper` prints: settings and instructions for Claude Code."""

    managed_settings: dict[str, Any] | None = None
    """The computed settings. If present, they replace those of all managed files."""
    claude_md: str = ""
    append_system_prompt: str = ""


def policy_of(helper: PolicyHelper) -> Policy:
    """Run an administrator's `policyHelper` and return its output, which is cached for `REUSE_SECONDS`.

    Raises:
        BadInput: it has failed, in which case Claude Code does not start either.
    """
    result = _run(helper)
    if isinstance(result, str):
        remedy = "Make it work where the worker runs, or ask your administrator"
        raise BadInput(f"policyHelper {helper.path!r}", f"has failed: {result[:MAX_CAUSE_CHARS]}", remedy)
    return result


@cached(TTLCache(1, REUSE_SECONDS), lock=threading.Lock())
def _run(helper: PolicyHelper) -> Policy | str:
    """Return the output, or the cause of a failure. That is cached too, since a timeout takes long."""
    if not os.path.isabs(helper.path):
        return "its path is not absolute"
    environment = {**os.environ, "CLAUDE_CODE_VERSION": _claude_version()}
    try:
        ended = run_program(
            [helper.path], helper.timeout_ms / 1000, environment=environment, own_session=True
        )
        if ended.status:
            return f"{describe_status(ended.status)}: {ended.errors.strip() or 'no reason'}"
        return decoding.from_json(ended.stdout.strip() or b"{}", type=Policy)
    except (OSError, ValueError) as error:
        return str(error)


def _claude_version() -> str:
    try:
        ended = run_program(["claude", "--version"], VERSION_SECONDS, directory=os.sep)
    except OSError:  # a model role follows the same settings without the program
        return ""
    return ended.printed.partition(" ")[0]
