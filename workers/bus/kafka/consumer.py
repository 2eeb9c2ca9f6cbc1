"""A member of a consumer group on Kafka.

confluent-kafka gates a Consumer across threads, so one thread owns it. A rebalance callback runs on
that thread, inside poll() or close(): it hands the listener's coroutine to the event loop and, until
that ends, serves the requests that the listener makes (positions, commit, seek), so that `revoked` can
commit.
"""

import asyncio
import logging
import struct
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from confluent_kafka import Consumer as Client
from confluent_kafka import KafkaError, KafkaException, Message
from confluent_kafka import TopicPartition as KafkaPartition
from typing_extensions import override

from codeconvoy.schemas.errors import BusError, ConvoyError, Fenced, Unavailable
from codeconvoy.workers.bus.kafka.broker_check import BrokerCheck
from codeconvoy.workers.bus.kafka.client import (
    OwnerThread,
    Settings,
    as_bus_error,
    as_kafka,
    as_offsets,
    as_record,
    from_kafka,
    persist,
    raise_errors,
)
from codeconvoy.workers.bus.kafka.retriable import is_retriable
from codeconvoy.workers.bus.limits import check_limits
from codeconvoy.workers.bus.protocol import (
    Committed,
    Consumer,
    RebalanceListener,
    Record,
    TopicPartition,
)

_SLICE_SECONDS, _IDLE_SLICE_SECONDS = 0.02, 0.5
"""The shortest and the longest wait for a record. It can't be interrupted, so other requests wait, too."""
_IDLE_SHARE = 0.04
"""Each wait costs CPU, so it grows to this share of the time since the last record."""
_IDLE_POLL_SECONDS = 2.0
"""A caller that polls for so long has no task in flight."""
_COMMITTED_SECONDS = 45.0
"""For a coordinator that is moving, or away for a moment."""
_RESET_SECONDS = 5.0
_LEAVE_SECONDS = 5.0
_LEFT_OVER = 1_000
"""Records that nobody reads any more, at a time."""
_RETURN_SECONDS = 10.0
"""In the group again, a member has the partitions by then that were kept for it."""
_MOVED_ON = (
    KafkaError.ILLEGAL_GENERATION,
    KafkaError.UNKNOWN_MEMBER_ID,
    KafkaError.REBALANCE_IN_PROGRESS,
    KafkaError.STALE_MEMBER_EPOCH,
    KafkaError.FENCED_MEMBER_EPOCH,
)
"""How the broker refuses the offsets of a member whose group has another generation by now."""

logger = logging.getLogger(__name__)


def generation(metadata: bytes) -> int:
    """The generation in librdkafka's serialised group metadata (`CGMDv2:`, then an int32); -1 before
    joining.

    Raises:
        BusError: another layout. Without the generation an unfenced commit could not be told.
    """
    if not metadata.startswith(b"CGMDv2:") or len(metadata) < 11:
        raise BusError("This librdkafka serialises group metadata in a way that codeconvoy does not know")
    return int(struct.unpack_from("<i", metadata, 7)[0])


def _refusal(error: KafkaError) -> ConvoyError:
    """The error to raise for offsets that were not committed."""
    if error.fatal():
        return as_bus_error(error)
    if error.code() in _MOVED_ON:
        return Fenced(error.str())
    return Unavailable("Kafka", f"offsets were not committed: {error.str()}", "They are committed later")


