"""The bus on Kafka.

It also runs on librdkafka's mock cluster (`embedded=True`), which chooses the partition count itself.
"""

import asyncio
import logging
import time
from collections.abc import Mapping, Sequence
from typing import override

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, TopicMetadata  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic

from codeconvoy.schemas.topics import OPTIONAL_SETTINGS
from codeconvoy.workers.runtime.bus.kafka.client import (
    PATIENCE_SECONDS,
    RETRY_SECONDS,
    Complaints,
    admin_settings,
    consumer_settings,
    producer_settings,
)
from codeconvoy.workers.runtime.bus.kafka.consumer import KafkaConsumer
from codeconvoy.workers.runtime.bus.kafka.producer import KafkaProducer
from codeconvoy.workers.runtime.bus.kafka.reader import KafkaReader
from codeconvoy.workers.runtime.bus.kafka.retriable import is_retriable
from codeconvoy.workers.runtime.bus.protocol import Bus, RebalanceListener

_METADATA_SECONDS = 5.0
_CREATE_SECONDS = 30.0
_POLL_SECONDS = 0.1
_REFUSED_SETTING = (KafkaError.POLICY_VIOLATION, KafkaError.INVALID_CONFIG, KafkaError.INVALID_REQUEST)
_LOG = logging.getLogger(__name__)

type Client = KafkaConsumer | KafkaProducer | KafkaReader


class KafkaBus(Bus):
    """Creates the consumers, producers and readers of one Kafka cluster, and closes them at the end.

    `settings` are librdkafka's (`bootstrap.servers`, `security.protocol`, `sasl.password`,
    `group.protocol`, …); they can't override the settings that correctness depends on. `answer_seconds` is
    how long the broker may take to answer if no connection error is known.
    """

    def __init__(
        self, settings: Mapping[str, str], *, embedded: bool = False, answer_seconds: float = PATIENCE_SECONDS
    ) -> None:
        self._settings = dict(settings)
        self._embedded = embedded
        self._answer_seconds = answer_seconds
        if embedded:  # the mock answers an empty fetch only after its whole wait, even if a record arrives
            self._settings.setdefault("fetch.wait.max.ms", "100")
        self._clients: list[Client] = []
        self._admin: AdminClient | None = None
        self._complaints = Complaints(settings, answer_seconds)

    @override
    def consumer(
        self,
        group: str,
        topics: Sequence[str],
        listener: RebalanceListener,
        client_id: str,
        outlasts_outages: bool = False,
    ) -> KafkaConsumer:
        settings = consumer_settings(self._settings, group, client_id)
        consumer = KafkaConsumer(settings, topics, listener, outlasts_outages)
        self._keep(consumer)
        return consumer

    @override
    def producer(self, client_id: str) -> KafkaProducer:
        producer = KafkaProducer(producer_settings(self._settings, client_id))
        self._keep(producer)
        return producer

    @override
    def reader(self) -> KafkaReader:
        reader = KafkaReader(self._settings, self._answer_seconds)
        self._keep(reader)
        return reader

    def _keep(self, client: Client) -> None:
        """Track a client until it is closed.

        A reference to a closed client would keep one of the process's roughly 1,000 thread-local storage
        slots.
        """
        self._clients = [known for known in self._clients if not known.is_closed]
        self._clients.append(client)

    @override
    async def partition_counts(self, topics: Sequence[str]) -> Mapping[str, int]:
        return await asyncio.to_thread(self._partition_counts, topics)

    @override
    async def create_topics(self, topics: Mapping[str, Mapping[str, str]], partitions: int) -> None:
        """Create topics. An embedded broker chooses the partition count itself."""
        await asyncio.to_thread(self._create_topics, topics, partitions)

    @override
    async def close(self) -> None:
        """Close all clients. Producers are last, since a consumer may write while it leaves its group."""
        order = sorted(self._clients, key=lambda client: isinstance(client, KafkaProducer))
        self._clients.clear()
        for client in order:
            await client.close()
        if self._admin is not None:
            await asyncio.to_thread(self._drop_admin)

    def _drop_admin(self) -> None:
        """Destroy the admin client, which blocks. If a thread still uses it, that thread does so later."""
        self._admin = None

    def _client(self) -> AdminClient:
        if self._admin is None:
            settings = admin_settings(self._settings)
            settings["error_cb"] = self._complaints
            self._admin = AdminClient(settings)
        return self._admin

    def _partition_counts(self, topics: Sequence[str]) -> dict[str, int]:
        known = self._list_topics()
        return {name: len(known[name].partitions) for name in topics if name in known}

    def _list_topics(self, *name: str) -> Mapping[str, TopicMetadata]:
        client = self._client()
        return self._complaints.ask(
            client, lambda: client.list_topics(*name, timeout=_METADATA_SECONDS).topics
        )

    def _create_topics(self, topics: Mapping[str, Mapping[str, str]], partitions: int) -> None:
        existing = self._partition_counts(list(topics))
        missing = {name: config for name, config in topics.items() if name not in existing}
        for name in missing if self._embedded else ():
            self._list_topics(name)  # asking for it creates it
        if missing and not self._embedded:
            left = dict(missing)
            self._complaints.ask(
                self._client(), lambda: self._create_left(left, partitions), "creating topics"
            )
        self._await_topics(list(missing))

    def _create_left(self, left: dict[str, Mapping[str, str]], partitions: int) -> None:
        """Create topics, and remove from `left` those that exist afterwards."""
        new = [NewTopic(name, num_partitions=partitions, config=dict(left[name])) for name in left]
        for name, created in self._client().create_topics(new, request_timeout=_CREATE_SECONDS).items():
            try:
                created.result()
            except KafkaException as error:
                if is_retriable(error.args[0]):
                    raise
                if error.args[0].code() in _REFUSED_SETTING and OPTIONAL_SETTINGS & left[name].keys():
                    _LOG.info("creating %s without its optional settings: %s", name, error.args[0].str())
                    left[name] = {key: left[name][key] for key in left[name].keys() - OPTIONAL_SETTINGS}
                    continue
                # Another process of the fleet, or an earlier attempt, may have created it.
                if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                    raise self._complaints.unavailable(error.args[0], f"creating topic {name}") from error
            del left[name]
        if left:
            self._create_left(left, partitions)

    def _await_topics(self, names: Sequence[str]) -> None:
        deadline = time.monotonic() + RETRY_SECONDS
        while len(counts := self._partition_counts(names)) < len(names):
            for name in set(names) - set(counts):
                error = self._list_topics(name)[name].error
                if error is not None and (not is_retriable(error) or time.monotonic() > deadline):
                    raise self._complaints.unavailable(error, f"topic {name}")
            time.sleep(_POLL_SECONDS)
