"""Settings, errors and the owner thread that all Kafka clients share."""

import asyncio
import logging
import queue
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from operator import methodcaller
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from confluent_kafka import TopicPartition as KafkaPartition
from confluent_kafka.admin import AdminClient
from tenacity import Retrying, retry_if_exception, stop_after_delay, wait_exponential

from codeconvoy.schemas.errors import BusError, Forbidden, Unavailable
from codeconvoy.schemas.topics import MAX_LETTER_BYTES, PARTITIONER
from codeconvoy.workers.runtime.bus.kafka.retriable import UNANSWERED, is_retriable
from codeconvoy.workers.runtime.bus.protocol import Committed, Record, TopicPartition
from codeconvoy.workers.runtime.bus.record_limits import key_text

type Settings = dict[str, Any]

_LOG = logging.getLogger(__name__)

_BACKOFF = wait_exponential(0.05, max=0.5, exp_base=1.5)
_LEADERS_SECONDS = 1.0
PATIENCE_SECONDS = 8.0
"""The seconds that a broker may take to answer a command if no connection error is known."""
RETRY_SECONDS = 60.0
"""The seconds for which errors are retried. A busy broker is slow to lead a new fleet's partitions."""
GROUP_REQUEST_SECONDS = 3_600.0
"""The `request_timeout` of an admin request to a group's coordinator. The caller limits its wait itself: if
a request times out before the coordinator is found, librdkafka aborts the process (2.16, its issue 4605)."""

_ALL = {
    # A client also asks for metadata as soon as a request fails, or needs an unknown leader.
    "topic.metadata.refresh.interval.ms": 60_000,
    # The wait doubles with each attempt. A broker that was restarted is found again within two seconds
    # (default: ten); one that is down does not cause many attempts and errors a second.
    "reconnect.backoff.max.ms": 2_000,
    # A new client also waits half of this before it connects to a broker that the bootstrap server named.
    "reconnect.backoff.ms": 20,
    "logger": _LOG,
}
DENIED = (
    KafkaError.TOPIC_AUTHORIZATION_FAILED,
    KafkaError.GROUP_AUTHORIZATION_FAILED,
    KafkaError.CLUSTER_AUTHORIZATION_FAILED,
)
"""The broker's errors for a missing authorization."""
_CONSUMER = {
    "queued.max.messages.kbytes": 8_192,
    "fetch.queue.backoff.ms": 20,
    # A new record ends the wait at once. Empty fetches are the main cost of an idle fleet, but a partition
    # that is assigned, resumed or sought has to wait for the pending one.
    "fetch.wait.max.ms": 1_000,
}
_READER = {
    # A seek waits for the response to the last fetch. At the end of a log the broker delays that response
    # by this long, and the caller waits. So the setting for consumers does not apply.
    "fetch.wait.max.ms": 10,
    "queued.min.messages": 200,
}
_CLASSIC = {"session.timeout.ms": 9_000, "heartbeat.interval.ms": 2_000}
"""A killed worker's partitions are reassigned after nine seconds. With `group.protocol=consumer` the
broker sets these (`group.consumer.session.timeout.ms`), and refuses clients that do."""
_MEMBER = {
    # The longest delay until a new topic or partition is discovered. No failed request reveals those.
    "topic.metadata.refresh.interval.ms": 10_000,
    # Otherwise a client that has lost all brokers takes them for gone, and waits for ever for the one that it
    # remembers as its group's coordinator. The other clients ask the bootstrap servers again: see
    # `KafkaConsumer` for what becomes of one that doesn't.
    "metadata.recovery.strategy": "none",
}
_CONSUMER_RULES = {
    "enable.auto.commit": False,
    "enable.auto.offset.store": False,
    "auto.offset.reset": "error",
}
_PRODUCER = {
    "linger.ms": 5,  # as Java's clients: with 1 ms a broker needs twice the CPU for each record
    "message.max.bytes": MAX_LETTER_BYTES,
    "compression.type": "zstd",
    "delivery.timeout.ms": 10_000,
}
_PRODUCER_RULES = {"partitioner": PARTITIONER, "enable.idempotence": True, "acks": "all"}
# What librdkafka's documentation gives to one kind of client only. The other kind would log a warning.
_CONSUMERS_ONLY = (
    *("auto.", "check.crcs", "consume.", "coordinator.query.", "enable.auto.", "enable.partition.eof"),
    *("fetch.", "group.", "heartbeat.", "isolation.level", "max.partition.", "max.poll.", "offset."),
    *("partition.assignment.", "queued.", "session.", "share."),
)
_PRODUCERS_ONLY = (
    *("acks", "batch.", "compression.", "delivery.", "enable.gapless.", "enable.idempotence", "linger."),
    *("message.send.", "message.timeout.", "partitioner", "produce.", "queue.buffering.", "queuing."),
    *("request.required.", "request.timeout.", "retries", "sticky.", "transaction.", "transactional."),
)


