"""Creates the queue of a role when its first task is dispatched.

Most roles are never used, and each queue costs a broker's partitions and start-up time.
"""

from collections.abc import Iterable, Sequence

from codeconvoy.schemas.queues import split_queue
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.protocol import Bus, Outgoing


class Queues:
    """Creates the Kafka topic for a role's tasks, in any pool, before the first task is written to it."""

    def __init__(self, bus: Bus, topics: Topics, roles: Sequence[str]) -> None:
        self._bus = bus
        self._topics = topics
        self._roles = roles
        self._checked: set[str] = set()

    async def create_for(self, outputs: Iterable[Outgoing]) -> None:
        """Create the missing queues that these records go to.

        Raises:
            Unavailable: the broker can't be reached, or refuses.
        """
        topics = self._topics
        unchecked = {output.topic for output in outputs} - self._checked
        queues = tuple(
            queue for queue in map(topics.queue_in, unchecked) if split_queue(queue)[0] in self._roles
        )
        if names := set(map(topics.tasks, queues)):
            new = {topic.name: topic.config for topic in topics.settings(queues) if topic.name in names}
            await self._bus.create_topics(new, topics.partitions)
        self._checked |= unchecked
