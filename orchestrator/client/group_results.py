"""Reads and publishes the results of all targets of a group. A target that fails stops no other."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.publishing.publish import (
    PublishOutcome,
    known_pull_request,
    publish_work_of,
)
from codeconvoy.orchestrator.client.options import pull_request_of
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.groups.group import TargetRow, view_group
from codeconvoy.orchestrator.views.lookup import find_job, require_started_job
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.options.table import JobOptions

_NOTHING_TO_PUBLISH = (TargetState.CLEAN, TargetState.DROPPED, TargetState.MERGED, TargetState.CLOSED)


@dataclass(frozen=True, slots=True)
class TargetDiff:
    """The diff of one target of a group. `diff` is None if the target has no job, or after an `error`."""

    row: TargetRow
    diff: JobDiff | None = None
    error: str = ""


async def read_target_diffs(
    fleet: Fleet, group: JobGroup, directory: Path, *, with_binary: bool
) -> list[TargetDiff]:
    async def read(row: TargetRow) -> TargetDiff:
        if not row.job_id:
            return TargetDiff(row)
        try:
            return TargetDiff(row, await read_diff(fleet, row.job_id, directory, with_binary=with_binary))
        except (BadInput, Unavailable) as error:
            return TargetDiff(row, error=str(error))

    return [await read(row) for row in await _rows_of(fleet, group)]


async def publish_named(fleet: Fleet, wanted: str | None, options: JobOptions) -> PublishOutcome:
    """Publish the job whose id begins with `wanted`. `options` may ask for a pull request."""
    await require_started_job(fleet.jobs(), wanted)
    job = await find_job(fleet.jobs(), wanted)
    return await publish_work_of(fleet, job, pull_request_of(await known_pull_request(fleet, job), options))


async def publish_targets(
    fleet: Fleet, group: JobGroup, options: JobOptions
) -> AsyncIterator[tuple[TargetRow, PublishOutcome]]:
    """Run `convoy publish` for each target of a group, and yield each target with its outcome.

    The targets are published one at a time, as forges ask of their clients.
    """

    async def publish(row: TargetRow) -> PublishOutcome:
        if row.state in _NOTHING_TO_PUBLISH:
            return PublishOutcome(f"skipped: it is {row.state}")
        if not row.job_id or row.state is TargetState.WAITING:
            return PublishOutcome.failure(f"it is {row.state} ({row.reason})")
        try:
            return await publish_named(fleet, row.job_id, options)
        except (BadInput, Unavailable) as error:
            return PublishOutcome.failure(str(error))

    for row in await _rows_of(fleet, group):
        yield row, await publish(row)


async def _rows_of(fleet: Fleet, group: JobGroup) -> list[TargetRow]:
    return view_group(group, await read_group_pulls(fleet.jobs(), group)).targets
