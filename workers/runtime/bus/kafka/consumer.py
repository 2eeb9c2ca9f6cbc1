"""A member of a consumer group on Kafka.

confluent-kafka restricts the use of a Consumer from several threads, so all calls run on one thread of its
own (`OwnerThread`). The consumer's callbacks are in `rebalances`.
"""

import asyncio
import logging
import struct
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import override

from confluent_kafka import Consumer as Client
from confluent_kafka import KafkaError, KafkaException, Message

from codeconvoy.schemas.errors import BusError, Fenced, Unavailable
from codeconvoy.workers.runtime.bus.kafka.assignment_check import AssignmentCheck
from codeconvoy.workers.runtime.bus.kafka.broker_check import ANSWER_SECONDS, BrokerCheck
from codeconvoy.workers.runtime.bus.kafka.client import (
    DENIED,
    OwnerThread,
    Settings,
    as_bus_error,
    as_kafka,
    as_offsets,
    as_record,
    from_kafka,
    raise_errors,
)
from codeconvoy.workers.runtime.bus.kafka.member_state import MemberState
from codeconvoy.workers.runtime.bus.kafka.rebalances import Rebalances
from codeconvoy.workers.runtime.bus.kafka.retriable import is_disconnect, is_retriable
from codeconvoy.workers.runtime.bus.protocol import (
    Committed,
    Consumer,
    RebalanceListener,
    Record,
    TopicPartition,
)
from codeconvoy.workers.runtime.bus.record_limits import check_limits

_SLICE_SECONDS = 0.02
"""The shortest wait for a record, in seconds."""
_IDLE_SLICE_SECONDS = 0.5
"""The longest wait for a record, in seconds. It can't be interrupted, so other requests wait, too."""
_BUSY_SLICE_SECONDS = 0.25
"""The longest wait while the caller has a task in flight, whose end leads to a commit."""
_IDLE_SHARE = 0.04
"""The wait for a record, as a fraction of the time since the last one. Longer waits save CPU."""
_IDLE_POLL_SECONDS = 2.0
"""A poll timeout of at least this many seconds means that the caller has no task in flight."""
_LEAVE_SECONDS = 5.0
_STRANDED_LEAVE_SECONDS = 0.5
"""A client without a broker gets no answer, and only has to run its callbacks."""
_LEFT_OVER = 1_000
"""Records that are fetched and dropped at a time while the member leaves."""
_COMMIT_SECONDS = 10.0
"""The seconds that a commit waits for its confirmation. Polls continue in the meantime."""

logger = logging.getLogger(__name__)


def generation(metadata: bytes) -> int:
    """Return the generation in librdkafka's serialised group metadata (`CGMDv2:`, then an int32); -1 before
    joining.

    Raises:
        BusError: another layout. Without the generation an unfenced commit could not be detected.
    """
    if not metadata.startswith(b"CGMDv2:") or len(metadata) < 11:
        raise BusError("This librdkafka serialises group metadata in a way that codeconvoy does not know")
    return int(struct.unpack_from("<i", metadata, 7)[0])


def _log_commit(error: KafkaError | None, _: object) -> None:
    """Log a refused commit quietly. Without this callback, librdkafka warns of one at each rebalance."""
    if error is not None:
        level = logging.WARNING if error.code() in DENIED else logging.DEBUG
        logger.log(level, "commit: %s", error.str())


class _Poll:
    """A poll in progress. If its caller is cancelled, its records are kept for the next poll."""

    abandoned = False


