"""The pool engine's stores in memory."""

from collections.abc import Collection, Mapping, Sequence

from typing_extensions import override

from codeconvoy.workers.runtime.engine.crash_counts import UNSUSPECTED, At, Attempt, Attempts
from codeconvoy.workers.runtime.engine.leases import RELEASED, Lease, Leases


class MemoryAttempts(Attempts):
    """Starts in memory, which outlive the processes of a simulation."""

    def __init__(self) -> None:
        self._notes: dict[At, Attempt] = {}

    @override
    async def begin(self, starts: Sequence[At]) -> Mapping[At, Attempt]:
        found = {at: self._notes[at] for at in starts if at in self._notes}
        self._notes |= {at: UNSUSPECTED for at in starts if at not in found}
        return found

    @override
    async def note(self, at: At, attempt: Attempt) -> None:
        self._notes[at] = attempt

    @override
    async def forget_starts(self, done: Sequence[At]) -> None:
        for at in done:
            self._notes.pop(at, None)


class MemoryLeases(Leases):
    """Leases in memory, which outlive the processes of a simulation."""

    def __init__(self) -> None:
        self._owners: dict[int, str] = {}
        self._leases: dict[int, dict[str, Lease]] = {}

    @override
    async def take(self, partition: int, owner: str) -> Mapping[str, Lease]:
        held = {key: lease for key, lease in self._leases.get(partition, {}).items() if lease != RELEASED}
        self._owners[partition] = owner
        self._leases[partition] = held
        return dict(held)

    @override
    async def read(self, partition: int, keys: Collection[str]) -> Mapping[str, Lease]:
        return {key: lease for key, lease in self._leases.get(partition, {}).items() if key in keys}

    @override
    async def claim(self, partition: int, holder: str, keys: Collection[str], if_owner: str = "") -> bool:
        if if_owner and self._owners.get(partition, if_owner) != if_owner:
            return False
        self._leases.setdefault(partition, {}).update(dict.fromkeys(keys, Lease(holder)))
        return True

    @override
    async def renew(self, partition: int, holder: str, keys: Collection[str]) -> Collection[str]:
        leases = self._leases.setdefault(partition, {})
        for key in keys:
            if (lease := leases.get(key, Lease(holder))).holder == holder:
                leases[key] = Lease(holder, lease.renewals + 1)
        return [key for key in keys if leases[key].holder != holder]

    @override
    async def release(self, partition: int, holder: str, keys: Collection[str]) -> None:
        leases = self._leases.setdefault(partition, {})
        leases.update({key: RELEASED for key in keys if leases.get(key, Lease(holder)).holder == holder})


class NoLeases(MemoryLeases):
    """Grants no lease, so a task ends with the assignment of its partition."""

    @override
    async def claim(self, partition: int, holder: str, keys: Collection[str], if_owner: str = "") -> bool:
        return False
