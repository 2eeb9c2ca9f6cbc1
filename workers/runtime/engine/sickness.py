"""Decides whether a worker is sick, which means that its machine makes tasks fail, and when it has recovered.

A worker is sick while its disk is full. Otherwise a step must have failed here and succeeded on another
worker, so a job that fails everywhere makes no worker sick. A flaky test or a short outage looks the same
once, so one of these must hold as well:

* The step's self-test fails here afterwards. The worker is well when that passes.
* It happens again afterwards, with another job, and no task has succeeded here in between. The worker then
  rests, twice as long each time. If it returns too early, its tasks move again, which costs only time.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import NamedTuple

from cachetools import FIFOCache

from codeconvoy.workers.machine.relocation import Suspicion
from codeconvoy.workers.runtime.engine.crash_counts import At
from codeconvoy.workers.waiting.backoff import pause_after
from codeconvoy.workers.waiting.running_time import loop_time

TEST_SECONDS = 15.0
"""The pause between two self-tests."""
FIRST_REST_SECONDS = 60.0
MAX_SICK_SECONDS = 900.0
"""The longest sickness without new evidence. A self-test may have begun to fail for another reason."""
MAX_SUSPICIONS = 16
"""The number of failures that are remembered. Each self-test keeps a snapshot."""

logger = logging.getLogger(__name__)


class _Failure(NamedTuple):
    """A failure for which a task has left this worker, with the task's job and the event loop's time."""

    suspicion: Suspicion
    job: bytes
    time: float


class Sickness:
    """Decides whether this worker's machine is faulty, from steps that fail here and succeed elsewhere."""

    def __init__(self, find_fault: Callable[[], object] = lambda: None) -> None:
        """`find_fault` returns a fault that the host can see by itself, or None."""
        self._find_fault = find_fault
        self._failures = FIFOCache[At, _Failure](MAX_SUSPICIONS)
        self._confirmed = asyncio.Queue[tuple[_Failure, str]](MAX_SUSPICIONS)
        self._first: _Failure | None = None
        """The failure that may have been chance, with the time at which another worker had succeeded."""
        self._rests = 0
        self._shown = ""

    @property
    def reason(self) -> str:
        """Why the worker is sick; empty if it is well."""
        return str(self._find_fault() or self._shown)

    def note_failure(self, at: At, job: bytes, suspicion: Suspicion) -> None:
        self._failures[at] = _Failure(suspicion, job, loop_time())

    def note_success_here(self) -> None:
        self._first = None
        self._rests = 0

    def note_success_elsewhere(self, at: At, instance: str) -> None:
        failure = self._failures.pop(at, None)
        if failure is not None and not self._confirmed.full():
            self._confirmed.put_nowait((failure, instance))

    async def run(self) -> None:
        """Check each step that failed here and succeeded elsewhere, to update `reason`, until cancelled."""
        well_since = float("-inf")
        while True:
            failure, instance = await self._confirmed.get()
            if failure.time >= well_since:
                await self._judge(failure, instance)
            if self._shown:
                self._shown = ""
                well_since = loop_time()

    async def _judge(self, failure: _Failure, instance: str) -> None:
        """Return at once if the worker is well, and otherwise when it has recovered."""
        suspicion = failure.suspicion
        reason = f"{suspicion.step} fails here and succeeds on {instance}: {suspicion.reason}"
        if await _fails_again(suspicion):
            self._shown = reason
            ends = loop_time() + MAX_SICK_SECONDS
            while loop_time() < ends:
                await asyncio.sleep(TEST_SECONDS)
                if not await _fails_again(suspicion):
                    return
        elif self._first is None:
            self._first = failure._replace(time=loop_time())
        elif failure.time > self._first.time and failure.job != self._first.job:
            self._shown = reason
            self._rests += 1
            await asyncio.sleep(pause_after(self._rests, (FIRST_REST_SECONDS, MAX_SICK_SECONDS)))


async def _fails_again(suspicion: Suspicion) -> bool:
    """Return whether a self-test shows the failure. One that can't be completed shows nothing."""
    if suspicion.self_test is None:
        return False
    try:
        async with asyncio.timeout(MAX_SICK_SECONDS):
            return not await suspicion.self_test()
    except Exception as error:  # noqa: BLE001 - its files may be gone, and that must not stop the engine
        logger.warning("the self-test of %s could not be completed: %r", suspicion.step, error)
        return False
