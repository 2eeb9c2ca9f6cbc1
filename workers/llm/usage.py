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


NO_SURCHARGES = Surcharges()


@dataclass(frozen=True, slots=True)
class Tokens:
    """The tokens of one call."""

    into: int
    """All of the input, with `cached` and `written` among it."""
    cached: int
    out: int
    written: int = 0
    """Input that the server put into its cache, which may cost more than other input."""
    surcharges: Surcharges = NO_SURCHARGES


def percent_of(fields: Mapping[str, object]) -> int:
    """Return the percentage of the ordinary prices that the fields of a request or reply select.

    The price table has neither fast mode nor inference in one country.
    """
    is_fast = fields.get("speed") == "fast" or fields.get("service_tier") in ("priority", "fast")
    return (110 if fields.get("inference_geo") == "us" else 100) * (2 if is_fast else 1)


def total(usages: Sequence[Usage]) -> Usage | None:
    """Return the usage of all calls of one answer, under the first one's provider, model and prompt."""
    if not usages:
        return None
    return msgspec.structs.replace(
        usages[0],
        tokens_in=sum(usage.tokens_in for usage in usages),
        tokens_cached=sum(usage.tokens_cached for usage in usages),
        tokens_out=sum(usage.tokens_out for usage in usages),
        cost_usd=sum(usage.cost_usd for usage in usages),
    )
