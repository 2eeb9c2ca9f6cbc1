"""Distinguishes a server that refuses some requests from one that refuses most.

Each agent repeats a refused request by itself, so the fleet holds back only if most of them fail. A request
counts when it is sent: refusals arrive at once and replies much later, so the order of outcomes misleads.
"""

import math

import msgspec

FADE_SECONDS = 5.0
"""The time constant with which a request loses its weight."""
LEAST_SAMPLE = 10.0
"""The weight below which the count of requests does not fade.

Otherwise a few refusals would be the majority of a quiet fleet's requests.
"""


class RecentRequests(msgspec.Struct, frozen=True, array_like=True):
    """Counts of the sent and the failed requests to a model, in which older requests weigh less.

    Times are in seconds on Redis' clock.
    """

    sent: float = 0.0
    failed: float = 0.0
    counted_at: float = 0.0

    @property
    def have_mostly_failed(self) -> bool:
        return self.failed >= self.sent / 2

    def plus(self, now: float, *, sent: int = 0, failed: int = 0) -> RecentRequests:
        faded = math.exp(min(0.0, self.counted_at - now) / FADE_SECONDS)
        weight = max(faded, LEAST_SAMPLE / max(LEAST_SAMPLE, self.sent))
        return RecentRequests(self.sent * weight + sent, self.failed * weight + failed, now)
