"""Refuses a retry or a follow-up if `convoy prune` or `forget` has meanwhile deleted its earlier jobs.

The new job would lack their work, and their costs would not count against its ceiling. A job and its retries
share an *account*, named by the first job's id. A mark that lists this id as forgotten is not proof enough: a
submission key that is used again gives the same job id, and `convoy forget` hands a job's costs on to the
account's later jobs. So the projection is asked whether the account has any job left.
"""

from collections.abc import Iterable

import msgspec

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import Retry
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs
from codeconvoy.workers.runtime.bus.forgotten import MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Record


class _Continuation(msgspec.Struct):
    """The part of a submission that names earlier jobs."""

    retry: Retry = Retry()


class DeletedJobs:
    """Finds the submitted retries and follow-ups whose earlier jobs have all been pruned or forgotten."""

    def __init__(self, jobs: StoredJobs, jobs_topic: str) -> None:
        self._jobs = jobs
        self._jobs_topic = jobs_topic
        self._is_deleted: dict[str, bool] = {}

    async def read(self, submissions: Iterable[Record], marked: MarkedKeys) -> None:
        """Look up whether the earlier jobs that these submissions continue still exist, for `check`."""
        for account in {_account_of(_retry_in(record)) for record in submissions}:
            if marked.has(self._jobs_topic, account):
                sharing = await self._jobs.on_account(account)
                self._is_deleted[account] = not any(job.spec for job in sharing)

    def check(self, retry: Retry) -> None:
        """Raise BadInput if the jobs that a submission continues are deleted."""
        account = _account_of(retry)
        if self._is_deleted.get(account):
            job = (retry.job or account)[:SHORT_ID]
            reason = f"`convoy prune` or `forget` has deleted job {job}, with its work and its costs"
            raise BadInput("retry", reason, "Start a new job")


def _account_of(retry: Retry) -> str:
    return retry.account or retry.job


def _retry_in(submission: Record) -> Retry:
    try:
        return decoding.from_json(submission.value, type=_Continuation).retry
    except ValueError, RecursionError, msgspec.DecodeError:  # it is refused as invalid
        return Retry()
