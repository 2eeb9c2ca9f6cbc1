"""Pauses a worker's tasks while a disk is full, and reports all its pauses to their jobs."""

import asyncio
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from codeconvoy.schemas.errors import DiskFull, Paused
from codeconvoy.schemas.job.state import GIT_ROLE, SERVICE_ROLES
from codeconvoy.schemas.job_facts import WorkPaused
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.machine.disk_space import NO_ROOM, find_full_disk, is_reserve_used_up
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.redact_results import MAX_CHARS

PAUSE_SECONDS = 90
"""The longest pause that one report announces."""
REPORT_SECONDS = 60
"""The interval at which a continuing pause is reported again."""


def announcement_of(pause: Paused, redact: Redact) -> WorkPaused:
    seconds = math.ceil(min(pause.seconds, PAUSE_SECONDS))
    return WorkPaused(reason=redact(str(pause))[:MAX_CHARS], seconds=seconds)


@dataclass(eq=False, repr=False)
class Pauses:
    writer: ProposalWriter
    redact: Redact
    folders: Sequence[Path]
    """The folders that the fleet writes to on this machine."""
    is_broker_down: Callable[[], bool]
    _due: dict[str, float] = field(default_factory=dict)
    """When each paused job needs its next report, on the loop's clock."""

    def check_start(self, task: Task) -> None:
        """Raise `DiskFull` if an agent must not start. Landing and publishing continue while they can."""
        if task.role not in SERVICE_ROLES and (full := find_full_disk(self.folders)):
            raise full

    def check_failure(self, task: Task, error: OSError | None = None) -> None:
        """Raise `DiskFull` if a full disk may have caused a task's failure, so that it loses no round."""
        if full := find_full_disk(self.folders):
            raise full
        # The repository may be on another disk. A sandbox's own room is a limit that no waiting lifts.
        if task.role == GIT_ROLE and error is not None and error.errno in NO_ROOM:
            raise DiskFull(f"the disk of the repository is full: {error}")

    async def is_paused(self, task: Task) -> bool:
        """Return whether a running task's time limit is suspended, since it may be unable to finish.

        That is so while the broker is down, or a disk's reserve is used up. A full disk is also reported to
        the task's job.
        """
        if self.is_broker_down():
            return True
        if task.role not in SERVICE_ROLES and (full := find_full_disk(self.folders)):
            await self.report(task, full)
            # An agent that can still work keeps its time limit: else one that loops would be paid for ever.
            return is_reserve_used_up(self.folders)
        return False

    async def report(self, task: Task, pause: Paused) -> None:
        """Report a pause to the task's job, unless an earlier report still covers it."""
        now = asyncio.get_running_loop().time()
        self._due = {job_id: due for job_id, due in self._due.items() if due > now}
        if not task.job_id or task.job_id in self._due:
            return
        self._due[task.job_id] = now + min(pause.seconds, REPORT_SECONDS)
        try:
            await self.writer.report_pause(task, announcement_of(pause, self.redact))
        except OUTAGE_ERRORS:  # the next look reports it
            self._due.pop(task.job_id, None)
