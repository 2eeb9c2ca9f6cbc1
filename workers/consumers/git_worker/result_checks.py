"""Finds all checks that a job's result must pass, such as those of the directories of earlier goals.

The checks are recorded in the settings of the workspace's gate, and in the result of the job's import.
"""

import asyncio
from collections.abc import Sequence

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.gate_records import DirectoryCheck, GateConfigured
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.tasks import ImportWork
from codeconvoy.workers.consumers.git_worker.moving.plan import read_jobs
from codeconvoy.workers.consumers.git_worker.read_ledger import predecessors, read_pending_jobs
from codeconvoy.workers.consumers.git_worker.read_settings import (
    SettledImport,
    read_own_spec,
    read_users_files,
)
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.renamed_folders import present_folder
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.project_settings.choice import choose_settings, directory_check
from codeconvoy.workers.project_settings.files import SettingsFiles, file_in
from codeconvoy.workers.result.directories import jobs_in, present_jobs
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.snapshots.folder_sizes import read_folder_sizes


async def add_result_checks(
    access: WorkspaceAccess,
    settled: SettledImport,
    source: Source,
    ref: str,
    view: WorkspaceView,
    result: Imported,
) -> Imported:
    """Add to an import's result the further checks that its job must pass, by the user's convoy.toml files.

    These are the checks of other directories and, for a job without a check, that of its workspace. If the
    workspace has a gate, the gate is configured with them too.

    Raises:
        BadInput: the convoy.toml of a pending goal is invalid, or the directory of the gate was deleted.
    """
    task = settled.task
    work = settled.work
    jobs = await read_jobs(access, task, view.name) if _may_have_other_checks(view, work) else ()
    if not (jobs or work.reads_settings):
        return result
    spec = settled.choice.spec if settled.choice else await read_own_spec(access, task)
    line = (view, *await predecessors(access, view))
    neighbours = [job for one in line for job in jobs_in(one.name, jobs)]
    files = _with_latest_edits(await read_users_files(access, work, source, ref, view), spec, neighbours)
    pending = await read_pending_jobs(access, view, source, jobs, task.directory)
    earlier = await asyncio.to_thread(present_jobs, files, pending)
    choice = await asyncio.to_thread(
        choose_settings, files, spec, earlier.values(), is_update=work.is_update, is_settled=True
    )
    if choice.runs_folders:
        unusable = tuple(f"a check does not run: {error}" for error in choice.invalid.values())
        warnings = (f"Warning: {problem}" for problem in unusable)
        result = replace(result, left_out=(*result.left_out, *warnings), unusable_checks=unusable)
    lent = None
    if _borrows_check(view, work) and result.shared_check is None:
        lent = await _read_lent_check(access, view, files, neighbours)
    if (gate := view.base.gate) is None:
        shared = result.shared_check or lent
        checks = choice.checks_besides((shared or task).directory)
        return replace(result, shared_check=shared, other_checks=checks)
    configured = GateConfigured(settings=gate)
    if lent is not None and lent != directory_check(view.base.check, gate):
        settings = replace(gate, recheck="", **lent.setup)
        configured = GateConfigured(settings=settings, replaces_check=True, check=lent.check)
    checks = choice.checks_besides(configured.settings.directory, gate)
    configured = replace(configured, settings=replace(configured.settings, other_checks=checks))
    if configured != GateConfigured(settings=gate):
        await access.record(access.writer.ownerless(view.name, "", configured))
    return replace(result, other_checks=checks)


def _is_named(work: ImportWork) -> bool:
    return bool(work.branch) or not work.chooses_workspace


def _borrows_check(view: WorkspaceView, work: ImportWork) -> bool:
    """Return whether a job has no check of its own, and has to look up that of its workspace."""
    if work.check or not view.base.check:
        return False
    return not work.is_again if view.base.gate else _is_named(work)


def _may_have_other_checks(view: WorkspaceView, work: ImportWork) -> bool:
    """Return whether earlier jobs may add a check. Reading them would delay every start."""
    base = view.base
    if base.carried_by or _borrows_check(view, work):
        return True
    if base.gate is not None:
        return bool(base.gate.other_checks)
    # The fleet never chooses a workspace whose check runs elsewhere: it carries the goals to a new one.
    return _is_named(work) and bool(base.check and view.changes)


def _with_latest_edits(files: SettingsFiles, spec: JobSpec, jobs: Sequence[JobState]) -> SettingsFiles:
    """Add the uncommitted edits that a job has brought or, as for a producer's, the last one before it."""
    earlier = (job.spec for job in sorted(jobs, key=lambda job: job.submitted_at, reverse=True) if job.spec)
    for one in (spec, *earlier):
        if one.given and one.given.is_complete:
            return files.with_earlier_edits(one.given.uncommitted)
    return files


async def _read_lent_check(
    access: WorkspaceAccess, view: WorkspaceView, files: SettingsFiles, jobs: Sequence[JobState]
) -> DirectoryCheck | None:
    """Return the present form of a workspace's check; None if that is not known, or has to wait."""
    base = view.base
    folder = base.directory
    recorded = None
    if base.gate is not None:
        folder = await _follow_directory(access, files, view, base.gate.directory)
        recorded = replace(directory_check(base.check, base.gate), directory=folder)
        if any(job.spec and job.spec.check and not job.ended for job in jobs_in(view.name, jobs)):
            return None  # that job would no longer fit its workspace
    if (lender := (await asyncio.to_thread(present_jobs, files, jobs)).get(folder)) is None:
        return recorded
    present = (await asyncio.to_thread(choose_settings, files, lender)).spec
    return directory_check(present.check, present)


async def _follow_directory(
    access: WorkspaceAccess, files: SettingsFiles, view: WorkspaceView, folder: str
) -> str:
    """Return the present path of a gate's directory. No check can start in one that is missing."""
    if not folder:
        return folder
    sizes = await read_folder_sizes(access.workspaces, view.name, [file_in(folder)], view.changes)
    if sizes[folder]:
        return folder
    present = await asyncio.to_thread(present_folder, files.repo, folder, files.commit, view.base.commit)
    if present == folder:
        reason = f"workspace {view.name!a} runs its check in {folder!a}, which no longer exists"
        raise BadInput("workspace", reason, "Restore that folder, or use a new workspace and branch")
    return present
