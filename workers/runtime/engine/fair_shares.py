"""Chooses the waiting task that gets a worker's free slot: by priority, then fairly by owner and by job.

Of the owners that wait, the one with the fewest running tasks is next, so long tasks win no larger share than
short ones. If several have equally few, it is the one that has waited longest. The same rule then chooses one
of that owner's jobs, and one of that job's partitions. All jobs without an owner count as one owner's.

If a task is put off, as at a spending ceiling, its slot goes to another owner of any priority. Otherwise the
retries of a long queue would keep the slots from tasks that can run.
"""

from collections import Counter, OrderedDict
from collections.abc import Container, Hashable, Iterable
from typing import NamedTuple

_Group = tuple[bytes | int, ...]
"""The first fields of a `SlotShare`: everybody, an owner, a job, or a job's part of a partition."""


class SlotShare(NamedTuple):
    """The owner, job and partition of a task. A worker's slots are shared fairly at each of these levels."""

    owner: bytes
    job_id: bytes
    partition: int

    @property
    def groups(self) -> list[_Group]:
        return [self[:depth] for depth in range(1, len(self) + 1)]


class _Line[T: Hashable]:
    """The waiting items of one priority."""

    def __init__(self) -> None:
        self._members: dict[_Group, OrderedDict[_Group, None]] = {}
        """The waiting groups within each group, the one that has waited longest first."""
        self._items: dict[_Group, OrderedDict[T, None]] = {}

    def __bool__(self) -> bool:
        return bool(self._items)

    def add(self, item: T, share: SlotShare, *, is_first: bool) -> None:
        if share not in self._items:
            self._items[share] = OrderedDict()
            for group in share.groups:
                self._members.setdefault(group[:-1], OrderedDict())[group] = None
        self._items[share][item] = None
        self._items[share].move_to_end(item, last=not is_first)

    def remove(self, item: T, share: SlotShare) -> None:
        del self._items[share][item]
        if self._items[share]:
            return
        del self._items[share]
        for group in reversed(share.groups):
            parent = group[:-1]
            del self._members[parent][group]
            if self._members[parent]:
                return
            del self._members[parent]

    def move_back(self, share: SlotShare) -> None:
        for group in share.groups:
            if group in self._members.get(group[:-1], ()):
                self._members[group[:-1]].move_to_end(group)

    def first(self, running: Counter[_Group], without: Container[_Group]) -> T | None:
        group: _Group = ()
        while members := self._members.get(group):
            chosen = _least_served((member for member in members if member not in without), running)
            if chosen is None:
                return None
            group = chosen
        return next(iter(self._items[group]))


def _least_served(groups: Iterable[_Group], running: Counter[_Group]) -> _Group | None:
    """Return the first group with the fewest slots. The search skips at most one group for each slot."""
    busy = []
    for group in groups:
        if group not in running:
            return group
        busy.append(group)
    return min(busy, key=running.__getitem__, default=None)


class FairShares[T: Hashable]:
    """A queue of waiting tasks: the highest priority is next, and in it the least served owner and job."""

    def __init__(self) -> None:
        self._lines: dict[int, _Line[T]] = {}
        self._places: dict[T, tuple[int, SlotShare]] = {}
        self._running = Counter[_Group]()
        self._put_off: set[_Group] = set()
        """The owners that have had a task put off since a task last ended, or a slot stayed free."""

    def __bool__(self) -> bool:
        return bool(self._places)

    def add(self, item: T, priority: int, share: SlotShare, *, is_first: bool = False) -> None:
        """Queue an item behind the others of its owner, job and partition, or before them if `is_first`."""
        self._places[item] = priority, share
        self._lines.setdefault(priority, _Line()).add(item, share, is_first=is_first)

    def promote(self, item: T, priority: int) -> None:
        """Raise a queued item's priority. Do nothing if it is not queued, or has that priority or more."""
        if item in self._places:
            before, share = self._places[item]
            if priority > before:
                self.discard(item)
                self.add(item, priority, share)

    def discard(self, item: T) -> None:
        if item in self._places:
            priority, share = self._places.pop(item)
            self._lines[priority].remove(item, share)
            if not self._lines[priority]:
                del self._lines[priority]

    def next(self) -> T | None:
        """Remove and return the item that gets the next free slot; None if the queue is empty."""
        for without in (self._put_off, ()):
            if (item := self._take(without)) is not None:
                return item
        self._put_off.clear()
        return None

    def next_of_unserved_owner(self) -> T | None:
        """Remove and return the next item of an owner who has no running task; None if there is none."""
        return self._take(self._running)

    def _take(self, without: Container[_Group]) -> T | None:
        for priority in sorted(self._lines, reverse=True):
            if (item := self._lines[priority].first(self._running, without)) is not None:
                self.discard(item)
                return item
        return None

    def take_slot(self, share: SlotShare) -> None:
        self._running.update(share.groups)

    def free_slot(self, share: SlotShare, *, is_put_off: bool) -> None:
        """Note that a task has ended, and move its owner, job and partition to the back of the queue.

        `is_put_off` means that the task could not run now, as at a spending ceiling. Other owners then go
        first.
        """
        if is_put_off:
            self._put_off.add((share.owner,))
        else:
            self._put_off.clear()
        for group in share.groups:
            self._running[group] -= 1
            if not self._running[group]:
                del self._running[group]
        self.move_back(share)

    def move_back(self, share: SlotShare) -> None:
        for line in self._lines.values():
            line.move_back(share)
