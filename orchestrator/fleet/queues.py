"""Creates the queue of a role when its first task is dispatched.

Most roles are never used, and each queue costs a broker's partitions and start-up time.
"""

from collections.abc import Iterable, Sequence

from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.protocol import Bus, Outgoing


class Queues:
    """The task queues of some roles, which may not exist yet."""

    def __init__(self, bus: Bus, topics: Topics, roles: Sequence[str]) -> None:
        self._bus = bus
        self._partitions = topics.partitions
        names = set(map(topics.tasks, roles))
        self._unchecked = {
            topic.name: topic.config for topic in topics.settings(tuple(roles)) if topic.name in names
        }

    async def create_for(self, outputs: Iterable[Outgoing]) -> None:
        """Create the missing queues that these records go to.

        Raises:
            Unavailable: the broker can't be reached, or refuses.
        """
        if new := {
            output.topic: self._unchecked[output.topic]
            for output in outputs
            if output.topic in self._unchecked
        }:
            await self._bus.create_topics(new, self._partitions)
            for name in new:
                del self._unchecked[name]
