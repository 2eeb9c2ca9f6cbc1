"""The units in which model calls are billed, and their sums."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import msgspec

from codeconvoy.schemas.events import Usage


@dataclass(frozen=True, slots=True)
class Surcharges:
    """A vendor's charges beyond the ordinary prices of tokens."""

    written_1h: int = 0
    """The tokens written to the cache that stay there for an hour."""
    searches: int = 0
    percent: int = 100
    """The price as a percentage of the ordinary one."""
    is_cached_12h: bool = False
    """Cache writes cost twice their ordinary price, as OpenAI's do if they last twelve hours."""


NO_SURCHARGES = Surcharges()


@dataclass(frozen=True, slots=True)
class Tokens:
    into: int
    """All input tokens, including `cached` and `written`."""
    cached: int
    out: int
    written: int = 0
    """Input that the server put into its cache, which may cost more than other input."""
    surcharges: Surcharges = NO_SURCHARGES


@dataclass(frozen=True, slots=True)
class InputSize:
    """The estimate of a request's input before the server has counted it."""

    counted: int = 0
    """The tokens that the server has counted in an earlier request of the conversation."""
    new: int = 0
    """An upper bound on the tokens of the request's new parts."""
    is_cached: bool = False
    """The server is expected to have the earlier request in its cache."""
    cached_until: float = 0.0
    """When that request leaves the cache at the earliest, in seconds since the epoch; 0: it never got in."""


_TOO_MANY = 2**40
"""A reported token count of this size or more is invalid."""


def valid_tokens(into: object, cached: object, out: object, written: object) -> Tokens | None:
    """Return the tokens that a server has reported; None if a count is missing or impossible."""
    if not (
        isinstance(into, int)
        and isinstance(cached, int)
        and isinstance(out, int)
        and isinstance(written, int)
    ):
        return None
    has_input = 0 < into < _TOO_MANY and min(cached, written) >= 0 and cached + written <= into
    if has_input and 0 <= out < _TOO_MANY:
        return Tokens(into, cached, out, written)
    return None


def percent_of(fields: Mapping[str, object]) -> int:
    """Return a call's price in percent of the ordinary one: 200 in fast mode, 110 for inference in the US.

    `fields` are those of the request or the reply. The price table has neither surcharge. Both together give
    220.
    """
    is_fast = fields.get("speed") == "fast" or fields.get("service_tier") in ("priority", "fast")
    return (110 if fields.get("inference_geo") == "us" else 100) * (2 if is_fast else 1)


def total(usages: Sequence[Usage]) -> Usage | None:
    """Add up the tokens and costs of several calls, under the first one's provider, model and prompt.

    Return None if there are no calls.
    """
    if not usages:
        return None
    return msgspec.structs.replace(
        usages[0],
        tokens_in=sum(usage.tokens_in for usage in usages),
        tokens_cached=sum(usage.tokens_cached for usage in usages),
        tokens_out=sum(usage.tokens_out for usage in usages),
        cost_usd=sum(usage.cost_usd for usage in usages),
    )
