"""Starts and ends the upkeep of a pull request, and asks the git worker for its present state."""

import asyncio
from collections.abc import Collection, Mapping, Sequence

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.fleet.client_records import user_name, write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import PullLinked, UpkeepAsked, UpkeepEnded
from codeconvoy.schemas.parts.pull_records import PullStage, Upkeep
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord

REPORT_SECONDS = 30.0
POLL_SECONDS = 0.2


async def record_of(fleet: Fleet, job: JobState) -> PullRecord | None:
    """Return the record of the pull request of a job's workspace, if it has one."""
    if job.spec is None or not (job.imported or job.purpose.is_upkeep):
        return None
    return (await fleet.jobs().pull_requests([job.spec.workspace])).get(job.spec.workspace)


async def current_records(fleet: Fleet, workspaces: Collection[str]) -> Mapping[str, PullRecord]:
    """Return the pull request record of each workspace, once the projection has caught up with `jobs`.

    So the records include everything that was written to that topic before this call.
    """
    if not workspaces:
        return {}
    async with fleet.bus.reader() as reader:
        ends = await fleet.job_log_ends(reader).of_all()
    return await fleet.jobs().pull_requests(workspaces, ends)


async def request_report(fleet: Fleet, record: PullRecord) -> bool:
    """Ask the git worker to read a pull request's state from the forge again. Return whether it was asked.

    It is not asked if the pull request is merged, or has a running job. The last report may be days old, and
    a closed pull request may have been reopened. Writing the `PullLinked` fact again marks that report as
    outdated.
    """
    if record.running or record.report.stage is PullStage.MERGED:
        return False
    holder = next(job for job in record.jobs if job.link is record.link)
    await write_fact(fleet, holder.job_id, PullLinked(link=record.link))
    return True


async def await_report(fleet: Fleet, workspace: str) -> bool:
    """Wait until the git worker has reported the present state of a workspace's pull request.

    Return False if there is no such report within `REPORT_SECONDS`.
    """
    try:
        async with asyncio.timeout(REPORT_SECONDS):
            records = await current_records(fleet, [workspace])
            while not all(one.report.at for one in records.values()):
                await asyncio.sleep(POLL_SECONDS)
                records = await fleet.jobs().pull_requests([workspace])
    except TimeoutError:
        return False
    return True


async def ask_for_upkeep(fleet: Fleet, record: PullRecord, upkeep: Upkeep) -> None:
    await write_fact(fleet, record.jobs[-1].job_id, UpkeepAsked(upkeep=upkeep), upkeep.id)


async def end_upkeeps(fleet: Fleet, record: PullRecord, upkeeps: Sequence[Upkeep]) -> None:
    if upkeeps:
        fact = UpkeepEnded(upkeeps=tuple(upkeep.id for upkeep in upkeeps))
        await write_fact(fleet, record.jobs[-1].job_id, fact)


async def cancel_upkeeps(fleet: Fleet, workspaces: Collection[str], reason: str) -> list[PullRecord]:
    """Stop the fleet's upkeep of these workspaces' pull requests, and cancel the jobs that it has started.

    Return the records of the pull requests that had an upkeep or such a job.
    """
    active = [record for record in (await current_records(fleet, workspaces)).values() if _is_kept(record)]
    for record in active:
        await end_upkeeps(fleet, record, record.open_upkeeps)
    # The fleet may have started a fix in the meantime.
    records = list((await current_records(fleet, [record.workspace for record in active])).values())
    for record in records:
        for job in running_fixes(record):
            await cancel(fleet, job.job_id, user_name(), reason)
    return records


def running_fixes(record: PullRecord) -> list[PullJob]:
    """Return the open jobs that the fleet has started by itself for a pull request, such as a fix of CI."""
    return [job for job in record.jobs if job.serves and not job.status.ended]


def _is_kept(record: PullRecord) -> bool:
    is_open = record.link.number > 0 and not record.report.stage.has_ended
    return bool(running_fixes(record) or (is_open and record.open_upkeeps))
