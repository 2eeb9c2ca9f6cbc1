"""Lets a worker finish its running tasks after Kafka has moved their partition to another worker.

Kafka moves a partition as soon as a worker joins or leaves, and an agent may need another hour. So the old
owner leases the keys of its running tasks before it gives the partition up. It finishes these tasks, writes
their outputs, and releases each key. The new owner starts all other keys at once.

Only the owner commits offsets. So it gets a leased task, too, after the release, as it would after a crash:
the handler then finds the task's answer or stored result, or continues its draft.
"""

import asyncio
import logging
import uuid
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.engine.crash_counts import At
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lane
from codeconvoy.workers.runtime.engine.leases import RELEASED, Lease, Leases
from codeconvoy.workers.waiting.backoff import sleep_unless

logger = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class _Claim:
    """The leases for the tasks that were still running here when their partition was revoked."""

    partition: int
    holder: str
    tasks: dict[str, tuple[Delivery, asyncio.Task[None]]]
    """The tasks by key, until the key is released."""
    is_granted: bool = False


class HeldLeases:
    """Takes, renews and releases leases in Redis for running tasks whose partitions this worker does not own.

    While a task's key is leased, the partition's owner starts no task with that key.
    """

    def __init__(
        self,
        leases: Leases,
        instance: str,
        limits: PoolLimits,
        forget_starts: Callable[[Sequence[At]], Awaitable[None]],
    ) -> None:
        """`forget_starts` is called for ended tasks, so that the new owner does not count them as crashes."""
        self.owner = f"{instance}/{uuid.uuid4().hex[:12]}"
        self._leases = leases
        self._limits = limits
        self._forget_starts = forget_starts
        self._claims: list[_Claim] = []
        self._count = 0
        self._changed = asyncio.Event()

    def new_holder(self) -> str:
        self._count += 1
        return f"{self.owner}/{self._count}"

    def adopt(self, lane: Lane, holder: str) -> None:
        """Keep renewing the lease of a task borrowed from another worker, and release it at its end."""
        assert lane.running is not None, "the task has begun"
        assert lane.task is not None, "the task has begun"
        partition, key = lane.key
        self._claims.append(_Claim(partition, holder, {key: (lane.running, lane.task)}, is_granted=True))
        lane.task.add_done_callback(lambda _: self._changed.set())
        self._changed.set()

    async def claim(self, lanes: Sequence[Lane], *, is_lost: bool = False) -> None:
        """Lease the keys of running tasks whose partitions are being revoked, so that they can finish here.

        Redis is tried for `drain_seconds`. Each task that gets its lease is marked `is_leased`. With
        `is_lost`, a partition's leases are refused if a new owner has taken it, since that owner may have
        started the tasks.
        """
        claims: dict[int, _Claim] = {}
        for lane in lanes:
            if lane.running is None or lane.task is None or lane.task.cancelling():
                continue
            partition, key = lane.key
            if partition not in claims:
                claims[partition] = _Claim(partition, self.new_holder(), {})
            claims[partition].tasks[key] = lane.running, lane.task
            lane.task.add_done_callback(lambda _: self._changed.set())
        try:
            async with asyncio.timeout(self._limits.drain_seconds):
                for claim in claims.values():
                    await self._claim(claim, self.owner if is_lost else "")
        except TimeoutError:
            logger.warning("stopping the tasks of partitions that move: Redis has not stored their leases")
        finally:
            # Also those without an answer: they may be stored, and must be released.
            self._claims += claims.values()
            self._changed.set()

    async def _claim(self, claim: _Claim, if_owner: str) -> None:
        while True:
            try:
                keys = list(claim.tasks)
                claim.is_granted = await self._leases.claim(claim.partition, claim.holder, keys, if_owner)
                break
            except Unavailable:
                await asyncio.sleep(self._limits.renew_seconds)
        for delivery, _ in claim.tasks.values():
            delivery.is_leased = claim.is_granted

    async def run(self) -> None:
        """Renew the leases of running tasks, and release those of ended ones, until cancelled."""
        while True:
            self._changed.clear()
            await self.update()
            if self._claims:
                await sleep_unless(self._changed, self._limits.renew_seconds)
            else:
                await self._changed.wait()

    async def update(self) -> None:
        """Renew the leases of running tasks and release those of ended tasks, once.

        An outage of Redis is ignored: the partition's new owner can't start a task during it either.
        """
        try:
            for claim in tuple(self._claims):
                await self._release_ended(claim)
                if claim.is_granted and claim.tasks:
                    await self._renew(claim)
        except Unavailable as unavailable:
            logger.debug("failed to renew leases, will retry: %s", unavailable)
        self._claims = [claim for claim in self._claims if claim.tasks]

    async def _release_ended(self, claim: _Claim) -> None:
        if ended := {key: delivery for key, (delivery, task) in claim.tasks.items() if task.done()}:
            await self._forget_starts([delivery.at for delivery in ended.values() if delivery.is_leased])
            await self._leases.release(claim.partition, claim.holder, list(ended))
            for key in ended:
                del claim.tasks[key]

    async def _renew(self, claim: _Claim) -> None:
        for key in await self._leases.renew(claim.partition, claim.holder, list(claim.tasks)):
            delivery, task = claim.tasks.pop(key)
            delivery.is_leased = False
            if not (task.done() or task.cancelling()):
                logger.warning(
                    "stopping the task at partition %s, offset %s: its lease has expired", *delivery.at
                )
                task.cancel()


