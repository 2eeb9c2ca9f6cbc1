"""Runs the components of one process, such as the orchestrator and workers, and restarts those that fail.

The pause before a restart grows while a component keeps failing early, and the other components go on. If no
other runs, the error ends the process, and its supervisor starts a new one.
"""

import asyncio
import logging
import time
from collections.abc import Sequence
from dataclasses import dataclass, field

from codeconvoy.orchestrator.fleet.garbage_collector import collect_rarely
from codeconvoy.orchestrator.fleet.logs import COMPONENT
from codeconvoy.orchestrator.hosting.processes.components import Component, Engine
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.waiting.backoff import pause_after, sleep_unless

RESTART_SECONDS = (0.5, 30.0)
"""First and longest pause before a component is restarted."""
HOLDS_SECONDS = 60.0
"""After a component has run for this long, its next pause before a restart is the shortest again."""
logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Hosted:
    """A component, and what became of it here."""

    component: Component
    engine: Engine | None = None
    """The engine that was made and does not run yet."""
    is_running: bool = False
    """The component was made and has not failed since."""
    stop: asyncio.Event = field(default_factory=asyncio.Event)
    """The event that stops the current run. A component also stops its own engines if one of them fails."""
    draining: asyncio.Event = field(default_factory=asyncio.Event)


class Host:
    """Runs the components of one process, restarts those that fail, and stops them in order."""

    def __init__(
        self,
        components: Sequence[Component],
        redact: Redact,
        restart_seconds: tuple[float, float] = RESTART_SECONDS,
    ) -> None:
        self._hosted = [_Hosted(component) for component in components]
        self._redact = redact
        self._restart_seconds = restart_seconds

    async def start(self) -> None:
        """Start every component. `run` tries again to start those that fail.

        Raises:
            Exception: none can start; what kept the first one from it.
        """
        starts = (hosted.component.start() for hosted in self._hosted)
        outcomes = await asyncio.gather(*starts, return_exceptions=True)
        failures = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
        if len(failures) == len(outcomes):
            raise failures[0]
        for member, outcome in zip(self._hosted, outcomes, strict=True):
            if not isinstance(outcome, BaseException):
                member.engine = outcome
                member.is_running = True

    async def run(self, stop: asyncio.Event) -> None:
        """Keep all components running until asked to stop, then drain them stage by stage.

        Raises:
            Exception: the last one that ran has failed.
        """
        collect_rarely()
        keepers = {
            hosted.component.name: asyncio.create_task(self._keep(hosted), name=hosted.component.name)
            for hosted in self._hosted
        }
        stopping = asyncio.create_task(stop.wait())
        try:
            # A keeper ends before the drain only if its component's error is to end the process.
            await asyncio.wait([stopping, *keepers.values()], return_when=asyncio.FIRST_COMPLETED)
            for stage in sorted({hosted.component.stage for hosted in self._hosted}):
                drained = [hosted for hosted in self._hosted if hosted.component.stage == stage]
                for member in drained:
                    member.draining.set()
                    member.stop.set()
                await asyncio.wait([keepers[hosted.component.name] for hosted in drained])
        finally:
            for task in (stopping, *keepers.values()):
                task.cancel()
        for keeper in keepers.values():
            keeper.result()

    async def _keep(self, hosted: _Hosted) -> None:
        name = hosted.component.name
        COMPONENT.set(name)
        failures = 0
        while not hosted.draining.is_set():
            began = time.monotonic()
            try:
                await self._run_once(hosted)
            except Exception as error:
                others = (other for other in self._hosted if other is not hosted)
                if hosted.draining.is_set() or not any(other.is_running for other in others):
                    raise
                failures = 1 if time.monotonic() - began >= HOLDS_SECONDS else failures + 1
                pause = pause_after(failures, self._restart_seconds)
                reason = self._redact(_reason(error))
                for health in hosted.component.healths.values():
                    health.failure = f"failed: {reason}"
                # An error that is raised on purpose names its cause; of any other the stack is needed.
                stack = None if isinstance(error, ConvoyError) else error
                logger.error("%s failed, restarting in %.1f s: %s", name, pause, reason, exc_info=stack)
                await sleep_unless(hosted.draining, pause)

    async def _run_once(self, hosted: _Hosted) -> None:
        engine = hosted.engine or await hosted.component.start()
        hosted.engine = None
        hosted.stop = asyncio.Event()
        if hosted.draining.is_set():
            return
        for health in hosted.component.healths.values():
            health.started()
        hosted.is_running = True
        try:
            await engine(hosted.stop)
        finally:
            hosted.is_running = False


def _reason(error: Exception) -> str:
    if isinstance(error, ConvoyError):
        return str(error)
    return f"{type(error).__name__}: {error}"
