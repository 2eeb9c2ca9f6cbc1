"""Stops the agents of a worker between two model requests, so that a handover wastes no reply.

When an agent sends a request, its conversation holds all earlier replies and the results of their tools.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

logger = logging.getLogger(__name__)


class PausableAgent(Protocol):
    """A coding agent's connection to the proxy, as far as a stopping worker needs it to pause the agent."""

    def is_paused(self) -> bool: ...

    def is_held(self) -> bool: ...


class Pause:
    """Holds back the model requests of all agents of a stopping worker. A pause is never lifted."""

    def __init__(self) -> None:
        self._is_on = False
        self._is_winding_down = False
        self._agents: list[PausableAgent] = []

    @contextmanager
    def including(self, agent: PausableAgent) -> Iterator[None]:
        """Register an agent for the duration of the `with` block, so that a pause waits for it too."""
        self._agents.append(agent)
        try:
            yield
        finally:
            self._agents.remove(agent)

    def holds_back(self, *, can_resume: bool) -> bool:
        """Return whether an agent's next model request must not be sent, because the worker is stopping.

        Agents whose conversation another worker can resume are held back earlier than the others.
        """
        return self._is_on or (self._is_winding_down and can_resume)

    def wind_down(self) -> int:
        """Hold back the agents whose conversations another worker can resume. Return how many now wait."""
        if self._agents and not self._is_winding_down:
            logger.info("pausing the agents that another worker can continue")
        self._is_winding_down = True
        return sum(1 for agent in self._agents if agent.is_held() and agent.is_paused())

    def hold(self) -> bool:
        """Hold back all further requests. Return whether every agent can be stopped now."""
        self._is_on = True
        return all(agent.is_paused() for agent in self._agents)
