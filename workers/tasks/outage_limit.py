"""Limits how long a task is retried while a service, such as a git remote, is unavailable.

This module measures the wait, and `judge_wait` decides whether it goes on. The engine does the retries, and
no deadline runs meanwhile.
"""

import asyncio
from typing import override

from cachetools import LRUCache

from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.errors import AgentError, DoubtfulRefusal, NotStarted, Outage
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.proposals import ProposalPayload
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.failure_owner import FailureVerdict, judge_wait
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.tasks.task_handler import Executor, failure

_MAX_TASKS = 100_000
_DOUBT = "doubtful refusal"
"""Takes the place of a service, so that this wait is timed separately."""


class PartlyDone(DoubtfulRefusal):
    """A git remote has refused a part of a task, in a way that may only be an outage.

    The task is retried. If the refusal lasts, `payload` becomes the task's outcome.
    """

    def __init__(self, refusal: DoubtfulRefusal, payload: ProposalPayload) -> None:
        super().__init__(refusal.field, refusal.reason, refusal.remedy)
        self.payload = payload


async def may_wait(jobs: Jobs | None, task: Task) -> bool:
    """Return whether a task may wait for an outage to end: only if it has a job that is not being cancelled.

    A command without a job would show no notice of the wait.
    """
    if not task.job_id:
        return False
    job = await jobs.job(task.job_id) if jobs else None
    return job is None or not job.is_cancel_requested


class OutageLimit(Executor):
    """Wraps an executor: re-raises an outage so that the task is retried, and fails it if that lasts."""

    def __init__(self, executor: Executor, jobs: Jobs | None) -> None:
        self._executor = executor
        self._jobs = jobs
        self._since = LRUCache[tuple[str, int, str], float](_MAX_TASKS)
        """When each round first met the outage of a service, on the loop's clock."""

    @override
    async def execute(self, task: Task) -> ProposalPayload | None:
        try:
            return await self._executor.execute(task)
        except DoubtfulRefusal as doubtful:
            waited = self._waited_for(_DOUBT, task)
            verdict = judge_wait(doubtful, waited, may_pause=await self._may_pause(task))
            if verdict is FailureVerdict.WAIT:
                raise Outage("git remote", doubtful.reason, "Check the server") from doubtful
            if isinstance(doubtful, PartlyDone):
                return doubtful.payload
            if task.import_work and verdict is FailureVerdict.LASTING_OUTAGE:
                return _refusal_with_free_key(task, str(doubtful))
            raise
        except Outage as outage:
            # A proxy may answer with 404 at both ends of a long restart.
            self._since.pop((task.task_id, task.round, _DOUBT), None)
            waited = self._waited_for(outage.service, task)
            verdict = judge_wait(outage, waited, may_pause=await self._may_pause(task))
            if verdict is FailureVerdict.FAILED:
                raise NotStarted(outage.service, outage.reason, outage.remedy) from outage
            if verdict is FailureVerdict.WAIT:
                raise
            reason = f"{outage} (retried for {waited:.0f} s)"
            if task.import_work is None:
                raise AgentError(reason) from outage
            return _refusal_with_free_key(task, reason)

    async def _may_pause(self, task: Task) -> bool:
        return kind_of(task.work).may_pause and await may_wait(self._jobs, task)

    def _waited_for(self, service: str, task: Task) -> float:
        now = asyncio.get_running_loop().time()
        return now - self._since.setdefault((task.task_id, task.round, service), now)

    @override
    async def close(self) -> None:
        await self._executor.close()


def _refusal_with_free_key(task: Task, reason: str) -> ProposalPayload:
    remedy = "Submit it again once the host answers, or with the right address. Its key is still free"
    refusal = Refusal(field="job", reason=reason, remedy=remedy, is_outage=True)
    return failure(task, reason, refusal=refusal)