class KafkaConsumer(Consumer):
    """A member of a consumer group."""

    def __init__(
        self,
        settings: Settings,
        topics: Sequence[str],
        listener: RebalanceListener,
        outlasts_outages: bool = False,
    ) -> None:
        self._owner = OwnerThread(f"kafka-{settings['client.id']}")
        self._state = MemberState()
        self._rebalances = Rebalances(
            listener,
            self._state,
            self._owner,
            is_leaving=lambda: self.is_closed or self._is_replacing,
            keeps_lost=lambda: outlasts_outages and self._check.is_down,
        )
        self._outlasts_outages = outlasts_outages
        self._is_classic = settings.get("group.protocol") != "consumer"
        self._read_at = time.monotonic()
        self.disconnects = 0
        self._check = BrokerCheck(settings, topics[0])
        self._assignment_check = AssignmentCheck(settings)
        self.is_closed = False
        self._is_woken = False
        self._is_replacing = False
        self._settings = settings
        self._topics = list(topics)
        self._consumer = self._new_client()

    def _new_client(self) -> Client:
        client = Client({**self._settings, "error_cb": self._on_error, "on_commit": _log_commit})
        # Subscribing only notes the topics; the group is joined in the first poll.
        callbacks = self._rebalances
        client.subscribe(
            self._topics,
            on_assign=callbacks.on_assign,
            on_revoke=callbacks.on_revoke,
            on_lost=callbacks.on_lost,
        )
        return client

    @property
    @override
    def is_broker_down(self) -> bool:
        return self._check.is_down

    @override
    async def poll(self, max_records: int, timeout: float) -> Sequence[Record]:
        """Return the next records, first those that a cancelled poll had read."""
        poll = _Poll()
        future = self._owner.call(partial(self._poll, poll, max_records, timeout), nested=False)
        try:
            return await asyncio.shield(asyncio.wrap_future(future))
        except asyncio.CancelledError:

            def abandon() -> None:
                poll.abandoned = True
                if future.done() and future.exception() is None:
                    self._state.held[:0] = future.result()

            with suppress(BusError):  # closed meanwhile: nobody will poll again
                self._owner.call(abandon)
            raise

    @override
    def wakeup(self) -> None:
        self._is_woken = True

    @override
    async def positions(self) -> Mapping[TopicPartition, int]:
        return await self._owner.run(self._positions)

    @override
    async def lag(self) -> Mapping[TopicPartition, int]:
        return await self._owner.run(self._lag)

    @override
    async def commit(self, offsets: Mapping[TopicPartition, Committed]) -> None:
        check_limits((), offsets)
        deadline = time.monotonic() + _COMMIT_SECONDS
        step = partial(self._commit, offsets, self._state.losses)
        while not self.is_broker_down and time.monotonic() < deadline:
            if await self._owner.run(step):
                return
            step = partial(self._is_confirmed, offsets)
            await asyncio.sleep(_SLICE_SECONDS)
        raise Unavailable("Kafka", "an offset commit timed out", "It will be retried")

    @override
    async def seek(self, partition: TopicPartition, offset: int) -> None:
        await self._owner.run(partial(self._seek, partition, offset))

    @override
    async def pause(self, partitions: Sequence[TopicPartition]) -> None:
        await self._owner.run(lambda: self._consumer.pause([as_kafka(partition) for partition in partitions]))

    @override
    async def resume(self, partitions: Sequence[TopicPartition]) -> None:
        await self._owner.run(
            lambda: self._consumer.resume([as_kafka(partition) for partition in partitions])
        )

    @override
    async def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            await self._owner.run(self._close, nested=False)

    # All below runs on the owner's thread.

    def _poll(self, poll: _Poll, max_records: int, timeout: float) -> list[Record]:
        deadline = time.monotonic() + timeout
        longest = _IDLE_SLICE_SECONDS if timeout >= _IDLE_POLL_SECONDS else _BUSY_SLICE_SECONDS
        while not (poll.abandoned or self._state.failure or self._state.held):
            now = time.monotonic()
            most = min(max(_SLICE_SECONDS, _IDLE_SHARE * (now - self._read_at)), longest)
            self._fetch(max_records, min(most, max(0.0, deadline - now)))
            self._owner.serve_waiting()
            if self._is_woken:
                self._is_woken = False
                break
            if time.monotonic() >= deadline:
                self._check_broker(timeout)
                self._check_assignment()
                break
        if self._state.held:
            self._check.note_answer()
        self._rebalances.expire_set_aside(lambda: not self._is_classic and self._is_member())
        if self._state.failure:
            raise self._state.failure
        if poll.abandoned:
            return []
        ready = self._state.held[:max_records]
        self._state.held = self._state.held[max_records:]
        return ready

    def _check_broker(self, timeout: float) -> None:
        if self._state.held:  # the question would wait behind the pending fetch, and the records with it
            return
        # Tasks in flight survive an outage only if it is noticed before the session ends.
        has_tasks = self._outlasts_outages and timeout < _IDLE_POLL_SECONDS
        was_disturbed = self.disconnects > 0 or self._state.losses > 0
        failure = self._check.find_failure(self._consumer, has_tasks or was_disturbed)
        if failure is not None and self._outlasts_outages:
            logger.warning("replacing a client that no longer reaches the broker: %s", failure.str())
            self._replace_client()
        elif failure is not None:
            self._state.fail(as_bus_error(failure))

    def _check_assignment(self) -> None:
        # With KIP-848 the broker assigns the partitions, and does so again when it learns of a topic.
        if self._state.starts or self._state.failure or self.is_broker_down or not self._is_classic:
            return
        if self._assignment_check.needs_rebalance(generation(self._consumer.consumer_group_metadata())):
            logger.warning("rejoining group %s: no member has a partition", self._settings["group.id"])
            self._replace_client()

    def _replace_client(self) -> None:
        """Join the group with a new client. The listener loses its partitions, but not its running tasks."""
        self._rebalances.lose_all()
        self._is_replacing = True
        try:
            self._state.attempt(self._leave)
            self._consumer.close()
        finally:
            self._consumer = self._new_client()
            self._is_replacing = False
        self._check.note_answer()

    def _fetch(self, max_records: int, seconds: float) -> None:
        """Fetch records, waiting at most `seconds` for the first. consume() would wait
        until its batch is full, so only the first one is waited for."""
        messages = self._consumer.consume(1, seconds)
        if not messages:
            return
        self._read_at = time.monotonic()
        # A rebalance in the second call voids what the first one brought.
        epochs = dict(self._state.epochs)
        if max_records > 1:
            messages += self._consumer.consume(max_records - 1, 0.0)
        for index, message in enumerate(messages):
            if (error := message.error()) is not None:
                self._note_error(error, message)
                continue
            record = as_record(message)
            if index or self._state.epochs.get(record.at) == epochs.get(record.at):
                self._state.held.append(record)

    def _note_error(self, error: KafkaError, message: Message) -> None:
        # After _MAX_POLL_EXCEEDED `lost` is called, and the next poll joins the group again.
        if not is_retriable(error) and error.code() != KafkaError._MAX_POLL_EXCEEDED:
            at = f" ({message.topic()}-{message.partition()})" if message.topic() else ""
            bus_error = as_bus_error(error)
            self._state.failure = type(bus_error)(f"{bus_error}{at}")

    def _on_error(self, error: KafkaError) -> None:
        # All else the client gets over by itself, or it comes as a message's error.
        if is_disconnect(error):
            self.disconnects += 1
        elif error.code() == KafkaError._AUTHENTICATION:
            self._state.failure = as_bus_error(error)

    def _commit(self, offsets: Mapping[TopicPartition, Committed], losses: int) -> bool:
        """Send offsets, and return whether they are confirmed already."""
        # The broker checks whether somebody is a member, not what is assigned to it; and of a group without
        # members it takes offsets from anybody. A partition may have been taken away and given back while
        # this call waited for the thread: its offsets are those of the earlier assignment.
        if losses != self._state.losses or not offsets.keys() <= self._state.starts.keys():
            raise Fenced("a partition was revoked from this consumer")
        if generation(self._consumer.consumer_group_metadata()) < 0:
            raise Fenced("this consumer is not in its group")
        for at, committed in offsets.items():
            self._state.sent[at].add(committed)
        # A synchronous commit has no time limit: without a broker it would block this thread, and every poll.
        try:
            self._consumer.commit(offsets=as_offsets(offsets), asynchronous=True)
        except KafkaException as error:
            raise as_bus_error(error.args[0]) from error
        return self._is_confirmed(offsets)

    def _is_confirmed(self, offsets: Mapping[TopicPartition, Committed]) -> bool:
        """Read offsets back, and return whether the broker has answered. It answers in order of the requests.

        The commit's own callback can't be awaited: only a poll runs it, and a listener commits within one.

        Raises:
            Fenced: the group has other offsets.
        """
        try:
            stored = raise_errors(self._consumer.committed(list(map(as_kafka, offsets)), ANSWER_SECONDS))
        except KafkaException as error:
            if error.args[0].fatal():
                raise as_bus_error(error.args[0]) from error
            return False
        if {from_kafka(at): Committed(at.offset, at.metadata or "") for at in stored} != offsets:
            raise Fenced("the group did not accept these offsets")
        self._state.sent.update((at, {committed}) for at, committed in offsets.items())
        return True

    def _positions(self) -> dict[TopicPartition, int]:
        assigned = [as_kafka(partition) for partition in self._state.starts]
        result = {}
        for known in self._consumer.position(assigned) if assigned else ():
            at = from_kafka(known)
            result[at] = max(known.offset, self._state.starts[at])
        for record in reversed(self._state.held):
            result[record.at] = record.offset
        return result

    def _lag(self) -> dict[TopicPartition, int]:
        lag = {}
        for at, position in self._positions().items():
            _, high = self._consumer.get_watermark_offsets(as_kafka(at), cached=True)
            lag[at] = max(0, high - position)
        return lag

    def _seek(self, partition: TopicPartition, offset: int) -> None:
        if partition in self._state.away:
            self._state.away[partition] = offset
            return
        if partition not in self._state.starts:
            raise BusError(f"{partition} is not assigned")
        self._state.start_at({partition: offset})
        self._consumer.seek(as_kafka(partition, offset))

    def _leave(self) -> None:
        """Leave the group before the client is closed. One that is closed during a rebalance answers no
        question of its callbacks, and may then wait for ever (librdkafka 2.16, its issue 4884)."""
        seconds = _STRANDED_LEAVE_SECONDS if self._check.is_stranded else _LEAVE_SECONDS
        deadline = time.monotonic() + seconds
        self._consumer.unsubscribe()  # at the end of a rebalance
        while self._is_member() and time.monotonic() < deadline:
            self._consumer.consume(_LEFT_OVER, _SLICE_SECONDS)

    def _is_member(self) -> bool:
        if self._is_classic:
            return bool(self._consumer.memberid())
        return generation(self._consumer.consumer_group_metadata()) > 0

    def _close(self) -> None:
        before = self._state.failure
        try:
            self._state.attempt(self._leave)
            self._consumer.close()
        finally:
            self._owner.stop()
        if self._state.failure is not before and self._state.failure is not None:
            raise self._state.failure
