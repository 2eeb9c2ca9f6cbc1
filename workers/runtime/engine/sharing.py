"""Lends the tasks that wait in a full worker to workers with free slots.

The lender leases a task's key, and sends the record. The borrower runs it like a task whose partition has
moved away (see `handovers`), and sends a receipt, for which the lender commits the offset. If either dies
or a message is lost, the partition's owner gets the task once the lease has ended. Only slow tasks are lent.

A task whose failure may be its worker's fault is lent in the same way, to a worker on which it has not
failed yet (see `relocation`).

Kafka's share groups would hand out single records, but in no order of keys, and librdkafka 2.16 can't renew
the lock of a record whose task takes an hour.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.machine.relocation import next_workers
from codeconvoy.workers.runtime.bus.protocol import Record
from codeconvoy.workers.runtime.bus.record_limits import key_bytes, key_text
from codeconvoy.workers.runtime.engine.done_offsets import Offsets
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.handovers import AwaitedLeases, HeldLeases
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lanes
from codeconvoy.workers.runtime.engine.leases import Leases
from codeconvoy.workers.runtime.engine.loans import (
    VALID_SECONDS,
    Loan,
    Loans,
    Receipt,
    StepSucceeded,
    WorkerStatus,
)
from codeconvoy.workers.runtime.engine.peers import Peers
from codeconvoy.workers.runtime.engine.pool_tasks import PoolTasks
from codeconvoy.workers.waiting.backoff import pause_after, sleep_unless

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False, kw_only=True)
class Sharing:
    """Lends this worker's waiting or failed tasks to other workers, and runs the tasks that they lend."""

    loans: Loans
    leases: Leases
    limits: PoolLimits
    lanes: Lanes
    tasks: PoolTasks
    held: HeldLeases
    awaited: AwaitedLeases
    peers: Peers
    _lent: dict[str, Delivery] = field(default_factory=dict)
    """The tasks without a receipt, by the holder of their lease."""
    _borrowed: dict[Delivery, Loan] = field(default_factory=dict)
    _overdue: dict[Delivery, float] = field(default_factory=dict)
    """When each moved task was first seen with neither a lease nor a receipt."""
    _running: dict[Delivery, float] = field(default_factory=dict)
    """When each running task was first seen."""
    _are_slow: bool = False
    _is_due: asyncio.Event = field(default_factory=asyncio.Event)

    def note_first_task(self) -> None:
        """Look for other workers at once, if an idle worker gets a task and knows of none.

        The task may fail, and need another worker, before the next regular look.
        """
        if not self.peers.candidates():
            self._is_due.set()

    def note_end(self, delivery: Delivery) -> None:
        """Handle the end of a task: if it was borrowed, queue a receipt for its lender.

        The sharing loop is woken if there is a receipt to send, a task to move, or a free slot to offer.
        """
        if loan := self._borrowed.pop(delivery, None):
            receipt = Receipt(loan.holder, delivery.is_written, delivery.failed_tries)
            self.peers.outbox.append((loan.lender, receipt))
        if loan or delivery.must_move or (self._are_slow and self.lanes.spare_slots):
            self._is_due.set()

    async def run(self, may_borrow: Callable[[], bool]) -> None:
        """Exchange free slots, tasks and receipts with other workers through Redis, until cancelled."""
        limits = self.limits
        while True:
            self._time_tasks(asyncio.get_running_loop().time())
            self._is_due.clear()
            try:
                await self._share(may_borrow)
            except Unavailable as unavailable:
                logger.debug("failed to share tasks, will retry: %s", unavailable)
            may_share = self.lanes.waiting or (self.lanes.running and not self.peers.is_alone)
            pause = limits.renew_seconds if may_share else limits.idle_poll_seconds
            await sleep_unless(self._is_due, pause)

    async def _share(self, may_borrow: Callable[[], bool]) -> None:
        peers = self.peers
        fault = peers.sickness.reason
        spare = self.lanes.spare_slots if may_borrow() and not fault else 0
        status = WorkerStatus(peers.instance, bool(fault), self.lanes.room_for_failed, peers.own_programs())
        free, messages, others = await self.loans.exchange(
            self.held.owner, spare, status if may_borrow() else None
        )
        peers.update(others, fault)
        for message in messages:
            if isinstance(message, Receipt):
                self._take_back(message)
            elif isinstance(message, StepSucceeded):
                peers.sickness.note_success_elsewhere((message.partition, message.offset), message.instance)
            else:
                await self._borrow(message, may_borrow)
        while peers.outbox:
            await self.loans.send(*peers.outbox[0])
            del peers.outbox[0]
        await self._relocate()
        self._lent = {holder: lent for holder, lent in self._lent.items() if self.lanes.is_waiting(lent)}
        for _ in range(free if self._are_slow else 0):
            if (delivery := self.lanes.lend()) is None or not await self._lend(delivery):
                break

    async def _relocate(self) -> None:
        """Lend the tasks that have failed here. If no worker is left for one, it runs here again."""
        now = asyncio.get_running_loop().time()
        moving = self.lanes.to_relocate()
        self._overdue = {lent: self._overdue.get(lent, now) for lent in moving if lent.is_lent}
        full: set[str] = set()
        for delivery in moving:
            workers = next_workers(self.peers.candidates(), delivery.failed_tries)
            if delivery.is_lent:
                if now - self._overdue[delivery] > VALID_SECONDS:  # a receipt may follow the lease's end
                    delivery.failed_tries = ()
                    self.lanes.keep(delivery)
            elif not workers:
                self.lanes.keep(delivery)
            elif not (full.issuperset(workers) or delivery.assignment.is_ending):
                delivery.is_lent = True
                if not await self._lend(delivery, workers):
                    full.update(workers)

    async def _lend(self, delivery: Delivery, among: Sequence[str] = ()) -> bool:
        record = delivery.record
        owner = self.held.owner
        holder = self.held.new_holder()
        loan = Loan(
            owner,
            holder,
            record.topic,
            *delivery.at,
            key_bytes(record.key),
            record.value,
            dict(record.headers),
            delivery.failed_tries,
        )
        self._lent[holder] = delivery
        with self.awaited.leasing(delivery.assignment, record.key):
            is_leased = await self.leases.claim(record.partition, holder, [record.key], owner)
            if is_leased and await self.loans.lend(loan, among):
                return True
            delivery.is_lent = False
            await self.leases.release(record.partition, holder, [record.key])
        return False

    async def _borrow(self, loan: Loan, may_borrow: Callable[[], bool]) -> None:
        record = Record(loan.topic, loan.partition, loan.offset, key_text(loan.key), loan.value, loan.headers)
        delivery = Delivery(record, Assignment(record.at, Offsets(0), is_ending=True), is_leased=True)
        delivery.failed_tries = loan.failed_tries
        has_expired = await self.leases.renew(record.partition, loan.holder, [record.key])
        is_able = may_borrow() and not self.peers.should_leave
        if not has_expired and is_able and (lane := self.lanes.borrow(delivery)):
            logger.info("borrowing the task at partition %s, offset %s from %s", *delivery.at, loan.lender)
            self._borrowed[delivery] = loan
            self.tasks.begin(lane)
            self.held.adopt(lane, loan.holder)
        else:
            receipt = Receipt(loan.holder, is_done=False, failed_tries=loan.failed_tries)
            self.peers.outbox.append((loan.lender, receipt))
            await self.leases.release(record.partition, loan.holder, [record.key])

    def _take_back(self, receipt: Receipt) -> None:
        """Commit a lent task or retry it later, unless it has started here or its partition has moved."""
        delivery = self._lent.pop(receipt.holder, None)
        if delivery is None or not self.lanes.is_waiting(delivery):
            return
        has_failed_there = len(receipt.failed_tries) > len(delivery.failed_tries)
        delivery.failed_tries = receipt.failed_tries
        delivery.must_move = any(failed.worker == self.held.owner for failed in receipt.failed_tries)
        if receipt.is_done:
            self.lanes.take_back(delivery, None)
            self.tasks.commit(delivery)
        elif has_failed_there:
            self.lanes.take_back(delivery, asyncio.get_running_loop().time())
        else:
            delivery.retries += 1
            delay = pause_after(
                delivery.retries, (self.limits.retry_seconds, self.limits.retry_limit_seconds)
            )
            self.lanes.take_back(delivery, asyncio.get_running_loop().time() + delay)

    def _time_tasks(self, now: float) -> None:
        """Decide whether tasks are slow enough to lend, from the running ones and those that just ended."""
        running = [lane.running for lane in self.lanes.in_flight() if lane.running is not None]
        ended = self._running.keys() - running
        if any(now - begun >= self.limits.slow_seconds for begun in self._running.values()):
            self._are_slow = True
        elif ended:
            self._are_slow = False
        self._running = {delivery: self._running.get(delivery, now) for delivery in running}
