"""Detects a consumer group in which no member got a partition.

The brokers of a cluster learn of a new topic one after the other. Under the classic protocol, a group's
leader assigns the partitions that the group's coordinator knows, which may be none yet. If the leader
already had the topic's metadata from another broker, it sees no change later, and never rebalances
(librdkafka 2.16).
"""

import logging
import time

from confluent_kafka import ConsumerGroupState, KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, ConsumerGroupDescription  # type: ignore[attr-defined]

from codeconvoy.workers.runtime.bus.kafka.client import GROUP_REQUEST_SECONDS, Settings, admin_settings
from codeconvoy.workers.runtime.bus.kafka.retriable import is_retriable

ASK_SECONDS = 5.0
"""The minimum seconds between two checks, and before the first."""
_ANSWER_SECONDS = 5.0

logger = logging.getLogger(__name__)


class AssignmentCheck:
    """Decides whether a member without partitions has to rejoin its group.

    If a group has more members than partitions, some members get none. Those must not rejoin.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._asked_at = time.monotonic()
        self._checked_generation = -1

    def needs_rebalance(self, generation: int) -> bool:
        """Return whether the group is stable and no member has a partition; false if no check is due."""
        if generation < 0 or generation == self._checked_generation:
            return False
        if time.monotonic() - self._asked_at < ASK_SECONDS:
            return False
        try:
            group = self._describe_group()
        except KafkaException as error:
            logger.debug("failed to describe the consumer group: %s", error)
            if not is_retriable(error.args[0]):  # the mock broker can't describe a group
                self._checked_generation = generation
            return False
        finally:
            self._asked_at = time.monotonic()
        if group.state != ConsumerGroupState.STABLE:
            return False
        if any(member.assignment.topic_partitions for member in group.members):
            self._checked_generation = generation
            return False
        return True

    def _describe_group(self) -> ConsumerGroupDescription:
        name = self._settings["group.id"]
        admin = AdminClient(admin_settings(self._settings))
        try:
            answers = admin.describe_consumer_groups([name], request_timeout=GROUP_REQUEST_SECONDS)
            group: ConsumerGroupDescription = answers[name].result(_ANSWER_SECONDS)
        except TimeoutError as error:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT)) from error
        finally:
            del admin  # a traceback would keep the client, with its threads and its request
        return group
