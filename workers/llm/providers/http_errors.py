"""Classifies the HTTP errors of model APIs.

Both SDKs raise errors of the same shape, generated from one template: a status, headers and a body. They are
distinguished here by their attributes, so that one table serves both. A stream can fail after its status 200:
then the code that the error event names decides.
"""

import asyncio
import email.utils
import re
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from types import ModuleType
from typing import cast

import httpx2

from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.workers.llm.provider import FINAL, CallFailed, Failure
from codeconvoy.workers.llm.providers.dialect import exceeds_whole_rate, explained
from codeconvoy.workers.llm.providers.usage_limits import LONGEST_USAGE_LIMIT, usage_limit_seconds

DRAIN_SECONDS = 0.1
MAX_CAUSES = 10
NEVER_SENT = frozenset(("ConnectError", "ConnectTimeout", "ProxyError"))
"""The names of the HTTP client's errors which mean that no connection was made, so nothing was sent."""

_BY_STATUS = {
    401: Failure.KEY,
    402: Failure.QUOTA,
    408: Failure.TIMEOUT,
    409: Failure.SERVER,
    425: Failure.SERVER,
    429: Failure.RATE_LIMITED,
    503: Failure.OVERLOADED,
    529: Failure.OVERLOADED,
}
_BY_CODE = {
    "authentication_error": Failure.KEY,
    "invalid_api_key": Failure.KEY,
    "permission_error": Failure.REJECTED,
    "context_length_exceeded": Failure.REJECTED,
    "invalid_prompt": Failure.REJECTED,
    "invalid_request_error": Failure.REJECTED,
    "model_not_found": Failure.REJECTED,
    "not_found_error": Failure.REJECTED,
    "request_too_large": Failure.REJECTED,
    "rate_limit_error": Failure.RATE_LIMITED,
    "rate_limit_exceeded": Failure.RATE_LIMITED,
    "slow_down": Failure.RATE_LIMITED,
    "server_is_overloaded": Failure.OVERLOADED,
    "overloaded_error": Failure.OVERLOADED,
    "timeout_error": Failure.TIMEOUT,
    "api_error": Failure.SERVER,
    "server_error": Failure.SERVER,
    "internal_server_error": Failure.SERVER,
    "service_unavailable": Failure.OVERLOADED,
}
"""The failure for each error code in a reply with status 200. Any other code counts as an incomplete
reply."""

_QUOTA_CODE = re.compile(
    r"billing_(error|not_active|hard_limit_reached)|insufficient_quota|credit_balance_exhausted|budget_exceeded"
    r"|usage_(not_included|limit_reached)|\w*spend_limit_\w+"
)
_QUOTA_MESSAGE = re.compile(
    r"reached your (specified|API usage limits)|credit balance is too low", re.IGNORECASE
)
_RETRY_DELAY = re.compile(
    r"(?:'retryDelay': '|try again in ?)(?:(\d{1,4})m)?(\d{1,6}(?:\.\d+)?) ?(ms|s)", re.IGNORECASE
)
"""Finds the retry delay in an error's text. Gemini puts it there, and so does OpenAI inside a stream."""
_CONFLICTS = (400, 423)
"""Further statuses of servers that are busy with another request."""
_REQUEST = r"(\w+ )?(request|generation|completion|prediction|inference)s?"
_NUMBER_AT_ONCE = re.compile(r"\bconcurren\w*\D{0,30}\b([1-9]\d{0,3})\b", re.IGNORECASE)
_ONE_AT_ONCE = re.compile(
    rf"\b(one|1|single) {_REQUEST} (at (a|the same) time|at once)"
    rf"|\b(another|other|previous|a) {_REQUEST} (is|was) (\w+ )?(run|process|in progress|active|pending)"
    r"|\b(already|currently|still|busy) (generating|processing|running|handling)"
    r"|\bmodel is busy\b|\bno (\w+ )?slots?\b|\bslots? (is |are )?(\w+ )?(busy|unavailable)",
    re.IGNORECASE,
)
_AT_ONCE = re.compile(r"\bconcurren|\bparallel requests|\bsimultaneous", re.IGNORECASE)


