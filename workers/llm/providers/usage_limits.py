"""Recognises a usage limit: the account may make no calls until a time that is minutes to days away."""

import re
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime

LONGEST_RATE_LIMIT = 60.0
"""The longest wait, in seconds, that counts as a rate limit. A longer one indicates a usage limit."""
LONGEST_USAGE_LIMIT = 8 * 86_400.0
"""The longest usage limit that is waited for, in seconds. A longer one counts as an empty account."""
SHORTEST_WAIT = 5.0
"""Minimum wait, even if the limit has ended by this machine's clock, which may be ahead of the server's."""
UNKNOWN_WAIT = 900.0
"""Seconds until the next try if the end of a limit is unknown."""

_CODE = "usage_limit_reached"
_REGAIN = re.compile(r"regain access on (\d{4}-\d\d-\d\d)(?: at (\d\d:\d\d) UTC)?")
_REPORTED = re.compile(
    r"\b(?:usage|weekly|session|\d+-hour) limit (?:has been )?reached\b"
    r"|\b(?:hit|reached) your (?:usage|weekly|session|\d+-hour) limit\b",
    re.IGNORECASE,
)


def usage_limit_seconds(
    headers: Mapping[str, str], body: object, retry_after: float | None, now: float
) -> float | None:
    """Return the seconds until the account may call again, if an error response reports a usage limit.

    Return None for any other error, such as a short rate limit, and if the response names no end.
    """
    end = None
    with suppress(ValueError, TypeError, OverflowError):
        end = _end_in(headers, body, now)
    if end is not None:
        return max(end - now, retry_after or 0.0, SHORTEST_WAIT)
    if retry_after is None:
        return None
    is_named = _CODE in str(body) or _REPORTED.search(str(body))
    if is_named or retry_after > LONGEST_RATE_LIMIT:
        return max(retry_after, SHORTEST_WAIT)
    return None


def _end_in(headers: Mapping[str, str], body: object, now: float) -> float | None:
    """Return the end that Anthropic or OpenAI name, in seconds since the epoch."""
    reset = headers.get("anthropic-ratelimit-unified-reset")
    if reset and headers.get("anthropic-ratelimit-unified-status") == "rejected":
        return int(reset)
    error = body.get("error", body) if isinstance(body, dict) else None
    if isinstance(error, dict) and _CODE in (error.get("type"), error.get("code")):
        if error.get("resets_in_seconds"):
            return now + int(error["resets_in_seconds"])
        if error.get("resets_at"):
            return int(error["resets_at"])
    if match := _REGAIN.search(str(body)):
        return datetime.fromisoformat(f"{match[1]}T{match[2] or '00:00'}").replace(tzinfo=UTC).timestamp()
    return None


def reported_limit_seconds(failure: str, ends: int, now: float) -> float | None:
    """Return how long to wait after a coding agent's own failure; None if no usage limit has caused it.

    `ends` is the end of a limit that the agent has reported, in seconds since the epoch, or 0.
    """
    if now < ends <= now + LONGEST_USAGE_LIMIT:
        return max(ends - now, SHORTEST_WAIT)
    if _REPORTED.search(failure):
        return UNKNOWN_WAIT
    return None
