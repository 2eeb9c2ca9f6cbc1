"""Counts the requests of the last minute, for a forge that limits them."""

import math

from codeconvoy.schemas.pull_request.polling import REQUESTS_PER_LOOK

_WINDOW_MS = 60_000


class RequestWindow:
    """Counts the polls' requests to one forge in the last minute, to keep them within its `limit`."""

    def __init__(self) -> None:
        self.limit = math.inf
        self._spent: list[tuple[int, int]] = []

    def spend(self, now: int, requests: int) -> None:
        self._spent = [*self._list_recent(now), (now, requests)]

    def has_room(self, now: int, *, looks: int) -> bool:
        spent = sum(requests for _, requests in self._list_recent(now))
        return spent + looks * REQUESTS_PER_LOOK <= self.limit

    def _list_recent(self, now: int) -> list[tuple[int, int]]:
        return [(at, requests) for at, requests in self._spent if at > now - _WINDOW_MS]
