"""Carries out a `/convoy stop` on a pull request."""

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.groups.one_target import drop_target
from codeconvoy.orchestrator.actions.pull_requests.wishes import cancel_upkeeps
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.schemas.pull_request.record import PullRecord

_REASON = "a comment on its pull request has stopped it"


async def stop_work(fleet: Fleet, record: PullRecord, requested_by: str) -> None:
    if record.labelled_by:
        await drop_target(fleet, await find_job(fleet.jobs(), record.jobs[-1].job_id), _REASON)
        return
    await cancel_upkeeps(fleet, [record.workspace], _REASON)
    for job in record.jobs:
        if not (job.status.ended or job.serves):
            await cancel(fleet, job.job_id, requested_by, _REASON)
