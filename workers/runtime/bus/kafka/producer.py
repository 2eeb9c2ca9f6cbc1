"""A producer on Kafka.

The producer is idempotent, and waits for all in-sync replicas. Each record is acknowledged, or reported as
not acknowledged after `delivery.timeout.ms`, during which librdkafka retries it. Delivery reports come on a
thread of its own. That thread also destroys the client, which blocks until librdkafka's threads have ended.
A client that is only dropped is destroyed wherever its last reference goes, which may be the event loop.
"""

import asyncio
import logging
import threading
from collections import deque
from collections.abc import Sequence
from functools import cached_property
from queue import SimpleQueue
from typing import override

from confluent_kafka import KafkaError, KafkaException, Message
from confluent_kafka import Producer as Client

from codeconvoy.schemas.errors import BusError, ConvoyError, Refused
from codeconvoy.workers.runtime.bus.kafka.client import Complaints, Settings, find_leaders
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Producer
from codeconvoy.workers.runtime.bus.record_limits import check_limits, key_bytes

_ANY_PARTITION = -1
_POLL_SECONDS = 0.1
_FULL_SECONDS = 0.05
_DESTROY_SECONDS = 5.0
"""How long `close` waits for the client to be destroyed. After that, the thread continues unobserved."""
_REFUSALS = (
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.RECORD_LIST_TOO_LARGE,
    KafkaError.INVALID_RECORD,
    KafkaError.INVALID_TIMESTAMP,
    KafkaError.UNSUPPORTED_FOR_MESSAGE_FORMAT,
)
"""The error codes with which the broker permanently rejects a record.

The broker rejects a whole batch, but a batch of several records is below every topic's size limit.
"""

logger = logging.getLogger(__name__)


class _PendingWrite:
    """Records that are written together, and the future of their acknowledgement."""

    def __init__(self, count: int, answers: _Answers) -> None:
        self.answer: asyncio.Future[KafkaError | None] = asyncio.get_running_loop().create_future()
        self._answers = answers
        self._left = count
        self._error: KafkaError | None = None
        self.topic = ""
        """The topic of the record that was not written."""
        self._lock = threading.Lock()

    def report(self, error: KafkaError | None, message: Message[bytes, bytes] | None = None) -> None:
        """Note the delivery result of one record. Called on any thread."""
        with self._lock:
            # A refusal is for good, all else may pass.
            if error is not None and (self._error is None or error.code() in _REFUSALS):
                self._error = error
                self.topic = (message and message.topic()) or ""
            self._left -= 1
            if not self._left:
                self._answers.put(self)

    def resolve(self) -> None:
        """Complete the future `answer` with the write's error, or None. Call this on the event loop."""
        if not self.answer.done():
            self.answer.set_result(self._error)


class _Answers:
    """Completes the futures of finished writes on the event loop, and wakes the loop once for several."""

    def __init__(self) -> None:
        self._ended: deque[_PendingWrite] = deque()
        self._is_waking = False

    def put(self, pending: _PendingWrite) -> None:
        """Have the event loop complete the future of a finished write. Any thread may call this."""
        self._ended.append(pending)
        if not self._is_waking:
            self._is_waking = True
            pending.answer.get_loop().call_soon_threadsafe(self._resolve_all)

    def _resolve_all(self) -> None:
        self._is_waking = False  # first: a write that is put later wakes the loop again
        while self._ended:
            self._ended.popleft().resolve()


class KafkaProducer(Producer):
    """Writes records, for any number of tasks at once."""

    def __init__(self, settings: Settings) -> None:
        self._answers = _Answers()
        self._complaints = Complaints(settings)
        self._settings = {**settings, "error_cb": self._complaints}
        self._unserved: SimpleQueue[str] = SimpleQueue()
        """A topic of each write, so that the thread polls only when needed. An empty one ends the thread."""
        self.client_id: str = settings["client.id"]
        self.is_closed = False
        self._clients: list[Client] = []
        """The current client, and those that it has replaced after a fatal error."""
        self._is_drained = threading.Event()
        self._thread = threading.Thread(target=self._run, name="kafka-producer", daemon=True)
        self._thread.start()

    @cached_property
    def _producer(self) -> Client:
        """The client, which is created at the first write because its threads cost CPU even when idle."""
        return self._new_client()

    def _new_client(self) -> Client:
        self._clients.append(client := Client(self._settings))
        return client

    @override
    async def write(self, outputs: Sequence[Outgoing]) -> None:
        check_limits(outputs, None)
        if self.is_closed:
            raise BusError("this client is closed")
        if not outputs:
            return
        pending = _PendingWrite(len(outputs), self._answers)
        client = self._producer
        for number, output in enumerate(outputs):
            try:
                await self._produce(client, output, pending)
            except KafkaException as error:
                for _ in outputs[number:]:
                    pending.report(error.args[0])
                break
        self._unserved.put(outputs[0].topic)
        if (problem := await pending.answer) is not None:
            raise self._as_error(client, problem, pending.topic)

    @override
    async def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            self._unserved.put("")
            await asyncio.to_thread(self._wait_for_thread)

    def _wait_for_thread(self) -> None:
        self._is_drained.wait()
        self._thread.join(_DESTROY_SECONDS)
        if self._thread.is_alive():
            logger.warning("closing producer %s timed out after %.0f s", self.client_id, _DESTROY_SECONDS)

    async def _produce(self, client: Client, output: Outgoing, pending: _PendingWrite) -> None:
        while True:
            try:
                partition = _ANY_PARTITION if output.partition is None else output.partition
                client.produce(
                    output.topic,
                    output.value,
                    key_bytes(output.key),
                    partition,
                    headers=list(output.headers.items()),
                    on_delivery=pending.report,
                )
                return
            except BufferError:  # the client's queue is full: wait until some of it is delivered
                self._unserved.put(output.topic)
                await asyncio.sleep(_FULL_SECONDS)
            if self.is_closed:
                raise BusError("this client is closed")

    def _as_error(self, client: Client, problem: KafkaError, topic: str) -> ConvoyError:
        if problem.code() in _REFUSALS:
            return Refused(problem.str())
        is_fatal = problem.fatal() or problem.code() == KafkaError._FATAL
        if is_fatal and client is self._producer and not self.is_closed:
            # Such a client writes nothing any more. What it had begun its thread still sees to an end.
            self._producer = self._new_client()
        return self._complaints.unavailable(problem, f"writing {topic}" if topic else "")

    def _run(self) -> None:
        try:
            self._serve()
        finally:
            self._is_drained.set()
        for client in self._clients:
            client.close()

    def _serve(self) -> None:
        known = None
        while topic := self._unserved.get():
            client = self._producer
            if client is not known and len(client):
                find_leaders(client, topic)
                known = client
            while len(client):
                client.poll(_POLL_SECONDS)
