"""Caches the most recently used states of a fold engine."""

import math
from collections.abc import Callable

from cachetools import LRUCache


class StateCache[S](LRUCache[tuple[int, str], S]):
    """An LRU cache of a fold engine's states, by partition and record key.

    Only `shrink` evicts, so the states of a batch stay until the batch is stored.
    """

    def __init__(self, count: int, size: int, weigh: Callable[[S], int]) -> None:
        """At most `count` states of `size` bytes in all, as `weigh` estimates them, survive `shrink`."""
        super().__init__(math.inf, weigh)
        self._count = count
        self._size = size

    def forget(self, partition: int) -> None:
        for name in [name for name in self if name[0] == partition]:
            del self[name]

    def shrink(self) -> None:
        while self and (len(self) > self._count or self.currsize > self._size):
            self.popitem()
