"""Queues a worker's tasks by their record key, so that tasks with the same key run one after the other.

The queue of one key is a lane. A lane is idle, ready, running, or blocked until a retry is due. A blocked
lane takes no slot. If a lane's partition is revoked, the lane keeps its running task (a tombstone) until the
task has really ended, so that a partition that comes back does not run a key twice at once. A lane is not
ready while another worker has a lease on its key, or while its first task has to move to another worker.
"""

import asyncio
import heapq
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.topics import JOB_HEADER, ORDINAL_HEADER, OWNER_HEADER, PRIORITY_HEADER
from codeconvoy.workers.machine.relocation import FailedTry
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.engine.crash_counts import UNSUSPECTED, Attempt
from codeconvoy.workers.runtime.engine.done_offsets import Offsets
from codeconvoy.workers.runtime.engine.fair_shares import FairShares, SlotShare

type Key = tuple[int, str]
"""Partition and record key."""
SLOTS_FOR_MOVED = 1
"""Further slots for tasks that have failed elsewhere. A busy worker would otherwise never try one."""
_OVERHEAD_BYTES = 2_000
"""About the memory that a waiting task takes besides its record's value."""


@dataclass(slots=True, eq=False)
class Assignment:
    """The pool engine's state of a partition while it is assigned. A new assignment gets a new object."""

    at: TopicPartition
    offsets: Offsets
    is_ending: bool = False
    """The partition is being taken away: none of its tasks starts, or starts again."""
    is_paused: bool = False
    stopped_at: int | None = None
    """The offset of a record that can't be read yet: nothing behind it is read."""
    leased: frozenset[str] | None = frozenset()
    """The keys whose task an earlier owner still runs; None until that is known."""

    def is_free(self, key: str) -> bool:
        return self.leased is not None and key not in self.leased


@dataclass(slots=True, eq=False)
class Delivery:
    """A record that was read, and whose task is not done yet."""

    record: Record
    assignment: Assignment
    attempt: Attempt = UNSUSPECTED
    is_noted: bool = False
    """This process has tried to record the task's start."""
    retries: int = 0
    outputs: Sequence[Outgoing] | None = None
    """The outputs of the task, while they are still to be written."""
    is_leased: bool = False
    """The task keeps running after its partition has moved."""
    is_written: bool = False
    """The task's outputs are on the log."""
    is_lent: bool = False
    """The task was lent, and has no receipt. It may have killed its borrower, so it is not lent again."""
    failed_tries: tuple[FailedTry, ...] = ()
    must_move: bool = False
    """The task has failed here, and waits for another worker."""

    @property
    def at(self) -> tuple[int, int]:
        return self.record.partition, self.record.offset

    @property
    def key(self) -> Key:
        return self.record.partition, self.record.key

    @property
    def is_with_borrower(self) -> bool:
        return self.is_lent and not self.assignment.is_free(self.record.key)

    @property
    def size(self) -> int:
        return len(self.record.value) + _OVERHEAD_BYTES

    @property
    def priority(self) -> int:
        return self._read_number(PRIORITY_HEADER)

    @property
    def ordinal(self) -> int:
        return self._read_number(ORDINAL_HEADER)

    def _read_number(self, header: str) -> int:
        """Return the number in a header; 0 if that is missing or not a number."""
        try:
            return int(self.record.headers.get(header, 0))
        except ValueError:
            return 0

    @property
    def share(self) -> SlotShare:
        headers = self.record.headers
        return SlotShare(headers.get(OWNER_HEADER, b""), headers.get(JOB_HEADER, b""), self.record.partition)


@dataclass(slots=True, eq=False)
class Lane:
    """The queue of the tasks that have the same partition and record key. At most one of them runs."""

    key: Key
    waiting: deque[Delivery] = field(default_factory=deque)
    running: Delivery | None = None
    task: asyncio.Task[None] | None = None
    blocked_until: float | None = None
    is_queued: bool = False


