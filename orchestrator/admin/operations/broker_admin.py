"""A blocking Kafka admin client for operators' commands: lists, inspects and deletes topics and groups."""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from typing import Any

from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient, ConfigResource  # type: ignore[attr-defined]

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.bus.kafka.client import (
    DENIED,
    GROUP_REQUEST_SECONDS,
    admin_settings,
    as_kafka,
    persist,
)
from codeconvoy.workers.runtime.bus.protocol import TopicPartition

SECONDS = 10.0
_FIRST_LOOKUP_SECONDS = 1.0
type Describe = Callable[[AdminClient], Mapping[str, Future[Any]]]


class BrokerAdmin:
    """A Kafka admin client. Each call blocks, for little longer than the timeout `seconds`.

    They raise `Unavailable` if the broker does not answer, or refuses.
    """

    def __init__(self, settings: Mapping[str, str], seconds: float = SECONDS) -> None:
        """`settings` are those of `KafkaBus`."""
        self._settings = admin_settings(settings)
        self._seconds = seconds

    def _ask[T](self, question: Callable[[AdminClient], T]) -> T:
        """Ask the broker, again after a retriable error, each time with a new client that is connected.

        A client that is still connecting may lose a request about a group.
        """

        def attempt() -> T:
            client = AdminClient(self._settings)
            client.list_topics(timeout=self._seconds)
            return question(client)

        try:
            return persist(attempt, self._seconds)
        except (KafkaException, TimeoutError) as error:
            raise _unavailable(error) from error

    def _wait_for_coordinator(self, group: str) -> None:
        """Return when a group's coordinator has answered or refused.

        A new cluster has no coordinator until it has created its offsets topic. librdkafka (2.16) looks for
        one for a third of a second, and then leaves the request unanswered. So the request is repeated.
        """
        seconds = _FIRST_LOOKUP_SECONDS

        def ask(client: AdminClient) -> None:
            nonlocal seconds
            futures = client.describe_consumer_groups([group], request_timeout=GROUP_REQUEST_SECONDS)
            if not wait(futures.values(), seconds).done:
                seconds *= 2
                raise KafkaException(KafkaError(KafkaError._TIMED_OUT, "it does not answer"))

        self._ask(ask)

    def members(self, groups: Sequence[str]) -> Mapping[str, int]:
        """Return how many processes are in each of the groups. The embedded broker does not support this."""

        def ask(client: AdminClient) -> Mapping[str, int]:
            futures = client.describe_consumer_groups(list(groups), request_timeout=GROUP_REQUEST_SECONDS)
            return {group: len(self._result(future).members) for group, future in futures.items()}

        if groups:  # the client refuses an empty list
            self._wait_for_coordinator(groups[0])
            return self._ask(ask)
        return {}

    def allowed_on_topics(self, topics: Sequence[str]) -> Mapping[str, frozenset[str]]:
        """Return the operations, by Kafka's upper-case names, that this user may perform on each existing
        topic. A hidden topic has none."""
        named = TopicCollection(list(topics))
        return self._allowed(
            lambda client: client.describe_topics(
                named, include_authorized_operations=True, request_timeout=self._seconds
            )
        )

    def allowed_on_groups(self, groups: Sequence[str]) -> Mapping[str, frozenset[str]]:
        """Return the operations that this user may perform on each consumer group, even if it does not exist
        yet."""
        named = list(groups)
        self._wait_for_coordinator(named[0])
        return self._allowed(
            lambda client: client.describe_consumer_groups(
                named, include_authorized_operations=True, request_timeout=GROUP_REQUEST_SECONDS
            )
        )

    def _allowed(self, describe: Describe) -> Mapping[str, frozenset[str]]:
        def ask(client: AdminClient) -> Mapping[str, frozenset[str]]:
            allowed = {}
            for name, future in describe(client).items():
                try:
                    operations = self._result(future).authorized_operations or ()
                except KafkaException as error:
                    if (code := error.args[0].code()) == KafkaError.UNKNOWN_TOPIC_OR_PART:
                        continue
                    if code not in DENIED:
                        raise
                    operations = ()
                allowed[name] = frozenset(operation.name for operation in operations)
            return allowed

        return self._ask(ask)

    def settings(self, topics: Sequence[str]) -> Mapping[str, Mapping[str, str]]:
        """Return the settings of topics, without those that this user may not read."""

        def ask(client: AdminClient) -> Mapping[str, Mapping[str, str]]:
            asked = [ConfigResource(ConfigResource.Type.TOPIC, name) for name in topics]
            return {
                resource.name: {name: str(entry.value) for name, entry in entries.items()}
                for resource, future in client.describe_configs(asked, request_timeout=self._seconds).items()
                if (entries := self._result(future, *DENIED)) is not None
            }

        if topics:
            return self._ask(ask)
        return {}

    def protocol_version(self) -> str:
        """Return the version of Kafka that a broker speaks, such as `3.6-IV2`.

        It is empty if the broker does not tell: Kafka 4 and other products lack the setting, and this user
        may not be allowed to read it.
        """

        def ask(client: AdminClient) -> str:
            broker = min(client.list_topics(timeout=self._seconds).brokers, default=0)
            asked = ConfigResource(ConfigResource.Type.BROKER, str(broker))
            [future] = client.describe_configs([asked], request_timeout=self._seconds).values()
            entry = (self._result(future, *DENIED) or {}).get("inter.broker.protocol.version")
            return str(entry.value or "") if entry else ""

        return self._ask(ask)

    def topics(self, prefix: str) -> Sequence[str]:
        """Return the topics with this prefix, sorted."""
        names = self._ask(lambda client: client.list_topics(timeout=self._seconds).topics)
        return sorted(name for name in names if name.startswith(prefix))

    def groups(self, prefix: str) -> Sequence[str]:
        """Return the consumer groups with this prefix, sorted."""
        listing = self._ask(
            lambda client: self._result(client.list_consumer_groups(request_timeout=self._seconds))
        )
        return sorted(group.group_id for group in listing.valid if group.group_id.startswith(prefix))

    def delete(self, topics: Sequence[str], groups: Sequence[str]) -> None:
        """Delete topics and groups; missing ones count as deleted. Those that were deleted before one
        failed stay deleted."""
        self._ask(lambda client: self._delete(client, topics, groups))

    def cut(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Delete the records below an offset in each of these partitions."""

        def ask(client: AdminClient) -> None:
            asked = [as_kafka(at, offset) for at, offset in offsets.items()]
            for future in client.delete_records(asked, request_timeout=self._seconds).values():
                self._result(future)

        if offsets:
            self._ask(ask)

    def _delete(self, client: AdminClient, topics: Sequence[str], groups: Sequence[str]) -> None:
        if topics:
            for future in client.delete_topics(list(topics), request_timeout=self._seconds).values():
                self._result(future, KafkaError.UNKNOWN_TOPIC_OR_PART)
        if groups:
            futures = client.delete_consumer_groups(list(groups), request_timeout=GROUP_REQUEST_SECONDS)
            for future in futures.values():
                self._result(future, KafkaError.GROUP_ID_NOT_FOUND)

    def _result(self, future: Future[Any], *ignored: int) -> Any:
        """Return the broker's answer; None if it is an error with one of the `ignored` codes."""
        try:
            return future.result(self._seconds + 5)
        except KafkaException as error:
            if error.args[0].code() in ignored:
                return None
            raise


def _unavailable(error: Exception) -> Unavailable:
    reason = error.args[0].str() if isinstance(error, KafkaException) else "it does not answer"
    return Unavailable("Kafka", reason, "Check that the broker runs, and that this user may do this")
