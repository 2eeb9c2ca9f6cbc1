"""Decides how long the gate waits for the rest of a burst of proposals, so that they share one run."""

from collections.abc import Iterable

SHARE, MAX_GAP_SECONDS = 0.15, 3.0
"""Proposals belong to one burst if they are at most this share of a check apart, and at most this time."""


def burst_wait(queued_at: Iterable[int], now: int, check_seconds: float) -> float:
    """Return the seconds until a burst is over; 0 if there is none. Times are in milliseconds.

    A proposal that comes alone never waits. One that just misses a run would wait for all of it, and then
    need its own.
    """
    gap = min(SHARE * check_seconds, MAX_GAP_SECONDS)
    match sorted(queued_at)[-2:]:
        case [before, last] if (last - before) / 1000 < gap:
            return min(gap, max(0.0, gap - (now - last) / 1000))  # the author's clock may be ahead
        case _:
            return 0.0