def tasks_of(lanes: Iterable[Lane]) -> list[asyncio.Task[None]]:
    return [lane.task for lane in lanes if lane.task is not None]


class Lanes:
    """The waiting and running tasks of one worker, queued by record key. It chooses the next task."""

    def __init__(self, slots: int, reserve_slots: int = 0) -> None:
        self._slots = slots
        self._reserve_slots = reserve_slots
        self._lanes: dict[Key, Lane] = {}
        self._ready = FairShares[Lane]()
        self._suspects: deque[Lane] = deque()
        self._moving: dict[Key, Lane] = {}
        self._blocked: list[tuple[float, int, Lane]] = []
        self._pushed = 0
        self.running = 0
        """Tasks in flight, tombstones included."""
        self._is_alone = False
        """The running task is a suspect."""
        self.waiting = 0
        """Tasks read and not begun."""
        self.bytes = 0
        """The memory of the tasks that are waiting or in flight."""
        self.blocked = 0
        """Keys that wait for a retry."""

    def add(self, delivery: Delivery) -> None:
        key = delivery.key
        lane = self._lanes.get(key)
        if lane is None:
            lane = Lane(key)
            self._lanes[key] = lane
        lane.waiting.append(delivery)
        self._ready.promote(lane, delivery.priority)
        self.waiting += 1
        self.bytes += delivery.size
        self._queue(lane)

    def next(self) -> Lane | None:
        """Choose the next task to start, count it as running, and return its lane; None if none may start.

        A task that is suspected of killing its process starts only when nothing else runs, and runs alone.
        """
        while self._suspects and not self._suspects[0].waiting:  # it was cleared
            self._suspects.popleft()
        if self._suspects:
            if not self.running:
                return self._begin(self._suspects.popleft())
            return None
        if self._is_alone:
            return None
        if self.running < self._slots and (lane := self._ready.next()) is not None:
            return self._begin(lane)
        has_reserve = self.running < self._slots + self._reserve_slots
        if has_reserve and (lane := self._ready.next_of_unserved_owner()) is not None:
            return self._begin(lane)
        return None

    def ended(self, lane: Lane, task: asyncio.Task[None]) -> None:
        """Free the lane of a task that has ended. A second call does no harm: a task that is cancelled before
        its first step can't make the call itself."""
        if lane.task is task:
            self._release(lane)
            self._queue(lane)

    def give_back(self, lane: Lane) -> None:
        """Remove a lane's chosen task without running it, free its slot, and queue the lane's next task."""
        self._release(lane)
        self._queue(lane)

    def suspect(self, lane: Lane, attempt: Attempt) -> None:
        """Put a chosen task back because it was running during earlier crashes. It will start alone."""
        delivery = self._release(lane)
        delivery.attempt = attempt
        self._put_back(lane, delivery)

    def again(self, lane: Lane, until: float, *, is_put_off: bool = False) -> None:
        """Free a running task's slot, and retry the task at the time `until`. Its lane waits until then.

        With `is_put_off`, as at a spending ceiling, other owners go first: this owner's other tasks probably
        can't run either.
        """
        delivery = self._release(lane, is_put_off=is_put_off)
        lane.blocked_until = until
        self.blocked += 1
        self._pushed += 1
        heapq.heappush(self._blocked, (until, self._pushed, lane))
        self._put_back(lane, delivery)

    def unblock(self, now: float) -> None:
        while self._blocked and self._blocked[0][0] <= now:
            until, _, lane = heapq.heappop(self._blocked)
            if lane.blocked_until == until:
                self._free(lane)
                self._queue(lane)

    def requeue(self) -> None:
        """Queue the lanes that can run again since another worker has released its lease on their keys.

        They go to the front, because their tasks had already started on that worker.
        """
        for lane in reversed(list(self._lanes.values())):
            self._queue(lane, is_first=True)

    def sort_by_ordinal(self) -> None:
        """Sort the lanes that wait for a slot by the ordinal of their first task's goal in its job."""
        ready = [lane for lane in self._lanes.values() if lane.is_queued and lane not in self._suspects]
        for lane in ready:
            self._ready.discard(lane)
            lane.is_queued = False
        for lane in sorted(ready, key=lambda lane: lane.waiting[0].ordinal):
            self._queue(lane)

    def lend(self) -> Delivery | None:
        """Take a waiting task out of the queue to lend it to another worker; None if there is none to lend.

        A task is lent only if all slots here are taken. The caller must lease the task's key at once.
        """
        kept: list[Lane] = []
        lent = None
        while lent is None and self.running >= self._slots and (lane := self._ready.next()) is not None:
            lane.is_queued = False
            first = lane.waiting[0]
            if first.is_lent or first.failed_tries or first.outputs is not None:
                kept.append(lane)
            else:
                lent = first
                lent.is_lent = True
                self._ready.move_back(lent.share)
        for lane in reversed(kept):
            self._queue(lane, is_first=True)
        return lent

    def is_waiting(self, lent: Delivery) -> bool:
        """Return whether a task that was lent to another worker still waits here, first in its lane."""
        lane = self._lanes.get(lent.key)
        return lent.is_lent and lane is not None and bool(lane.waiting) and lane.waiting[0] is lent

    def take_back(self, lent: Delivery, retry_at: float | None) -> None:
        """End a task's loan to another worker: remove the task as done, or retry it at `retry_at`."""
        lane = self._lanes[lent.key]
        self._ready.discard(lane)
        self._begin(lane)
        if retry_at is None:
            self.give_back(lane)
        else:
            self.again(lane, retry_at, is_put_off=True)  # a receipt names no cause, which may be a pause

    def borrow(self, delivery: Delivery) -> Lane | None:
        """Give a slot to a task that another worker has lent, and return its lane; None without room."""
        room = self.room_for_failed if delivery.failed_tries else self.spare_slots
        if not room or delivery.key in self._lanes:
            return None
        self.add(delivery)
        lane = self._lanes[delivery.key]
        self._ready.discard(lane)
        return self._begin(lane)

    def relocate(self, lane: Lane) -> None:
        """Free the slot of a task that has failed on this worker, and keep the task for another worker."""
        delivery = self._release(lane)
        delivery.must_move = True
        self._put_back(lane, delivery)

    def to_relocate(self) -> list[Delivery]:
        """Return the tasks that have failed on this worker, and can now be sent to another one.

        Tasks whose key is leased, or that wait for a retry, are left out.
        """
        self._moving = {
            key: lane for key, lane in self._moving.items() if lane.waiting and lane.waiting[0].must_move
        }
        due = (lane.waiting[0] for lane in self._moving.values() if lane.blocked_until is None)
        return [delivery for delivery in due if delivery.assignment.is_free(delivery.record.key)]

    def keep(self, delivery: Delivery) -> None:
        """Queue a task on this worker again, at the front, instead of moving it to another worker."""
        delivery.must_move = False
        if lane := self._lanes.get(delivery.key):
            self._queue(lane, is_first=True)

    @property
    def room_for_failed(self) -> int:
        """How many more tasks this worker can take now from workers on which they have failed."""
        if self._suspects or self._is_alone:
            return 0
        return max(0, self._slots + self._reserve_slots + SLOTS_FOR_MOVED - self.running)

    @property
    def spare_slots(self) -> int:
        """The number of free slots that this worker can offer to others; 0 if its own tasks wait for one."""
        if self._ready or self._suspects or self._is_alone:
            return 0
        return max(0, self._slots - self.running)

    @property
    def unblocks_at(self) -> float | None:
        if self._blocked:
            return self._blocked[0][0]
        return None

    def clear(self, partitions: Collection[int]) -> list[Delivery]:
        """Remove and return the waiting tasks of these partitions. Running tasks stay."""
        return self._clear(partitions, lambda delivery: False)

    def clear_above(self, partition: int, offset: int) -> list[Delivery]:
        """Remove and return the waiting tasks of a partition whose offsets are higher than `offset`.

        Running tasks stay. So does a task that has finished its work, and only has to write its outputs.
        """
        return self._clear(
            [partition], lambda delivery: delivery.record.offset <= offset or delivery.outputs is not None
        )

    def _clear(self, partitions: Collection[int], stays: Callable[[Delivery], bool]) -> list[Delivery]:
        cleared: list[Delivery] = []
        for lane in [lane for lane in self._lanes.values() if lane.key[0] in partitions]:
            stay = deque(delivery for delivery in lane.waiting if stays(delivery))
            removed = [delivery for delivery in lane.waiting if not stays(delivery)]
            cleared += removed
            self.bytes -= sum(delivery.size for delivery in removed)
            self.waiting -= len(lane.waiting) - len(stay)
            lane.waiting = stay
            if not stay:
                lane.is_queued = False
                self._ready.discard(lane)
                if lane.blocked_until is not None:
                    self._free(lane)
                self._sweep(lane)
        return cleared

    def in_flight(self, partitions: Collection[int] | None = None) -> Iterator[Lane]:
        for lane in list(self._lanes.values()):
            if lane.running is not None and (partitions is None or lane.key[0] in partitions):
                yield lane

    def in_line(self) -> list[Record]:
        """Return the records of the waiting tasks, except those that await a retry or are lent out."""
        lanes = (lane for lane in self._lanes.values() if lane.blocked_until is None)
        return [
            delivery.record for lane in lanes for delivery in lane.waiting if not delivery.is_with_borrower
        ]

    def __len__(self) -> int:
        return len(self._lanes)

    def _begin(self, lane: Lane) -> Lane:
        lane.is_queued = False
        lane.running = lane.waiting.popleft()
        lane.running.is_lent = False
        self.waiting -= 1
        self.running += 1
        self._ready.take_slot(lane.running.share)
        self._is_alone = self._is_alone or lane.running.attempt.is_suspect
        return lane

    def _release(self, lane: Lane, *, is_put_off: bool = False) -> Delivery:
        delivery = lane.running
        lane.running = None
        lane.task = None
        assert delivery is not None, "only a running lane is released"
        self.running -= 1
        self._ready.free_slot(delivery.share, is_put_off=is_put_off)
        self.bytes -= delivery.size
        self._is_alone = self._is_alone and not delivery.attempt.is_suspect
        return delivery

    def _put_back(self, lane: Lane, delivery: Delivery) -> None:
        lane.waiting.appendleft(delivery)
        self.waiting += 1
        self.bytes += delivery.size
        self._queue(lane)

    def _free(self, lane: Lane) -> None:
        lane.blocked_until = None
        self.blocked -= 1

    def _queue(self, lane: Lane, *, is_first: bool = False) -> None:
        if lane.running is not None or lane.blocked_until is not None or lane.is_queued:
            return
        if not lane.waiting:
            self._sweep(lane)
        elif lane.waiting[0].must_move:
            self._moving[lane.key] = lane
        elif lane.waiting[0].assignment.is_free(lane.key[1]):
            lane.is_queued = True
            if lane.waiting[0].attempt.is_suspect:
                self._suspects.append(lane)
            else:
                # An urgent task can't pass those before it in its lane, so they get its priority.
                priority = max(delivery.priority for delivery in lane.waiting)
                self._ready.add(lane, priority, lane.waiting[0].share, is_first=is_first)

    def _sweep(self, lane: Lane) -> None:
        idle = lane.running is None and not lane.waiting and lane.blocked_until is None
        if idle and self._lanes.get(lane.key) is lane:
            del self._lanes[lane.key]
