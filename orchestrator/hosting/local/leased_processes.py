"""The processes of a fleet on demand: which one runs each component, and for which request it was started.

Each component runs once. A second worker of a role would take partitions from the first, and so interrupt the
agents that are at work.
"""

import asyncio
import os
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

from codeconvoy.orchestrator.fleet.connection import Connection
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.fingerprints import Fingerprints, changed_parts, fingerprints_of
from codeconvoy.orchestrator.hosting.local.leases import LeaseRequest
from codeconvoy.orchestrator.hosting.local.local_fleet import child_environment, local_service
from codeconvoy.orchestrator.hosting.local.supervisor import Child, Supervisor
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS, READERS


@dataclass(frozen=True, slots=True)
class LeasedProcess:
    """A process, and what it was started with."""

    child: Child
    components: frozenset[str]
    fingerprints: Fingerprints

    @property
    def advances_jobs(self) -> bool:
        """Whether it does more than fold the logs into Redis."""
        return not self.components <= set(READERS)

    def is_outdated_for(self, request: LeaseRequest) -> bool:
        """Whether it was started in another environment than the request's, or in an unknown one."""
        if not self.fingerprints:
            return self.advances_jobs and bool(request.fingerprints)
        return bool(changed_parts(self.fingerprints, request.fingerprints))


class LeasedProcesses:
    """Starts and removes the processes of a fleet on demand."""

    def __init__(self, settings: Settings, connection: Connection, supervisor: Supervisor) -> None:
        self._settings, self._connection, self._supervisor = settings, connection, supervisor
        self.running: list[LeasedProcess] = []

    @property
    def components(self) -> frozenset[str]:
        """All components that run, and are not held."""
        return frozenset(name for one in self.running if not one.child.is_held for name in one.components)

    def children_of(self, components: Collection[str]) -> list[Child]:
        """Return the processes that run these components."""
        return [one.child for one in self.running if not one.components.isdisjoint(components)]

    def changed_parts(self, request: LeaseRequest) -> frozenset[str]:
        """Return the parts in which the processes of a request's components differ from it."""
        needed = (one for one in self.running if not one.components.isdisjoint(request.all_components))
        return frozenset(n for one in needed for n in changed_parts(one.fingerprints, request.fingerprints))

    def start_missing(self, components: Sequence[str], request: LeaseRequest) -> None:
        """Start components in the environment of a request. They are held until `release` is called.

        Workers never share a process with the folds.
        """
        missing = [name for name in dict.fromkeys(components) if not self.children_of([name])]
        self._start("core", 1, [name for name in missing if name in FOLDS], request)
        self._start("workers", 0, [name for name in missing if name not in FOLDS], request)

    def release(self, components: Collection[str]) -> None:
        """Let the processes of these components connect, and work."""
        for child in self.children_of(components):
            self._supervisor.release(child)

    async def remove(self, is_unwanted: Callable[[LeasedProcess], bool], hurry: asyncio.Event) -> None:
        """Drain some of the processes."""
        unwanted = [one.child for one in self.running if is_unwanted(one)]
        self.running = [one for one in self.running if not is_unwanted(one)]
        await self._supervisor.remove(unwanted, hurry)

    def _start(self, name: str, stage: int, components: Sequence[str], request: LeaseRequest) -> None:
        if components:
            taken = {child.service.name for child in self._supervisor.children}
            number = next(number for number in count() if f"{name}-{number}" not in taken)
            service = local_service(
                self._settings.data.resolve(), name, ("host", "--held", *components), stage, number
            )
            directory = Path(os.fsdecode(request.directory)) if request.directory else None
            environment = child_environment(self._settings, self._connection, request.variables)
            child = self._supervisor.add(replace(service, directory=directory), environment)
            fingerprints = fingerprints_of(components, request.fingerprints)
            self.running.append(LeasedProcess(child, frozenset(components), fingerprints))