def consumer_settings(overrides: Mapping[str, str], group: str, client_id: str) -> Settings:
    """Return librdkafka's settings for a member of a consumer group: the defaults, with `overrides`.

    Settings that correctness depends on, such as `enable.auto.commit=false`, can't be overridden.
    """
    rules: Settings = dict(_CONSUMER_RULES)
    tunable: Settings = {**_ALL, **_CONSUMER, **_MEMBER}
    if overrides.get("group.protocol", "classic") == "classic":
        tunable |= _CLASSIC
        if "session.timeout.ms" in overrides:  # which may be much shorter
            tunable["heartbeat.interval.ms"] = 1_000
        rules["partition.assignment.strategy"] = "cooperative-sticky"
    return {**tunable, **_for_consumers(overrides), **rules, "group.id": group, "client.id": client_id}


def reader_settings(overrides: Mapping[str, str]) -> Settings:
    free = {name: value for name, value in _for_consumers(overrides).items() if name != "group.protocol"}
    return {**_ALL, **_CONSUMER, **free, **_READER, **_CONSUMER_RULES, "group.id": "convoy-reader"}


def producer_settings(overrides: Mapping[str, str], client_id: str) -> Settings:
    """Return librdkafka's settings for a producer: the defaults, with `overrides`.

    Idempotence, `acks=all` and the partitioner can't be overridden.
    """
    return {**_ALL, **_PRODUCER, **_for_producers(overrides), **_PRODUCER_RULES, "client.id": client_id}


def admin_settings(overrides: Mapping[str, str]) -> Settings:
    return {**_ALL, **_for_producers(overrides)}


def _for_consumers(overrides: Mapping[str, str]) -> Settings:
    return {name: value for name, value in overrides.items() if not name.startswith(_PRODUCERS_ONLY)}


def _for_producers(overrides: Mapping[str, str]) -> Settings:
    return {name: value for name, value in overrides.items() if not name.startswith(_CONSUMERS_ONLY)}