def failure_of(provider: str, sdk: ModuleType, error: Exception, key: str) -> CallFailed:
    """Classify an error that an SDK has raised. `key` is removed from the server's message."""
    if isinstance(error.__cause__, CallFailed):  # raised by `ServerAuth`
        return error.__cause__
    if isinstance(error, sdk.APIStatusError):
        response = error.response
        return status_failure(provider, error.status_code, response.headers, error.body, key)
    if isinstance(error, sdk.APIConnectionError):
        return connection_failure(provider, error, is_timeout=isinstance(error, sdk.APITimeoutError))
    cause = "the reply is not JSON in the API's format. Check base_url"
    return CallFailed(Failure.GARBLED, cause, server=provider)


def connection_failure(provider: str, error: Exception, *, is_timeout: bool) -> CallFailed:
    is_sent = NEVER_SENT.isdisjoint(type(raised).__name__ for raised in (error, error.__cause__))
    if is_timeout:
        cause = "the connection timed out, or stalled for too long"
        return CallFailed(Failure.TIMEOUT, cause, server=provider, is_sent=is_sent)
    cause = f"the connection failed: {_cause(error)}"
    return CallFailed(Failure.CONNECTION, cause, server=provider, is_sent=is_sent)


def _cause(error: BaseException) -> str:
    """Return the operating system's reason for a failed connection, such as `connection refused`."""
    cause = error
    last = error
    for _ in range(MAX_CAUSES):
        if isinstance(cause, OSError) and cause.strerror:
            return cause.strerror.lower()
        following = cause.__cause__ or cause.__context__
        if following is None:
            break
        last = cause
        cause = following
    return (str(error.__cause__ or last) or type(error).__name__)[:MAX_CAUSE_CHARS].rstrip(".").lower()


def status_failure(
    provider: str, status: int, headers: Mapping[str, str], body: object, key: str
) -> CallFailed:
    """Classify a response with an error status. `key` is removed from the server's message."""
    if status < 400:
        return body_failure(provider, body, key)
    code, message = _code_and_message(body)
    failure = _BY_STATUS.get(status, Failure.SERVER if status >= 500 else Failure.REJECTED)
    if _is_quota(body):
        failure = Failure.QUOTA
    elif exceeds_whole_rate(body):
        failure = Failure.REJECTED
    if status == 400 and "API_KEY_INVALID" in _codes_in(body):  # Gemini's 401
        failure = Failure.KEY
    at_once = requests_at_once(message) if failure not in FINAL or status in _CONFLICTS else None
    if at_once is not None:
        failure = Failure.RATE_LIMITED
    cause = _describe(failure, f"HTTP {status}", message, key)
    if status == 404:
        cause = f"{cause.rstrip('.')}. Check the role's model and base_url"
    pause = retry_after(headers, time.time())
    pause_seconds = _pause_in(str(body)) if pause is None else pause
    failed = CallFailed(
        failure,
        cause,
        server=provider,
        status=status,
        code=code,
        retry_after=pause_seconds,
        body=body,
        at_once=at_once or 0,
    )
    if headers.get("x-should-retry") == "false":
        failed.retryable = False
    redacted = message.replace(key, "[key]") if key else message
    return _with_usage_limit(failed, headers, redacted)


def _with_usage_limit(failed: CallFailed, headers: Mapping[str, str], message: str) -> CallFailed:
    """Return the failure, or a usage limit failure if the response indicates one."""
    if failed.failure not in (Failure.RATE_LIMITED, Failure.QUOTA):
        return failed
    seconds = usage_limit_seconds(headers, failed.body, failed.retry_after, time.time())
    if seconds is None:
        return failed
    is_awaited = seconds <= LONGEST_USAGE_LIMIT
    cause = message[:MAX_CAUSE_CHARS]
    if not is_awaited:
        cause = f"the account has no credit or quota left for {seconds / 86_400:.0f} days: {cause}"
    limit = CallFailed(
        Failure.QUOTA, cause, server=failed.server, status=failed.status, code=failed.code, body=failed.body
    )
    limit.usage_limit = seconds if is_awaited else None
    return limit


def _is_quota(body: object) -> bool:
    """Return whether an error means that the account is empty. Vendors send that as 429 and as 400, too."""
    has_code = any(map(_QUOTA_CODE.fullmatch, _codes_in(body)))
    return has_code or bool(_QUOTA_MESSAGE.search(_code_and_message(body)[1]))


