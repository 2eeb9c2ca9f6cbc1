"""Lends the tasks that wait in a full worker to workers with free slots.

The lender leases a task's key, and sends the record. The borrower runs it like a task whose partition has
moved away (see `handovers`), and sends a receipt, for which the lender commits the offset. If either dies
or a message is lost, the partition's owner gets the task once the lease has ended. Only slow tasks are lent.

Kafka's share groups would hand out single records, but in no order of keys, and librdkafka 2.16 can't renew
the lock of a record whose task takes an hour.
"""

import asyncio
import logging
from collections.abc import Callable

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.backoff import pause_after, sleep_unless
from codeconvoy.workers.runtime.bus.protocol import Record
from codeconvoy.workers.runtime.bus.record_limits import key_bytes, key_text
from codeconvoy.workers.runtime.engine.done_offsets import Offsets
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.handovers import AwaitedLeases, HeldLeases
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lanes
from codeconvoy.workers.runtime.engine.leases import Leases
from codeconvoy.workers.runtime.engine.loans import Loan, Loans, Receipt
from codeconvoy.workers.runtime.engine.pool_tasks import PoolTasks

logger = logging.getLogger(__name__)


class Sharing:
    """Lends and borrows the tasks of one engine."""

    def __init__(
        self,
        *,
        loans: Loans,
        leases: Leases,
        limits: PoolLimits,
        lanes: Lanes,
        tasks: PoolTasks,
        held: HeldLeases,
        awaited: AwaitedLeases,
    ) -> None:
        self._loans = loans
        self._leases = leases
        self._limits = limits
        self._lanes = lanes
        self._tasks = tasks
        self._held = held
        self._awaited = awaited
        self._lent: dict[str, Delivery] = {}
        """The tasks without a receipt, by the holder of their lease."""
        self._borrowed: dict[Delivery, Loan] = {}
        self._receipts: list[tuple[str, Receipt]] = []
        """The receipts to send, each with its lender."""
        self._running: dict[Delivery, float] = {}
        """When each running task was first seen."""
        self._are_slow = False
        self._task_ended = asyncio.Event()

    def note_end(self, delivery: Delivery) -> None:
        """Report a free slot at once, and the end of a borrowed task."""
        if loan := self._borrowed.pop(delivery, None):
            self._receipts.append((loan.lender, Receipt(loan.holder, delivery.is_written)))
        if loan or (self._are_slow and self._lanes.spare_slots):
            self._task_ended.set()

    async def run(self, may_borrow: Callable[[], bool]) -> None:
        """Share tasks until cancelled."""
        limits = self._limits
        while True:
            self._time_tasks(asyncio.get_running_loop().time())
            self._task_ended.clear()
            try:
                await self._share(may_borrow)
            except Unavailable as unavailable:
                logger.debug("failed to share tasks, will retry: %s", unavailable)
            pause = limits.renew_seconds if len(self._lanes) else limits.idle_poll_seconds
            await sleep_unless(self._task_ended, pause)

    async def _share(self, may_borrow: Callable[[], bool]) -> None:
        spare = self._lanes.spare_slots if may_borrow() else 0
        free, messages = await self._loans.exchange(self._held.owner, spare)
        for message in messages:
            if isinstance(message, Receipt):
                self._take_back(message)
            else:
                await self._borrow(message, may_borrow)
        while self._receipts:
            await self._loans.send_receipt(*self._receipts[0])
            del self._receipts[0]
        self._lent = {holder: lent for holder, lent in self._lent.items() if self._lanes.is_waiting(lent)}
        for _ in range(free if self._are_slow else 0):
            if (delivery := self._lanes.lend()) is None or not await self._lend(delivery):
                break

    async def _lend(self, delivery: Delivery) -> bool:
        record = delivery.record
        owner = self._held.owner
        holder = self._held.new_holder()
        loan = Loan(
            owner,
            holder,
            record.topic,
            *delivery.at,
            key_bytes(record.key),
            record.value,
            dict(record.headers),
        )
        self._lent[holder] = delivery
        with self._awaited.leasing(delivery.assignment, record.key):
            is_leased = await self._leases.claim(record.partition, holder, [record.key], owner)
            if is_leased and await self._loans.lend(loan):
                return True
            delivery.is_lent = False
            await self._leases.release(record.partition, holder, [record.key])
        return False

    async def _borrow(self, loan: Loan, may_borrow: Callable[[], bool]) -> None:
        record = Record(loan.topic, loan.partition, loan.offset, key_text(loan.key), loan.value, loan.headers)
        delivery = Delivery(record, Assignment(record.at, Offsets(0), is_ending=True), is_leased=True)
        has_expired = await self._leases.renew(record.partition, loan.holder, [record.key])
        if not has_expired and may_borrow() and (lane := self._lanes.borrow(delivery)):
            logger.info("borrowing the task at partition %s, offset %s from %s", *delivery.at, loan.lender)
            self._borrowed[delivery] = loan
            self._tasks.begin(lane)
            self._held.adopt(lane, loan.holder)
        else:
            self._receipts.append((loan.lender, Receipt(loan.holder, is_done=False)))
            await self._leases.release(record.partition, loan.holder, [record.key])

    def _take_back(self, receipt: Receipt) -> None:
        """Commit a lent task or retry it later, unless it has started here or its partition has moved."""
        delivery = self._lent.pop(receipt.holder, None)
        if delivery is None or not self._lanes.is_waiting(delivery):
            return
        if receipt.is_done:
            self._lanes.take_back(delivery, None)
            self._tasks.commit(delivery)
        else:
            delivery.retries += 1
            delay = pause_after(
                delivery.retries, (self._limits.retry_seconds, self._limits.retry_limit_seconds)
            )
            self._lanes.take_back(delivery, asyncio.get_running_loop().time() + delay)

    def _time_tasks(self, now: float) -> None:
        """Decide whether tasks are slow enough to lend, from the running ones and those that just ended."""
        running = [lane.running for lane in self._lanes.in_flight() if lane.running is not None]
        ended = self._running.keys() - running
        if any(now - begun >= self._limits.slow_seconds for begun in self._running.values()):
            self._are_slow = True
        elif ended:
            self._are_slow = False
        self._running = {delivery: self._running.get(delivery, now) for delivery in running}
