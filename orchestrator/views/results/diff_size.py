"""Measures the diff of a result, so that its summary can show `3 files, +40 −2`."""

import asyncio
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.projection_copy import NotCopied
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import measure_diff, read_job_changes
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.orchestrator.views.results.whole_result import whole_result_of
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import JobState

MAX_FILES = 300
WAIT_SECONDS = 3.0
"""The limits for a diff that a user has not asked for. Beyond them, the summary counts only files."""


async def with_diff_size(fleet: Fleet, summary: Summary, subject: BranchInbox | JobState) -> Summary:
    """Return a summary with the size of what `convoy diff` shows, unless that is slow or can't be read."""
    if not 0 < summary.size.files <= MAX_FILES:
        return summary
    if isinstance(subject, BranchInbox) and not _has_one_diff(subject):
        return summary
    with suppress(TimeoutError, ConvoyError, RedisError, NotCopied):
        async with asyncio.timeout(WAIT_SECONDS):
            if isinstance(subject, BranchInbox):
                whole = await whole_result_of(fleet, subject, subject.result_job)
                parts = [part.changes for part in whole.parts]
            else:
                parts = [await read_job_changes(fleet, subject)]
            return summary.with_size(await measure_diff(fleet, parts))
    return summary


def _has_one_diff(inbox: BranchInbox) -> bool:
    return bool(inbox.to_apply) and inbox.part_with(inbox.result_job) is inbox