def _codes_in(body: object) -> list[str]:
    """Return the codes in the fields of an error. Its message may quote the request, so it is not read."""
    if isinstance(body, list) and body:  # Gemini's streams
        body = body[0]
    error = body.get("error", body) if isinstance(body, dict) else body
    if not isinstance(error, dict):
        return []
    codes = [error.get("code"), error.get("type")]
    details = error.get("details")
    for detail in details if isinstance(details, list) else [details]:
        if isinstance(detail, dict):
            codes += [detail.get("error_code"), detail.get("reason")]
    return [str(code) for code in codes if code]


def _pause_in(error: str) -> float | None:
    """Return the seconds that the text of an error asks to wait."""
    if (match := _RETRY_DELAY.search(error)) is None:
        return None
    minutes, number, unit = match.groups()
    return 60 * int(minutes or 0) + float(number) / (1000 if unit.lower() == "ms" else 1)


def requests_at_once(message: str) -> int | None:
    """Read from a server's error message how many concurrent requests the server allows.

    Return 0 if the message is about concurrency but has no number, and None if it is about something else.
    """
    if match := _NUMBER_AT_ONCE.search(message):
        return int(match[1])
    if _ONE_AT_ONCE.search(message):
        return 1
    if _AT_ONCE.search(message):
        return 0
    return None


def body_failure(provider: str, body: object, key: str) -> CallFailed:
    code, message = _code_and_message(body)
    failure = _BY_CODE.get(code, Failure.INTERRUPTED)
    if code.isdecimal() and 400 <= int(code) < 600:  # some servers put their status there
        fallback = Failure.SERVER if int(code) >= 500 else Failure.REJECTED
        failure = _BY_STATUS.get(int(code), fallback)
    if _is_quota(body):
        failure = Failure.QUOTA
    elif exceeds_whole_rate(body):
        failure = Failure.REJECTED
    cause = _describe(failure, code or "no code", message, key)
    failed = CallFailed(failure, cause, server=provider, retry_after=_pause_in(message), body=body)
    return _with_usage_limit(failed, {}, message.replace(key, "[key]") if key else message)


async def drain(response: httpx2.Response, sdk_error: type[Exception]) -> None:
    """Read the rest of a response, so that its connection can be reused.

    The reply is already complete, so errors don't matter.
    """
    with suppress(TimeoutError, httpx2.HTTPError, httpx2.StreamError, sdk_error):
        async with asyncio.timeout(DRAIN_SECONDS):
            async for _ in cast(AsyncIterator[bytes], response.stream):
                pass


def _describe(failure: Failure, code: str, message: str, key: str) -> str:
    if failure is Failure.KEY:
        # Servers repeat part of the key in this message, so it is not repeated here.
        return f"the key is not accepted ({code}). Check the key of this provider"
    detail = f"({code}): {message}"
    detail = detail.replace(key, "[key]") if key else detail
    if failure is Failure.QUOTA:
        return f"the account has no credit or quota left {detail[:MAX_CAUSE_CHARS]}"
    return f"{failure.value.replace('_', ' ')} {detail[:MAX_CAUSE_CHARS]}"


def _code_and_message(body: object) -> tuple[str, str]:
    """Code (or type) and message of an error body: OpenAI's is the inner object, Anthropic's the outer."""
    inner = body.get("error", body) if isinstance(body, dict) else body
    code = (inner.get("code") or inner.get("type") or "") if isinstance(inner, dict) else ""
    return str(code)[:MAX_CAUSE_CHARS], explained(inner) or "no reason given"


def retry_after(headers: Mapping[str, str], now: float) -> float | None:
    """Seconds to wait, from `retry-after-ms` or `Retry-After` (RFC 9110: seconds or a date)."""
    for name, unit in (("retry-after-ms", 0.001), ("retry-after", 1.0)):
        try:
            return max(0.0, float(headers[name]) * unit)
        except KeyError, ValueError:
            continue
    try:
        return max(0.0, email.utils.parsedate_to_datetime(headers["retry-after"]).timestamp() - now)
    except KeyError, ValueError:
        return None
