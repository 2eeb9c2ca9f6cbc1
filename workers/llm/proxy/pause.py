"""Stops the agents of a worker between two model requests, so that a handover wastes no reply.

When an agent sends a request, its conversation holds all earlier replies and the results of their tools.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager


class Pause:
    """The pause of all agents of a worker. It never ends: the worker stops next."""

    def __init__(self) -> None:
        self.is_on = False
        self._agents: list[Callable[[], bool]] = []

    @contextmanager
    def including(self, is_paused: Callable[[], bool]) -> Iterator[None]:
        """Include an agent while the context is open."""
        self._agents.append(is_paused)
        try:
            yield
        finally:
            self._agents.remove(is_paused)

    def hold(self) -> bool:
        """Hold back all further requests. Return whether every agent can be stopped now."""
        self.is_on = True
        return all(is_paused() for is_paused in self._agents)
