"""The rebalance callbacks of a Kafka consumer.

A callback runs on the consumer's owner thread, inside poll() or close(). It hands the listener's coroutine to
the event loop. Until that ends, it serves the requests that the listener makes (positions, commit, seek), so
that `revoked` can commit.
"""

import asyncio
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any

from confluent_kafka import Consumer as Client
from confluent_kafka import KafkaException
from confluent_kafka import TopicPartition as KafkaPartition

from codeconvoy.schemas.errors import BusError
from codeconvoy.workers.runtime.bus.kafka.client import (
    OwnerThread,
    as_bus_error,
    as_kafka,
    from_kafka,
    persist,
    raise_errors,
)
from codeconvoy.workers.runtime.bus.kafka.member_state import MemberState
from codeconvoy.workers.runtime.bus.protocol import Committed, RebalanceListener, TopicPartition

_COMMITTED_SECONDS = 45.0
"""How long fetching committed offsets is retried: the coordinator may be moving, or briefly unavailable."""
_RESET_SECONDS = 5.0
_RETURN_SECONDS = 10.0
"""The seconds that a member waits, after rejoining its group, to get its set-aside partitions back."""


class Rebalances:
    """Handles librdkafka's rebalance callbacks: calls the `RebalanceListener`, then assigns or unassigns."""

    def __init__(
        self,
        listener: RebalanceListener,
        state: MemberState,
        owner: OwnerThread,
        *,
        is_leaving: Callable[[], bool],
        keeps_lost: Callable[[], bool],
    ) -> None:
        """Call it on the listener's event loop. While `keeps_lost` is true, losses are not reported yet."""
        self._loop = asyncio.get_running_loop()
        self._listener = listener
        self._state = state
        self._owner = owner
        self._is_leaving = is_leaving
        self._keeps_lost = keeps_lost
        self._returned_at = 0.0
        """When the member was last outside its group, or had no partitions to wait for."""

    def on_assign(self, client: Client, partitions: list[KafkaPartition]) -> None:
        """Assign partitions at the offsets that the listener chooses."""
        if self._is_leaving():  # they are given back at once
            return
        state = self._state
        try:
            committed = _read_committed(client, partitions)
            back = self._take_back(committed)
            new = {at: offset for at, offset in committed.items() if at not in back}
            starts = self._wait(self._listener.assigned(new)) if new else {}
            state.start_at({at: starts[at] for at in new})
            state.starts.update(back)
            state.sent.update((at, {offset}) for at, offset in committed.items())
            _assign(client, {at: state.starts[at] for at in committed})
            # The client remembers that a partition was paused, also while another member has it.
            client.resume([as_kafka(at) for at in new])
        except BaseException as error:  # noqa: BLE001 - raised by poll, where the caller is
            state.fail(error)
            state.attempt(lambda: client.incremental_assign([]))

    def on_revoke(self, client: Client, partitions: list[KafkaPartition]) -> None:
        """Let the listener commit, and give the partitions up."""
        self._take_away(client, partitions, self._listener.revoked)

    def on_lost(self, client: Client, partitions: list[KafkaPartition]) -> None:
        """Report lost partitions to the listener, and unassign them.

        If the broker is down and the consumer `outlasts_outages`, they are set aside instead: the listener
        keeps them for now, since the member may get them back when it rejoins.
        """
        # A worker that was stopped for a while must start no task that others have taken over. The broker
        # can't be asked here whether it is down: a nested call crashes confluent-kafka (2.16).
        if self._keeps_lost():
            self._state.attempt(lambda: self._set_aside(client, partitions))
            self._state.attempt(lambda: _unassign(client, partitions))
        else:
            self._take_away(client, partitions, self._listener.lost)

    def lose_all(self) -> None:
        """Report all partitions to the listener as lost, including those set aside during a broker outage."""
        state = self._state
        lost = [*state.starts, *state.away]
        state.away = {}
        state.forget(set(lost))
        state.losses += 1
        if lost:
            self._wait(self._listener.lost(lost))

    def expire_set_aside(self, has_rejoined: Callable[[], bool]) -> None:
        """Report partitions as lost that were set aside in a broker outage, and were not assigned again.

        That happens `_RETURN_SECONDS` after the member has rejoined its group. With KIP-848, no callback is
        called for a member that gets no partition, so the poll has to check.
        """
        now = time.monotonic()
        if not self._state.away or not has_rejoined():
            self._returned_at = now
        elif now - self._returned_at > _RETURN_SECONDS:
            self._take_back({})

    def _set_aside(self, client: Client, partitions: list[KafkaPartition]) -> None:
        """Keep partitions for the listener until the member has joined its group again. After a session
        without a broker the client takes them for lost, but without a broker no other member gets them."""
        state = self._state
        mine = [partition for partition in partitions if from_kafka(partition) in state.starts]
        for known in client.position(mine) if mine else ():
            at = from_kafka(known)
            state.away[at] = max(known.offset, state.starts.pop(at))
        state.losses += 1

    def _take_back(self, committed: Mapping[TopicPartition, Committed | None]) -> dict[TopicPartition, int]:
        """Return the next offsets of the partitions that come back unchanged. Report the others as lost."""
        state = self._state
        away = state.away
        state.away = {}
        back = {at: away[at] for at in away if at in committed and committed[at] in state.sent[at]}
        if lost := [at for at in away if at not in back]:
            state.losses += 1
            state.forget(set(lost))
            self._wait(self._listener.lost(lost))
        return back

    def _take_away(
        self,
        client: Client,
        partitions: list[KafkaPartition],
        notify: Callable[[Sequence[TopicPartition]], Coroutine[Any, Any, None]],
    ) -> None:
        state = self._state
        mine = [at for at in map(from_kafka, partitions) if at in state.starts]
        try:
            if mine:
                self._wait(notify(mine))
        except BaseException as error:  # noqa: BLE001 - raised by poll or close, where the caller is
            state.fail(error)
        state.forget(set(mine))
        state.losses += 1
        for at in mine:
            state.epochs[at] += 1
        state.attempt(lambda: _unassign(client, partitions))

    def _wait[T](self, call: Coroutine[Any, Any, T]) -> T:
        """Run the listener's coroutine on the event loop, serving its requests meanwhile."""
        future = asyncio.run_coroutine_threadsafe(call, self._loop)
        self._owner.serve_until(future)
        return future.result()


