"""Decides whose jobs are meant on a fleet that several owners share."""

from collections.abc import Mapping, Sequence

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.workspace.state import Base


def own_jobs(jobs: Sequence[JobState], owner: str) -> list[JobState]:
    """Return the jobs of `owner`, and the jobs without an owner that share a workspace with them.

    If `owner` has no job at all, return all jobs without an owner.
    """
    workspaces = {_workspace_of(job) for job in jobs if job.owner == owner}
    if not workspaces:
        return [job for job in jobs if not job.owner]
    workspaces.discard("")
    return [job for job in jobs if job.owner == owner or (not job.owner and _workspace_of(job) in workspaces)]


def result_owners(jobs: Sequence[JobState], bases: Mapping[str, Base]) -> dict[str, str]:
    """Map the id of each job of a branch to the owner whose result the job is part of.

    That is the job's own owner. A job without one gets the owner of its workspace: the one in the workspace's
    base, or else whoever has adopted the branch's ownerless work, or else the first owner of a job in that
    workspace.
    """
    used = {name: bases[name] for name in map(_workspace_of, jobs) if name in bases}
    adopter = next((base.adopted_by for base in used.values() if base.adopted_by), "")
    owners = {name: adopter if base.owner is None else base.owner for name, base in used.items()}
    for job in jobs:
        if owners.get(name := _workspace_of(job)) == "":
            owners[name] = job.owner
    return {job.job_id: job.owner or owners.get(_workspace_of(job), "") for job in jobs}


def _workspace_of(job: JobState) -> str:
    if job.spec and job.imported:
        return job.spec.workspace
    return ""
