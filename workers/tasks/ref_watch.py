"""Watches the user's branch while agents work, and reports each new commit to their job.

The job can't do this: it dispatches its tasks long before an agent is free, and each look would be a record.
"""

import asyncio
import logging
import math
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from cachetools import LRUCache

from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.life_cycle.following import follow_id
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.git.source import Remote, locate, read_tip
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.waiting.running_time import loop_time

LOOK_SECONDS = 5.0
"""The interval at which a local branch is read while agents work."""
REMOTE_SECONDS = 60.0
"""The shortest interval at which a worker asks a remote for one job."""
_READ_SECONDS = 10.0
_MAX_JOBS = 1_000

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Branch:
    """The branch of one job, as a worker has last read it. Times are those of the loop's clock."""

    tip: str = ""
    fresh_until: float = -math.inf
    awaited_until: float = -math.inf
    """The end of the wait for the decision on `tip`."""
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class RefWatch:
    """Polls the user's branch for all agents of one worker, and reports each new commit to their job.

    The agents of a job share one read. The next commit is reported only when the job has decided on the last
    one.
    """

    def __init__(self, writer: ProposalWriter) -> None:
        self._writer = writer
        self._workspaces = writer.workspaces
        self._branches = LRUCache[tuple[str, str], _Branch](_MAX_JOBS)

    async def catch_up(self, task: Task) -> None:
        """Read the user's branch, and wait until the job has decided on any new commit there.

        The job takes the commit into the workspace, or leaves it for its end. The wait ends after half of the
        task's time limit.
        """
        with suppress(TimeoutError):  # the agent then gets the commit while it works
            async with asyncio.timeout(task.deadline_seconds / 2):
                await self._look(task, loop_time())

    @contextmanager
    def watching(self, task: Task) -> Iterator[None]:
        if not task.watches_ref:
            yield
            return
        looking = asyncio.create_task(self._keep_looking(task))
        try:
            yield
        finally:
            looking.cancel()

    async def _keep_looking(self, task: Task) -> None:
        while True:
            since = loop_time()
            await asyncio.sleep(LOOK_SECONDS)
            await self._look(task, since)

    async def _look(self, task: Task, since: float) -> None:
        """Read the branch, unless that was done after `since`, and wait for the decision on a new commit."""
        branch = self._branches.setdefault((task.job_id, task.workspace), _Branch())
        try:
            async with branch.lock:
                await self._wait_for_decision(task, branch)  # the agent that has reported it may have ended
                if branch.fresh_until <= since:
                    await self._report_new_tip(task, branch)
                    await self._wait_for_decision(task, branch)
        except (ConvoyError, OSError) as error:  # the job's end reads the ref again, and reports a failure
            logger.debug("the ref of job %s was not read: %r", task.job_id, error)

    async def _report_new_tip(self, task: Task, branch: _Branch) -> None:
        view = await read_followed(self._workspaces, task.workspace)
        if view is None or view.base.ref in (view.base.branch, view.base.commit):
            return
        location = locate(view.base.repository)
        branch.fresh_until = loop_time()
        if isinstance(location, Remote):
            branch.fresh_until += REMOTE_SECONDS
        async with asyncio.timeout(_READ_SECONDS):
            tip = await asyncio.to_thread(read_tip, location, view.base.ref)
        if tip is None or tip in (branch.tip, view.base.commit):
            return
        if all(change.commit != tip for change in await self._workspaces.changes(view.name)):
            await self._writer.report_commit(task, tip)
            branch.awaited_until = loop_time() + task.deadline_seconds
        branch.tip = tip

    async def _wait_for_decision(self, task: Task, branch: _Branch) -> None:
        task_id = follow_id(task.workspace, branch.tip)

        async def look() -> bool | None:
            known = await self._workspaces.round(task.workspace, task_id)
            if known.answer is not None or await self._workspaces.has_ended(task.workspace, task.job_id):
                return True
            return None

        if (seconds := branch.awaited_until - loop_time()) > 0:
            await self._writer.wait_for_round(task.workspace, task_id, look, seconds)
            branch.awaited_until = -math.inf
