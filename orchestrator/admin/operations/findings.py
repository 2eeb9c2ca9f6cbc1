"""The findings of `convoy doctor`."""

from dataclasses import dataclass
from enum import StrEnum

from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable


@dataclass(frozen=True, slots=True)
class ModelState:
    """One model's circuit breaker and rate limits, which the whole fleet shares through Redis."""

    provider: str
    """The provider with its server and model, as in metrics."""
    breaker: str
    """closed, open or half_open."""
    open_seconds: float
    """Seconds for which the breaker stays open."""
    failures: int
    """Number of consecutive failures."""
    cause: str
    """The cause of the last call's failure, if it failed."""
    requests_per_minute: float
    """The current rate limit; 0 if none is set."""
    tokens_per_minute: float
    share: float
    """The fraction of the configured rates that is left after the server's rate limit errors."""
    line_seconds: float
    """Seconds that a new call would wait for the rate limiter."""
    requests_at_once: int
    """The fleet's limit on concurrent requests; 0 if none is set or was learned."""
    refused: tuple[str, ...]
    """Request features that are left out because the server rejects them."""


class Grade(StrEnum):
    GOOD = "good"
    NOTE = "note"
    """A feature is unavailable, but the user may not need it."""
    BAD = "bad"
    """A fault that keeps the fleet from working."""


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check of `convoy doctor`: its subject, a grade, a description and a remedy."""

    what: str
    grade: Grade
    says: str
    remedy: str = ""
    models: tuple[ModelState, ...] = ()
    """The states of a role's providers, in order."""


def good(what: str, text: str) -> Finding:
    return Finding(what, Grade.GOOD, text)


def bad(what: str, error: ConvoyError) -> Finding:
    match error:
        case BadInput(field=name) | Unavailable(service=name):
            return Finding(what, Grade.BAD, f"{name}: {error.reason}", error.remedy)
    return Finding(what, Grade.BAD, str(error), "")