def _read_committed(
    client: Client, partitions: list[KafkaPartition]
) -> dict[TopicPartition, Committed | None]:
    if not partitions:
        return {}
    try:
        ask = partial(client.committed, partitions, timeout=5.0)
        committed = persist(lambda: raise_errors(ask()), _COMMITTED_SECONDS)
    except KafkaException as error:
        raise as_bus_error(error.args[0]) from error
    return {
        from_kafka(entry): Committed(entry.offset, entry.metadata or "") if entry.offset >= 0 else None
        for entry in committed
    }


def _assign(client: Client, offsets: Mapping[TopicPartition, int]) -> None:
    # The client gives up a partition in the background: its old position must not pass for the new.
    deadline = time.monotonic() + _RESET_SECONDS
    while any(known.offset >= 0 for known in client.position([as_kafka(at) for at in offsets])):
        if time.monotonic() > deadline:
            raise BusError("the client keeps the position of a partition that it gave up")
    client.incremental_assign([as_kafka(at, offset) for at, offset in offsets.items()])


def _unassign(client: Client, partitions: list[KafkaPartition]) -> None:
    """Confirm that partitions were taken away, perhaps before the client had them. It would refuse those,
    and then wait for a confirmation for ever, also when it is closed (librdkafka 2.16)."""
    assigned = set(map(from_kafka, client.assignment()))
    client.incremental_unassign([partition for partition in partitions if from_kafka(partition) in assigned])