class _Poll:
    """One poll on its way. When its caller was cancelled, its records are kept for the next."""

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
        self._loop = asyncio.get_running_loop()
        self._listener = listener
        self._owner = OwnerThread(f"kafka-{settings['client.id']}")
        self._held: list[Record] = []
        self._starts: dict[TopicPartition, int] = {}
        """For each assigned partition, where it was told to start: its position before any record."""
        self._turns: dict[TopicPartition, int] = {}
        """For each assigned partition, how often it was assigned or sought: older records are void."""
        self._outlasts_outages = outlasts_outages
        self._away: dict[TopicPartition, int] = {}
        """Partitions that were lost with the broker, with their next offsets. The listener still has them."""
        self._sent: dict[TopicPartition, set[Committed | None]] = {}
        """For each partition of the listener, what the group has committed if nobody else had it since."""
        self._is_classic = settings.get("group.protocol") != "consumer"
        self._returned_at = 0.0
        """When the member was in the group again, or had nothing to wait for."""
        self._failure: BaseException | None = None
        self._read_at = time.monotonic()
        self._losses = 0
        """How often partitions were taken away."""
        self.disconnects = 0
        self._check = BrokerCheck(settings, topics[0])
        self.is_closed = self._is_woken = False
        self._is_replacing = False
        self._settings, self._topics = settings, list(topics)
        self._consumer = self._new_client()

    def _new_client(self) -> Client:
        client = Client({**self._settings, "error_cb": self._on_error})
        # Subscribing only notes the topics; the group is joined in the first poll.
        client.subscribe(
            self._topics, on_assign=self._on_assign, on_revoke=self._on_revoke, on_lost=self._on_lost
        )
        return client

    @property
    @override
    def is_broker_away(self) -> bool:
        return self._check.is_away

    @override
    async def poll(self, max_records: int, timeout: float) -> Sequence[Record]:
        """What a cancelled poll had read, the next one returns."""
        poll = _Poll()
        future = self._owner.call(partial(self._poll, poll, max_records, timeout), nested=False)
        try:
            return await asyncio.shield(asyncio.wrap_future(future))
        except asyncio.CancelledError:

            def abandon() -> None:
                poll.abandoned = True
                if future.done() and future.exception() is None:
                    self._held[:0] = future.result()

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
        await self._owner.run(partial(self._commit, offsets, self._losses))

    @override
    async def seek(self, partition: TopicPartition, offset: int) -> None:
        await self._owner.run(partial(self._seek, partition, offset))

    @override
    async def pause(self, partitions: Sequence[TopicPartition]) -> None:
        await self._owner.run(lambda: self._consumer.pause([as_kafka(one) for one in partitions]))

    @override
    async def resume(self, partitions: Sequence[TopicPartition]) -> None:
        await self._owner.run(lambda: self._consumer.resume([as_kafka(one) for one in partitions]))

    @override
    async def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            await self._owner.run(self._close, nested=False)

    # All below runs on the owner's thread.

    def _poll(self, poll: _Poll, max_records: int, timeout: float) -> list[Record]:
        deadline = time.monotonic() + timeout
        while not (poll.abandoned or self._failure or self._held):
            now = time.monotonic()
            most = min(max(_SLICE_SECONDS, _IDLE_SHARE * (now - self._read_at)), _IDLE_SLICE_SECONDS)
            self._fetch(max_records, min(most, max(0.0, deadline - now)))
            self._owner.serve_waiting()
            if self._is_woken:
                self._is_woken = False
                break
            if time.monotonic() >= deadline:
                self._check_broker(timeout)
                break
        if self._held:
            self._check.note_answer()
        self._give_up_away()
        if self._failure:
            raise self._failure
        if poll.abandoned:
            return []
        ready, self._held = self._held[:max_records], self._held[max_records:]
        return ready

    def _check_broker(self, timeout: float) -> None:
        if self._held:  # the question would wait behind the pending fetch, and the records with it
            return
        # Tasks in flight survive an outage only if it is noticed before the session ends.
        has_tasks = self._outlasts_outages and timeout < _IDLE_POLL_SECONDS
        gone = self._check.find_failure(self._consumer, has_tasks or self.disconnects > 0)
        if gone is not None and self._outlasts_outages:
            logger.warning("replacing a client that no longer reaches the broker: %s", gone.str())
            self._replace_client()
        elif gone is not None:
            self._fail(as_bus_error(gone))

    def _replace_client(self) -> None:
        """Join the group with a new client. The listener loses its partitions, but not its running tasks."""
        lost, self._away = [*self._starts, *self._away], {}
        self._forget(dict.fromkeys(lost))
        self._losses += 1
        if lost:
            self._wait(self._listener.lost(lost))
        self._is_replacing = True
        try:
            self._try(self._leave)
            self._consumer.close()
        finally:
            self._consumer, self._is_replacing = self._new_client(), False
        self._check.note_answer()

    def _fetch(self, max_records: int, seconds: float) -> None:
        """Hold what is there, waiting for the first record at most so long. consume() would wait on
        until its batch is full, so only the first one is waited for."""
        messages = self._consumer.consume(1, seconds)
        if not messages:
            return
        self._read_at = time.monotonic()
        # A rebalance in the second call voids what the first one brought.
        turns = dict(self._turns)
        if max_records > 1:
            messages += self._consumer.consume(max_records - 1, 0.0)
        for index, message in enumerate(messages):
            if (error := message.error()) is not None:
                self._note_error(error, message)
                continue
            record = as_record(message)
            if index or self._turns.get(record.at) == turns.get(record.at):
                self._held.append(record)

    def _note_error(self, error: KafkaError, message: Message) -> None:
        # After _MAX_POLL_EXCEEDED `lost` is called, and the next poll joins the group again.
        if not is_retriable(error) and error.code() != KafkaError._MAX_POLL_EXCEEDED:
            at = f" ({message.topic()}-{message.partition()})" if message.topic() else ""
            found = as_bus_error(error)
            self._failure = type(found)(f"{found}{at}")

    def _on_error(self, error: KafkaError) -> None:
        # All else the client gets over by itself, or it comes as a message's error.
        if error.code() == KafkaError._AUTHENTICATION:
            self._failure = as_bus_error(error)
        elif error.code() in (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN):
            self.disconnects += 1

    def _commit(self, offsets: Mapping[TopicPartition, Committed], losses: int) -> None:
        # The broker checks whether somebody is a member, not what is assigned to it; and of a group without
        # members it takes offsets from anybody. A partition may have been taken away and given back while
        # this call waited for the thread: its offsets are those of the earlier assignment.
        if losses != self._losses or not offsets.keys() <= self._starts.keys():
            raise Fenced("a partition was taken away from this consumer")
        if generation(self._consumer.consumer_group_metadata()) < 0:
            raise Fenced("this consumer is not in its group")
        for at, committed in offsets.items():
            self._sent[at].add(committed)
        try:
            answers = self._consumer.commit(offsets=as_offsets(offsets), asynchronous=False) or ()
        except KafkaException as error:
            raise _refusal(error.args[0]) from error
        for answer in answers:
            if answer.error is not None:
                raise _refusal(answer.error)
        self._sent.update((at, {committed}) for at, committed in offsets.items())

    def _positions(self) -> dict[TopicPartition, int]:
        assigned = [as_kafka(partition) for partition in self._starts]
        result = {}
        for known in self._consumer.position(assigned) if assigned else ():
            at = from_kafka(known)
            result[at] = max(known.offset, self._starts[at])
        for record in reversed(self._held):
            result[record.at] = record.offset
        return result

    def _lag(self) -> dict[TopicPartition, int]:
        lag = {}
        for at, position in self._positions().items():
            _, high = self._consumer.get_watermark_offsets(as_kafka(at), cached=True)
            lag[at] = max(0, high - position)
        return lag

    def _seek(self, partition: TopicPartition, offset: int) -> None:
        if partition in self._away:
            self._away[partition] = offset
            return
        if partition not in self._starts:
            raise BusError(f"{partition} is not assigned")
        self._note_start({partition: offset})
        self._consumer.seek(as_kafka(partition, offset))

    def _assign(self, offsets: Mapping[TopicPartition, int]) -> None:
        # The client gives up a partition in the background: its old position must not pass for the new.
        deadline = time.monotonic() + _RESET_SECONDS
        while any(known.offset >= 0 for known in self._consumer.position([as_kafka(at) for at in offsets])):
            if time.monotonic() > deadline:
                raise BusError("the client keeps the position of a partition that it gave up")
        self._consumer.incremental_assign([as_kafka(at, offset) for at, offset in offsets.items()])

    def _note_start(self, offsets: Mapping[TopicPartition, int]) -> None:
        self._forget(offsets)
        for at, offset in offsets.items():
            self._starts[at] = offset
            self._turns[at] = self._turns.get(at, 0) + 1

    def _forget(self, partitions: Mapping[TopicPartition, Any]) -> None:
        for at in partitions:
            self._starts.pop(at, None)
        self._held = [record for record in self._held if record.at not in partitions]

    def _on_assign(self, consumer: Client, partitions: list[KafkaPartition]) -> None:
        if self.is_closed or self._is_replacing:  # they are given back at once
            return
        try:
            committed = self._committed(partitions)
            back = self._take_back(committed)
            new = {at: offset for at, offset in committed.items() if at not in back}
            starts = self._wait(self._listener.assigned(new)) if new else {}
            self._note_start({at: starts[at] for at in new})
            self._starts.update(back)
            self._sent.update((at, {offset}) for at, offset in committed.items())
            self._assign({at: self._starts[at] for at in committed})
            # The client remembers that a partition was paused, also while somebody else has it.
            self._consumer.resume([as_kafka(at) for at in new])
        except BaseException as error:  # noqa: BLE001 - raised by poll, where the caller is
            self._fail(error)
            self._try(lambda: self._consumer.incremental_assign([]))

    def _on_revoke(self, consumer: Client, partitions: list[KafkaPartition]) -> None:
        self._take_away(partitions, self._listener.revoked)

    def _on_lost(self, consumer: Client, partitions: list[KafkaPartition]) -> None:
        # A worker that was stopped for a while must start no task that others have taken over. The broker
        # can't be asked here whether it is away: a nested call crashes confluent-kafka (2.16).
        if self._outlasts_outages and self._check.is_away:
            self._try(lambda: self._set_aside(partitions))
            self._try(lambda: self._unassign(partitions))
        else:
            self._take_away(partitions, self._listener.lost)

    def _set_aside(self, partitions: list[KafkaPartition]) -> None:
        """Keep partitions for the listener. After a session without a broker the client takes them for lost,
        but without a broker nobody else gets them. It is seen when the member is in the group again."""
        mine = [one for one in partitions if from_kafka(one) in self._starts]
        for known in self._consumer.position(mine) if mine else ():
            at = from_kafka(known)
            self._away[at] = max(known.offset, self._starts.pop(at))
        self._losses += 1

    def _take_back(self, committed: Mapping[TopicPartition, Committed | None]) -> dict[TopicPartition, int]:
        """Where to go on with the partitions that come back as they were. The others are lost by now."""
        away, self._away = self._away, {}
        back = {at: away[at] for at in away if at in committed and committed[at] in self._sent[at]}
        if lost := [at for at in away if at not in back]:
            self._losses += 1
            self._forget(dict.fromkeys(lost))
            self._wait(self._listener.lost(lost))
        return back

    def _give_up_away(self) -> None:
        """Tell the loss of partitions that somebody else has got. With KIP-848 a member that gets none is not
        told so."""
        now = time.monotonic()
        if not self._away or self._is_classic or generation(self._consumer.consumer_group_metadata()) <= 0:
            self._returned_at = now
        elif now - self._returned_at > _RETURN_SECONDS:
            self._take_back({})

    def _take_away(self, partitions: list[KafkaPartition], tell: Any) -> None:
        mine = [at for at in map(from_kafka, partitions) if at in self._starts]
        try:
            if mine:
                self._wait(tell(mine))
        except BaseException as error:  # noqa: BLE001 - raised by poll or close, where the caller is
            self._fail(error)
        self._forget(dict.fromkeys(mine))
        self._losses += 1
        for at in mine:
            self._turns[at] += 1
        self._try(lambda: self._unassign(partitions))

    def _unassign(self, partitions: list[KafkaPartition]) -> None:
        """Confirm that partitions were taken away, perhaps before the client had them. It would refuse those,
        and then wait for a confirmation for ever, also when it is closed (librdkafka 2.16)."""
        assigned = set(map(from_kafka, self._consumer.assignment()))
        self._consumer.incremental_unassign([one for one in partitions if from_kafka(one) in assigned])

    def _fail(self, error: BaseException) -> None:
        self._failure = self._failure or error

    def _try(self, call: Callable[[], None]) -> None:
        """Make a call of the client in a callback. Nothing may be raised from there: the client turns it into
        something that is no exception (2.16), which would end the thread, and nobody would poll again."""
        try:
            call()
        except KafkaException as error:
            if error.args[0].code() != KafkaError._DESTROY:  # else it is closed by now, which is all right
                self._fail(as_bus_error(error.args[0]))

    def _committed(self, partitions: list[KafkaPartition]) -> dict[TopicPartition, Committed | None]:
        if not partitions:
            return {}
        try:
            ask = partial(self._consumer.committed, partitions, timeout=5.0)
            found = persist(lambda: raise_errors(ask()), _COMMITTED_SECONDS)
        except KafkaException as error:
            raise as_bus_error(error.args[0]) from error
        return {
            from_kafka(one): Committed(one.offset, one.metadata or "") if one.offset >= 0 else None
            for one in found
        }

    def _wait(self, told: Coroutine[Any, Any, Any]) -> Any:
        """Run the listener's coroutine on the event loop, serving its requests meanwhile."""
        future = asyncio.run_coroutine_threadsafe(told, self._loop)
        self._owner.serve_until(future)
        return future.result()

    def _leave(self) -> None:
        """Leave the group before the client is closed. One that is closed during a rebalance answers no
        question of its callbacks, and may then wait for ever (librdkafka 2.16, its issue 4884)."""
        deadline = time.monotonic() + _LEAVE_SECONDS
        self._consumer.unsubscribe()  # at the end of a rebalance
        while self._is_member() and time.monotonic() < deadline:
            self._consumer.consume(_LEFT_OVER, _SLICE_SECONDS)

    def _is_member(self) -> bool:
        if self._is_classic:
            return bool(self._consumer.memberid())
        return generation(self._consumer.consumer_group_metadata()) > 0

    def _close(self) -> None:
        before = self._failure
        try:
            self._try(self._leave)
            self._consumer.close()
        finally:
            self._owner.stop()
        if self._failure is not before and self._failure is not None:
            raise self._failure
