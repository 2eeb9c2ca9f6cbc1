"""Keeps the broker and the Redis of a local fleet running, and watches its disks.

A service that ends, or hangs, is started again at the same address, so its clients only see an outage. It is
never given up, since what it needs may come back. `outages.py` passes the causes on to waiting commands.
"""

import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Protocol, runtime_checkable

from codeconvoy.orchestrator.hosting.local.outages import OutageNotes, recording_outages
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.machine.disk_space import find_full_disk
from codeconvoy.workers.waiting.backoff import Pauses, pause_after


@runtime_checkable
class Restartable(Protocol):
    """A Kafka or Redis server that this process has started, and can watch and restart."""

    def describe_end(self) -> str:
        """Return how the server's process has ended, and why; empty while it runs."""
        ...

    def answers(self, seconds: float) -> bool: ...

    def restart(self, is_given_up: Callable[[], bool]) -> None:
        """Kill the server if it runs, start it again, and wait until it answers or `is_given_up()`.

        Raises:
            Unavailable, OSError: it did not start.
        """
        ...


@dataclass(frozen=True, slots=True)
class KeeperTimes:
    """How often a `ServiceKeeper` checks its Kafka or Redis, and how long it waits. Times are in seconds."""

    look: float = 0.5
    """The interval between two checks of the process."""
    looks_per_probe: int = 20
    answer: float = 5.0
    unanswered: int = 12
    """A service counts as hanging after this many unanswered probes in a row. Counting probes leaves out the
    time for which the fleet was stopped."""
    restart: Pauses = (0.5, 10.0)


class ServiceKeeper:
    def __init__(
        self,
        service: Restartable,
        data: Path,
        report: Callable[[str], None],
        stop: threading.Event,
        times: KeeperTimes | None = None,
    ) -> None:
        """`report` is called with the cause of an outage, and with an empty text at its end."""
        self._service = service
        self._data = data
        self._report = report
        self._stop = stop
        self._times = times or KeeperTimes()

    def run(self) -> None:
        while cause := self._wait_for_outage():
            self._report(f"{cause}. Restarting it")
            if self._restart():
                self._report("")

    def _wait_for_outage(self) -> str:
        """Return the cause of the next outage; empty if the keeper stops first."""
        times = self._times
        looks = 0
        unanswered = 0
        while not self._stop.wait(times.look):
            if cause := self._service.describe_end():
                return cause
            looks += 1
            if unanswered or looks % times.looks_per_probe == 0:
                unanswered = 0 if self._service.answers(times.answer) else unanswered + 1
            if unanswered >= times.unanswered:
                return "it does not answer"
        return ""

    def _restart(self) -> bool:
        """Try until the service is back. False if the keeper stops first."""
        failures = 0
        while not self._stop.is_set():
            try:
                self._service.restart(self._stop.is_set)
                return not self._stop.is_set()
            except (Unavailable, OSError) as error:
                cause = error.reason if isinstance(error, Unavailable) else str(error)
                full = " while its disk is full" if find_full_disk([self._data]) else ""
                self._report(f"it can't be restarted{full}: {cause}. Trying again")
            failures += 1
            self._pause(pause_after(failures, self._times.restart))
        return False

    def _pause(self, seconds: float) -> None:
        """Wait before the next try. Room on a disk that was full ends the wait."""
        was_full = find_full_disk([self._data]) is not None
        for _ in range(max(1, round(seconds / self._times.look))):
            if self._stop.wait(self._times.look) or (was_full and find_full_disk([self._data]) is None):
                return


@contextmanager
def keeping(
    services: Mapping[str, object], data: Path, folders: Sequence[Path], on_note: Callable[[str], None]
) -> Iterator[None]:
    """During the `with` block, restart the local Kafka and Redis whenever they end or hang.

    Outages and full disks are reported to `on_note`. A service that is not `Restartable` is ignored.

    Args:
        services: by the name that users know.
        data: the fleet's directory.
        folders: all that the fleet writes to.
        on_note: is called from other threads.
    """
    kept = {name: service for name, service in services.items() if isinstance(service, Restartable)}
    stop = threading.Event()
    with recording_outages(data, tuple(kept)) as record, OutageNotes(data, folders, on_note).printing():
        threads = [
            threading.Thread(
                target=ServiceKeeper(service, data, partial(record, name), stop).run, daemon=True
            )
            for name, service in kept.items()
        ]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            for thread in threads:
                thread.join()