class Complaints:
    """A Kafka client's `error_cb`, which keeps the last error in order to explain a failed request.

    Some causes, such as a wrong password, are reported only to this callback.
    """

    def __init__(self, settings: Mapping[str, Any], answer_seconds: float = PATIENCE_SECONDS) -> None:
        self._servers = settings.get("bootstrap.servers")
        self._answer_seconds = answer_seconds
        self._reason = ""
        self._was_answered = False

    def __call__(self, error: KafkaError) -> None:
        # "All brokers are down" follows the reason for it, and would hide it.
        if error.code() != KafkaError._ALL_BROKERS_DOWN:
            self._reason = error.str()

    def ask[T](self, client: AdminClient | Consumer, question: Callable[[], T], subject: str = "") -> T:
        """Call `question`, which sends a request to the broker through `client`, and return its result.

        Retriable errors are retried for `RETRY_SECONDS`, unless the broker seems to be unreachable.

        Raises:
            Unavailable: the broker can't be reached, does not answer, or refuses.
        """
        began = time.monotonic()

        def answer() -> T:
            try:
                result = question()
            except KafkaException as error:
                if error.args[0].code() not in UNANSWERED:
                    self._note_answer(client)
                    raise
                client.poll(0.0)  # serves error_cb
                if time.monotonic() - began >= self._silence_limit():
                    raise self.unavailable(error.args[0], subject) from error
                raise
            self._note_answer(client)
            return result

        try:
            return persist(answer, RETRY_SECONDS)
        except KafkaException as error:
            raise self.unavailable(error.args[0], subject) from error

    def _note_answer(self, client: AdminClient | Consumer) -> None:
        """Forget connection errors from before an answer, also those that the client has not reported yet."""
        client.poll(0.0)
        self._reason = ""
        self._was_answered = True

    def _has_timed_out(self) -> bool:
        return "timed out" in self._reason.lower()  # librdkafka gives a refused connection the same code

    def _is_only_slow(self) -> bool:
        """Return whether the broker is silent on this machine. A wrong port or password is refused there."""
        return str(self._servers).startswith("127.0.0.1:") and (not self._reason or self._has_timed_out())

    def _silence_limit(self) -> float:
        """Seconds until a silent broker is given up. If it has answered before, address and credentials are
        right: it is busy, or the client is about to reconnect."""
        if self._has_timed_out():
            return max(self._answer_seconds, PATIENCE_SECONDS)
        if self._was_answered:
            if self._reason:
                return PATIENCE_SECONDS
            return RETRY_SECONDS
        if self._reason:
            return 0.0
        return self._answer_seconds

    def unavailable(self, error: KafkaError, subject: str = "") -> Unavailable:
        """Turn Kafka's error into an `Unavailable` (or `Forbidden`) with a reason and a remedy for the user.

        `subject` names the requested resource or action, such as `creating topics`.
        """
        service = f"Kafka at {self._servers}"
        if error.code() in DENIED:
            remedy = "Grant the right: `convoy acl` lists what each process needs"
            return Forbidden(service, f"{subject or 'this user'}: {error.str()}", remedy)
        reason = f"{subject}: {error.str()}".removeprefix(": ")
        if error.code() not in UNANSWERED:
            kind = Forbidden if error.code() == KafkaError.POLICY_VIOLATION else Unavailable
            return kind(service, reason, "See the broker's log, and `convoy doctor`")
        remedy = "Check the address, the credentials and that the broker runs"
        if self._is_only_slow():
            remedy = "This machine may be too busy. Try again when its load is lower"
        return Unavailable(service, self._reason or reason, remedy)


def persist[T](call: Callable[[], T], seconds: float) -> T:
    """Repeat a call until it succeeds, its error is not retriable, or `seconds` are over.

    Raises:
        KafkaException: the last failure.
    """
    retriable = retry_if_exception(lambda e: isinstance(e, KafkaException) and is_retriable(e.args[0]))
    return Retrying(retry=retriable, stop=stop_after_delay(seconds), wait=_BACKOFF, reraise=True)(call)


def raise_errors(partitions: list[KafkaPartition]) -> list[KafkaPartition]:
    """Raise a KafkaException if one of the partitions in a response has an error; otherwise return them."""
    for partition in partitions:
        if partition.error is not None:
            raise KafkaException(partition.error)
    return partitions


def as_bus_error(error: KafkaError) -> BusError:
    """Wrap a Kafka error from which the client can't recover by itself in a `BusError`."""
    return BusError(f"{error.name()}: {error.str()}")


# For a header whose name is not UTF-8, confluent-kafka (2.16) returns a value and sets an exception as well.
# CPython reports that as a SystemError, but not in code that it has specialised: `message.headers()` would
# then kill the process, again after each restart. A call from C is always checked.
_read_headers = methodcaller("headers")


def _headers(message: Message[bytes, bytes]) -> dict[str, bytes]:
    """Return a message's headers; none if a name is not UTF-8, which only foreign records have."""
    try:
        headers = _read_headers(message)
    except SystemError:
        return {}
    if not headers:
        return {}
    pairs = headers.items() if isinstance(headers, dict) else headers
    return {name: value if isinstance(value, bytes) else b"" for name, value in pairs}


