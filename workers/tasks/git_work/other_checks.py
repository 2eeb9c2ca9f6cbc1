"""Gives a gate the checks of the other directories in which its result has goals."""

import asyncio

from msgspec.structs import replace

from codeconvoy.schemas.gate_records import DirectoryCheck, GateSettings
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.result.directories import directory_check, latest_by_directory, other_directories
from codeconvoy.workers.result.goals import authors_of_changes, origins_of
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.tasks.git_work.carry_plan import read_jobs
from codeconvoy.workers.tasks.git_work.read_ledger import predecessors, read_kept_changes
from codeconvoy.workers.tasks.git_work.workspace_access import WorkspaceAccess


async def with_needed_gate(
    access: WorkspaceAccess, task: Task, last: WorkspaceView, source: Source, base: Base
) -> Base:
    """Give a workspace without a check a gate, if it gets goals of `last` from a directory that has one."""
    if base.check or base.gate or last.base.gate is None:
        return base
    bare = GateSettings(directory=base.directory, seconds=last.base.gate.seconds)
    gate = await with_other_checks(access, task, last, source, bare)
    return replace(base, gate=gate) if gate.other_checks else base


async def with_other_checks(
    access: WorkspaceAccess, task: Task, view: WorkspaceView, source: Source, asked: GateSettings
) -> GateSettings:
    """Return the settings of a gate for the goals of `view`.

    A directory's check comes from `asked`, or else from the latest gate that had it, or else from its job.
    """
    known: dict[str, DirectoryCheck] = {}
    for one in reversed((view, *await predecessors(access, view))):
        if (gate := one.base.gate) is not None:
            known |= {other.directory: other for other in gate.other_checks}
            if one.base.check:
                known[gate.directory] = directory_check(one.base.check, gate)
    known |= {other.directory: other for other in asked.other_checks}
    may_have_others = view.base.carried_by or known.keys() - {asked.directory}
    jobs = await read_jobs(access, task, view.name) if may_have_others else ()
    if latest_by_directory(jobs).keys() <= {asked.directory}:
        return replace(asked, other_checks=())
    authors = authors_of_changes(jobs)
    pending = (await read_kept_changes(access, view, source, jobs)).pending
    states = filter(None, (authors.get(kept.change.task_id) for kept in pending))
    job_ids = {state.task.origin_job_id for state in states}
    origins = [*origins_of(view.name, jobs), *(job for job in jobs if job.job_id in job_ids)]
    others = await asyncio.to_thread(other_directories, source.repo, source.commit, origins, asked.directory)
    checks = (
        known.get(folder) or replace(directory_check(spec.check, spec), directory=folder)
        for folder, (_, spec) in others.items()
    )
    return replace(asked, other_checks=tuple(checks))
