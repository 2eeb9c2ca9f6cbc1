"""Finds the jobs that a command needs, without reading all history. Each list has the latest job first."""

from collections.abc import Iterable, Sequence

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.project_setup import ProjectSettings, ProjectSetup
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.runtime.projection import job_index

MAX_MATCHES = 20
"""The most ids with one prefix that are read in each partition. Two show that the prefix is ambiguous."""


def latest_first(jobs: Iterable[JobState]) -> list[JobState]:
    return sorted(jobs, key=lambda job: (job.submitted_at, job.job_id), reverse=True)


async def with_families(
    projection: Jobs, jobs: Iterable[JobState], prefixes: Iterable[str] = ()
) -> list[JobState]:
    """Return `jobs` and the jobs that the index `prefixes` find, with all their earlier and later attempts.

    Attempts are jobs that continue one another, such as retries and follow-ups. If such an attempt has also
    carried other goals, the earlier jobs of those goals are left out. On a branch where each job carries the
    goal of the one before, they would be all history.
    """
    known = {job.job_id: job for job in jobs}
    asked: set[str] = set()

    async def add(wanted: set[str]) -> Sequence[JobState]:
        found = await projection.find(sorted(wanted - asked))
        asked.update(wanted)
        added = await projection.load(job_id for job_id in found if job_id not in known)
        known.update((job.job_id, job) for job in added)
        return added

    await add(set(prefixes))
    links = {link for job in known.values() for link in job_index.links_of(job)}
    while attempts := await add(links):
        links = {link for job in attempts for link in job_index.links_of(job, is_whole=False)}
    return latest_first(known.values())


async def family_of(projection: Jobs, job: JobState) -> list[JobState]:
    """Return a job as it is now, with those that it continues or that continue it."""
    return await with_families(projection, (), [job_index.SUMMARY + job.job_id])


async def jobs_matching(projection: Jobs, wanted: str) -> list[JobState]:
    """Return the jobs that match a task's name or the start of an id, with all their attempts."""
    by_id = await projection.find([job_index.SUMMARY + wanted, job_index.by_task(wanted)], MAX_MATCHES)
    by_name = await projection.find([job_index.by_name(wanted)], 1)
    return await with_families(projection, await projection.load({*by_id, *by_name[:1]}))


async def jobs_around(projection: Jobs, *jobs: JobState, workspaces: Iterable[str] = ()) -> list[JobState]:
    """Return the recent jobs, the given jobs, and all jobs of their workspaces and of the given workspaces.

    The earlier and later attempts of each job are included.
    """
    return await with_workspaces(projection, await projection.recent(), jobs, workspaces)


async def with_workspaces(
    projection: Jobs, recent: Iterable[JobState], jobs: Iterable[JobState], workspaces: Iterable[str] = ()
) -> list[JobState]:
    """Return `recent`, `jobs`, and all jobs in `workspaces` or in the workspaces of `jobs`.

    The earlier and later attempts of each job are included. This is `jobs_around` for a caller that has
    loaded the recent jobs already.
    """
    family = await with_families(projection, (), [job_index.SUMMARY + job.job_id for job in jobs])
    names = {*workspaces, *(job.spec.workspace for job in family if job.spec)}
    return await with_families(projection, [*family, *recent], map(job_index.by_workspace, names))


async def jobs_for_task(projection: Jobs, wanted: str) -> list[JobState]:
    """Return the jobs to search for a task that the user names by `wanted`, a name or the start of an id.

    These are the matching jobs with all their attempts, and all open jobs, which may be carrying the task.
    """
    jobs = (*await jobs_matching(projection, wanted), *await projection.recent(ended=0))
    return latest_first({job.job_id: job for job in jobs}.values())


async def earlier_setup(jobs: Jobs, key: str, replaced: ProjectSettings | None) -> ProjectSetup | None:
    """Return the project settings that an agent wrote in the latest job with this `setup_key`, or None.

    `replaced` are settings of the user's that the agent's would replace. If given, the agent's settings are
    returned only if that agent had seen them.
    """
    found = await jobs.load(await jobs.find([job_index.by_setup(key)], 1))
    if not (found and (spec := found[0].spec) and spec.setup and (setup := found[0].setup)):
        return None
    return setup if replaced is None or replaced in spec.setup.known_to_author(setup.settings) else None
