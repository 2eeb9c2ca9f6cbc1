"""Reads the diff of a result for the first line of its summary."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pygit2
from pygit2.enums import DeltaStatus
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.projection_copy import NotCopied
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import diff_of, read_job_changes
from codeconvoy.orchestrator.views.results.summary import DiffSize, Summary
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
    with suppress(TimeoutError, ConvoyError, RedisError, NotCopied):
        async with asyncio.timeout(WAIT_SECONDS):
            if isinstance(subject, BranchInbox):
                parts = [part.changes for part in (await whole_result_of(fleet, subject)).parts]
            else:
                parts = [await read_job_changes(fleet, subject)]
            patches = [(await diff_of(fleet, part, with_binary=False)).patch for part in parts]
        return replace(summary, size=measure_patch(b"".join(patches)))
    return summary


def measure_patch(patch: bytes) -> DiffSize:
    diff = pygit2.Diff.parse_diff(patch.decode(errors="replace").replace("\0", " "))
    moved = (delta for delta in diff.deltas if delta.status is DeltaStatus.RENAMED)
    moves = [(delta.old_file.path, delta.new_file.path) for delta in moved]
    return DiffSize(len(diff), diff.stats.insertions, diff.stats.deletions, moves)
