"""Checks whether a client still reaches its broker."""

import time

from confluent_kafka import Consumer as Client
from confluent_kafka import KafkaError, KafkaException

from codeconvoy.workers.runtime.bus.kafka.client import Settings

ASK_SECONDS = 5.0
"""The seconds between two checks of whether a client reaches a broker."""
ANSWER_SECONDS = 1.0
"""The seconds that one check may take."""
QUIET_FACTOR = 6
"""The factor on `ASK_SECONDS` if the last check has succeeded and no result is urgent."""
UNANSWERED = 3
"""The consecutive failed checks after which a client is replaced, if a new client reaches the broker."""
RECONNECT_SECONDS = 2.0
"""The longest pause of a client between two attempts to connect: `reconnect.backoff.max.ms`."""


class BrokerCheck:
    """Checks periodically whether one client reaches its broker."""

    def __init__(self, settings: Settings, topic: str) -> None:
        self._settings = settings
        self._topic = topic
        self._asked_at = time.monotonic()
        self._unanswered = 0
        self._fetch_seconds = float(settings.get("fetch.wait.max.ms", 0)) / 1000
        """A broker answers in order, so a request may wait this long behind a fetch."""
        self.is_down = False
        """Whether no client got an answer at the last check."""
        self.is_stranded = False
        """Whether the client makes no connection to a broker that a new client reaches."""

    def note_answer(self) -> None:
        self._asked_at = time.monotonic()
        self._unanswered = 0
        self.is_down = False
        self.is_stranded = False

    def find_failure(self, client: Client, is_urgent: bool) -> KafkaError | None:
        """Check the client if a check is due. Return the error if the client has to be replaced.

        A client that got metadata without any broker, as the only broker sends it while it starts or is
        fenced after a freeze, may never look for one again: it reads nothing, and reports no error
        (librdkafka 2.16, its issue 5301). Only a new client helps. But while no client reaches the broker, a
        new one is no help, and with the old one all work in progress would be given up.
        """
        is_quiet = not (is_urgent or self.is_down or self._unanswered)
        if time.monotonic() - self._asked_at <= ASK_SECONDS * (QUIET_FACTOR if is_quiet else 1):
            return None
        error = self.ask(client, self._fetch_seconds)
        self.is_down = error is not None and not self._is_new_client_answered()
        if _lacks_connection(error) and not self.is_down:
            error = self.ask(client, RECONNECT_SECONDS)  # the broker may have come back only now
            self.is_stranded = _lacks_connection(error)
        if error is None or self.is_down:
            self._unanswered = 0
        else:
            self._unanswered += 1
        self._asked_at = time.monotonic()
        if self.is_stranded or self._unanswered >= UNANSWERED:
            return error
        return None

    def ask(self, client: Client, behind: float = 0.0) -> KafkaError | None:
        """Ask the broker for a topic's metadata. Return the error if that fails, and otherwise None.

        `behind` adds seconds to the timeout, for a request that waits behind a pending fetch.
        """
        try:
            metadata = client.list_topics(self._topic, timeout=ANSWER_SECONDS + behind)
        except KafkaException as error:
            kafka_error: KafkaError = error.args[0]
            return kafka_error
        if not metadata.brokers:
            return KafkaError(KafkaError._TRANSPORT, "the metadata lists no broker")
        return None

    def _is_new_client_answered(self) -> bool:
        client = Client(self._settings)  # without a subscription it joins no group
        try:
            return self.ask(client) is None
        finally:
            client.close()


def _lacks_connection(error: KafkaError | None) -> bool:
    """A request that was sent to a slow broker fails with `_TIMED_OUT` instead."""
    return error is not None and error.code() == KafkaError._TRANSPORT