def as_record(message: Message[bytes, bytes]) -> Record:
    topic = message.topic()
    partition = message.partition()
    offset = message.offset()
    # The client's types allow for None: a message without error has all three.
    assert topic is not None
    assert partition is not None
    assert offset is not None
    return Record(
        topic=topic,
        partition=partition,
        offset=offset,
        key=key_text(message.key()),
        value=message.value() or b"",
        headers=_headers(message),
        timestamp=message.timestamp()[1],
    )


def find_leaders(client: Consumer | Producer, topic: str) -> None:
    """Make a client ask now which brokers lead a topic's partitions.

    By itself, a consumer that is given a partition asks at its next full second. A producer writes nothing
    without a producer id: it asks for one with this answer, or half a second later.
    """
    with suppress(KafkaException):  # the read or write that follows reports what is wrong
        # The first answer may come on the connection to the bootstrap server, which is closed then.
        for _ in range(2):
            client.list_topics(topic, _LEADERS_SECONDS)


def as_kafka(partition: TopicPartition, offset: int | None = None) -> KafkaPartition:
    if offset is None:
        return KafkaPartition(partition.topic, partition.partition)
    return KafkaPartition(partition.topic, partition.partition, offset)


def as_offsets(offsets: Mapping[TopicPartition, Committed]) -> list[KafkaPartition]:
    return [
        KafkaPartition(at.topic, at.partition, committed.offset, committed.metadata)
        for at, committed in offsets.items()
    ]


def from_kafka(partition: KafkaPartition) -> TopicPartition:
    return TopicPartition(partition.topic, partition.partition)


class OwnerThread:
    """The one thread that may call a confluent-kafka Consumer, with a queue of the calls that wait for it.

    A request made with `nested=False` (poll, close) never runs inside another request. All other requests are
    also served while a poll has nothing to do, or a rebalance callback waits for its listener.
    """

    def __init__(self, name: str) -> None:
        self._requests: queue.SimpleQueue[tuple[Callable[[], None], bool] | None] = queue.SimpleQueue()
        self._deferred: deque[Callable[[], None]] = deque()
        self._lock = threading.Lock()
        self._stopped = False
        # The thread logs in the context of the client's creator.
        run = partial(copy_context().run, self._run)
        self._thread = threading.Thread(target=run, name=name, daemon=True)
        self._thread.start()

    def call[T](self, work: Callable[[], T], *, nested: bool = True) -> Future[T]:
        """Queue `work` for the Kafka consumer's own thread, and return a future of its result."""
        future: Future[T] = Future()

        def run() -> None:
            try:
                result = work()
            except BaseException as error:  # noqa: BLE001 - handed to the caller, all of it
                future.set_exception(error)
            else:
                future.set_result(result)

        with self._lock:
            if self._stopped:
                raise BusError("this client is closed")
            self._requests.put((run, nested))
        return future

    async def run[T](self, work: Callable[[], T], *, nested: bool = True) -> T:
        """Run `work` on the thread, and await its result. Cancelling the caller does not stop the work."""
        return await asyncio.shield(asyncio.wrap_future(self.call(work, nested=nested)))

    def serve_waiting(self) -> None:
        """Run the queued calls that may be nested, so that a long poll does not hold them up.

        Call this only on the consumer's own thread, from within another request.
        """
        while not self._requests.empty():
            self._serve_one()

    def serve_until(self, done: Future[Any]) -> None:
        """Run queued calls that may be nested, such as commits, until the future `done` has a result.

        Call this only on the consumer's own thread, from within a rebalance callback.
        """
        done.add_done_callback(lambda _: self._requests.put(None))
        while not done.done():
            self._serve_one()

    def stop(self) -> None:
        """End the thread after all earlier requests. Call it on the thread, within its last request."""
        with self._lock:
            self._stopped = True

    def _serve_one(self) -> None:
        request = self._requests.get()
        if request is None:
            return
        run, nested = request
        if nested:
            run()
        else:
            self._deferred.append(run)

    def _run(self) -> None:
        while not self._stopped or self._deferred or not self._requests.empty():
            if self._deferred:
                self._deferred.popleft()()
            elif (request := self._requests.get()) is not None:
                request[0]()
