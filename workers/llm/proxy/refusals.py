"""The errors that agents get from the proxy, in the words of their API.

The statuses are those with which Claude Code and Codex do the right thing: end at once if no call can succeed
any more, and otherwise wait for the time in Retry-After.
"""

import json
import math
from collections.abc import Mapping
from dataclasses import dataclass

from codeconvoy.schemas.errors import AgentError, Paused, Unavailable
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.llm.provider import CallFailed, Failure

RETRY_AFTER = 10.0
"""Default number of seconds after which an agent retries."""
_JSON = {"content-type": "application/json"}
_NO_RETRY = {**_JSON, "x-should-retry": "false"}


@dataclass(frozen=True, slots=True)
class ErrorAnswer:
    status: int
    body: bytes
    headers: Mapping[str, str]


def is_final(error: AgentError) -> bool:
    """Return whether an error ends all of an agent's model calls, as a wrong key or an empty budget does."""
    return not isinstance(error, CallFailed) or error.failure in (Failure.KEY, Failure.QUOTA)


def refusal_of(api: str, error: AgentError | Unavailable, redact: Redact) -> ErrorAnswer:
    """Return the error response for an agent whose call has failed.

    Args:
        api: the provider whose API it uses.
        error: the cause of the failure.
        redact: removes secrets.
    """
    # An agent that must pause ends, too: its task continues the conversation later.
    if isinstance(error, Paused) or (isinstance(error, AgentError) and is_final(error)):
        # Codex asks again after 402, and Claude Code after 400.
        status = 402 if api == "anthropic" else 400
        kind = "billing_error" if api == "anthropic" else "insufficient_quota"
        return _refusal(api, status, kind, redact(error.reason))
    pause = error.retry_after if isinstance(error, CallFailed | Unavailable) else None
    if isinstance(error, CallFailed) and error.status and error.body is not None:
        # Agents know the errors of their API: after some they shorten the conversation.
        body = redact(json.dumps(error.body)).encode()
        answer_headers = {**_JSON, **_wait(pause)} if error.retryable else _NO_RETRY
        return ErrorAnswer(error.status, body, answer_headers)
    if isinstance(error, CallFailed) and error.failure is Failure.REJECTED:
        return invalid(api, redact(error.reason))
    status = 503
    kind = "api_error" if api == "anthropic" else "server_error"
    if isinstance(error, Unavailable):
        pause = pause or error.retry_within
    return _refusal(api, status, kind, redact(str(error)), _wait(pause))


def not_found(api: str, reason: str) -> ErrorAnswer:
    return _refusal(api, 404, "not_found_error", reason)


def invalid(api: str, reason: str) -> ErrorAnswer:
    """Return an HTTP 400 response in the format of `api`, for a request that the agent should not repeat."""
    return _refusal(api, 400, "invalid_request_error", reason)


def _wait(seconds: float | None) -> Mapping[str, str]:
    delay = RETRY_AFTER if seconds is None else seconds
    return {"retry-after": str(max(1, math.ceil(delay)))}


def _refusal(
    api: str, status: int, kind: str, reason: str, headers: Mapping[str, str] = frozendict()
) -> ErrorAnswer:
    error = {"type": kind, "message": reason}
    body: Mapping[str, object] = {"error": {**error, "code": kind, "param": None}}
    if api == "anthropic":
        body = {"type": "error", "error": error}
    elif api == "gemini":
        body = {"error": {"code": status, "message": reason, "status": kind.upper()}}
    return ErrorAnswer(status, json.dumps(body).encode(), {**_JSON, **headers})