@dataclass(eq=False, repr=False)
class AwaitedLeases:
    """Tracks which keys of this worker's partitions have a task that still runs on another worker.

    It keeps `Assignment.leased` up to date from Redis, and ends the leases that are no longer renewed.
    """

    leases: Leases
    owner: str
    limits: PoolLimits
    assigned: Mapping[int, Assignment]
    freed: Callable[[], None]
    """Is called when more keys may start."""
    _seen: dict[tuple[Assignment, str], tuple[Lease, bool, float]] = field(default_factory=dict)
    """For each leased key: its last lease, whether that is still stored, and when either changed."""
    _is_unavailable: bool = False
    _has_news: asyncio.Event = field(default_factory=asyncio.Event)
    _leasing: set[tuple[Assignment, str]] = field(default_factory=set)
    """Keys whose leases are being written. The store may still have the release of an earlier one."""

    @contextmanager
    def leasing(self, assignment: Assignment, key: str) -> Iterator[None]:
        """Block a record key here while the `with` block lends its task out, and until that lease ends."""
        assert assignment.leased is not None, "the key was free"
        assignment.leased |= {key}
        self._leasing.add((assignment, key))
        try:
            yield
        finally:
            self._leasing.discard((assignment, key))
            self._has_news.set()

    def add(self, assignment: Assignment) -> None:
        """Start no task of a newly assigned partition until its leases have been read from Redis."""
        assignment.leased = None
        self._has_news.set()

    async def run(self) -> None:
        """Poll Redis for the leases in assigned partitions, and unblock released keys, until cancelled."""
        while True:
            self._has_news.clear()
            await self._update()
            if any(assignment.leased is None or assignment.leased for assignment in self.assigned.values()):
                await sleep_unless(self._has_news, self.limits.renew_seconds)
            else:
                self._seen.clear()
                await self._has_news.wait()

    async def _update(self) -> None:
        is_freed = False
        try:
            for assignment in tuple(self.assigned.values()):
                before = assignment.leased
                if not assignment.is_ending:
                    leased = await self._still_leased(assignment)
                    if leased != before:
                        is_freed = True
                    lent_meanwhile = frozenset(assignment.leased or ()).difference(before or ())
                    assignment.leased = leased | lent_meanwhile
            self._is_unavailable = False
        except Unavailable as unavailable:
            if not self._is_unavailable:
                logger.warning(
                    "failed to read leases, holding back the tasks of new partitions: %s", unavailable
                )
            self._is_unavailable = True
        if is_freed:
            self.freed()

    async def _still_leased(self, assignment: Assignment) -> frozenset[str]:
        partition = assignment.at.partition
        keys = assignment.leased
        unwritten = frozenset(key for lender, key in self._leasing if lender is assignment)
        if keys is None:
            leases = await self.leases.take(partition, self.owner)
            keys = frozenset(leases)
        elif keys:
            leases = await self.leases.read(partition, sorted(keys))
        else:
            return keys
        return unwritten.union(
            [key for key in sorted(keys - unwritten) if await self._is_held(assignment, key, leases.get(key))]
        )

    async def _is_held(self, assignment: Assignment, key: str, stored: Lease | None) -> bool:
        """Return whether a key's holder still works on it. Release the key if the holder seems dead."""
        if stored == RELEASED:
            self._seen.pop((assignment, key), None)
            return False
        now = asyncio.get_running_loop().time()
        last, was_stored, since = self._seen.get((assignment, key), (RELEASED, False, now))
        lease = stored or last
        is_stored = stored is not None
        # After an outage, the holder gets the whole time again: it could not renew either.
        if self._is_unavailable or (lease, is_stored) != (last, was_stored):
            since = now
        self._seen[assignment, key] = lease, is_stored, since
        if now - since < self.limits.lease_seconds:
            return True
        logger.warning("taking over a task: its lease %s was not renewed", lease.holder)
        await self.leases.release(assignment.at.partition, lease.holder, [key])
        return False
