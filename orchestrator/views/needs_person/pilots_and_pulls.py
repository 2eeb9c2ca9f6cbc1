"""Finds the groups and the pull requests that wait for a person. They outlast their jobs."""

from dataclasses import dataclass

from codeconvoy.orchestrator.views.groups.group import count_held_by_pilot
from codeconvoy.orchestrator.views.pull_requests.pull_status import PullStatus, read_group_pulls, status_of
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.pull_request.next_actor import PullActor
from codeconvoy.workers.job_projection.protocol import Jobs


@dataclass(frozen=True, slots=True)
class WaitingPilot:
    """A group whose first targets have ended, and whose other targets wait for the user's approval."""

    group: JobGroup
    held_targets: int


@dataclass(frozen=True, slots=True)
class WaitingPull:
    """A pull request on which the user has to act next."""

    first_job: JobState
    status: PullStatus


async def read_waiting_pilots(projection: Jobs) -> list[WaitingPilot]:
    pilots = []
    for owner, name in sorted(await projection.waiting_groups()):
        group = await projection.group(owner, name)
        if group is None or not group.pilot:
            continue
        if held := count_held_by_pilot(group, await read_group_pulls(projection, group)):
            pilots.append(WaitingPilot(group, held))
    return pilots


async def read_waiting_pulls(projection: Jobs) -> list[WaitingPull]:
    """Return the open pull requests on which a user has to act, the last to change first."""
    records = (await projection.open_pull_requests()).values()
    statuses = {record.jobs[0].job_id: status_of(record) for record in records if record.link.number}
    jobs = await projection.load(
        [job_id for job_id, status in statuses.items() if status.turn is PullActor.USER]
    )
    pulls = (WaitingPull(job, statuses[job.job_id]) for job in jobs)
    return sorted(pulls, key=lambda pull: pull.status.reported_at, reverse=True)
