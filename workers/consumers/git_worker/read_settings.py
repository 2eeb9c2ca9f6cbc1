"""Reads a job's settings from the convoy.toml in the user's commit, before its workspace is chosen."""

import asyncio
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.branch.gate import gate_for, wants_gate
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.workers.consumers.git_worker.moving.plan import read_jobs, read_own_job
from codeconvoy.workers.consumers.git_worker.pull_request_remote import PullRequestRemote
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.renamed_folders import present_folder
from codeconvoy.workers.git.source import Source, ref_tip
from codeconvoy.workers.project_settings.choice import SettingsChoice, choose_settings
from codeconvoy.workers.project_settings.files import SettingsFiles
from codeconvoy.workers.result.directories import jobs_in
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


class SettledImport(NamedTuple):
    """A job's import task, with the settings of the committed convoy.toml filled in, such as the check."""

    task: Task
    work: ImportWork
    choice: SettingsChoice | None = None
    """None if no settings were read."""
    notes: tuple[str, ...] = ()


async def read_settings(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    source: Source,
    ref: str,
    remote: PullRequestRemote | None,
) -> SettledImport:
    """Read a new job's settings from the committed convoy.toml, and fill them into its import task.

    The job keeps these settings, even if its ref moves on.

    Raises:
        BadInput: its convoy.toml is invalid, or lacks a setting.
        Unavailable: the projection does not have the job yet.
    """
    if not work.reads_settings or work.is_again:
        return SettledImport(task, work)
    spec = await read_own_spec(access, task)
    name = work.earlier_workspace or task.workspace
    await access.workspaces.catch_up(name)
    view = await access.workspaces.view(name)
    if remote is not None:
        source = _incoming(remote, work, view)
    is_kept = view is not None and await _stays_in(view, work, remote)
    files = await read_users_files(access, work, source, ref, view if is_kept else None)
    choice = await asyncio.to_thread(
        _choose, files, spec, view.base.commit if view else "", is_update=work.is_update
    )
    return _settle(task, work, choice)._replace(notes=_describe_changes(spec, choice))


async def read_own_spec(access: WorkspaceAccess, task: Task) -> JobSpec:
    job = await read_own_job(access, task)
    if job is None or job.spec is None:
        raise Unavailable("projection", f"it does not show job {task.job_id} yet", "See `convoy doctor`")
    return job.spec


async def with_present_check(
    access: WorkspaceAccess, task: Task, work: ImportWork, view: WorkspaceView
) -> ImportWork:
    """Let a job replace the check of an open pull request's workspace with the one now in convoy.toml.

    Return `work` with `replaces_check` set, unless a user has set `check` or `prepare` explicitly for this
    job or for another job of the workspace.
    """
    if not (view.has_pull_request and work.gate and work.check and task.directory == view.base.directory):
        return work
    jobs = jobs_in(view.name, await read_jobs(access, task, view.name))
    specs = (await read_own_spec(access, task), *(job.spec for job in jobs if job.spec))
    is_from_file = all(spec.given and {"check", "prepare"}.isdisjoint(spec.given.names) for spec in specs)
    return replace(work, replaces_check=True) if is_from_file else work


async def read_users_files(
    access: WorkspaceAccess, work: ImportWork, source: Source, ref: str, view: WorkspaceView | None
) -> SettingsFiles:
    """Return the convoy.toml files that apply in a workspace, as the user has committed them.

    They are never read from the workspace's result branch, since agents can edit the files there.
    """
    commits = [source.commit]
    if view is not None:
        base = view.base
        if base.branch == base.ref:
            commits = [base.commit]
        elif base.branch == ref:
            tip = await asyncio.to_thread(ref_tip, source, base.ref)
            commits = [tip or base.commit]
        elif work.pull_request is not None:  # it has some commits of the user, and some of the remote's base
            taken = await _taken_commits(access, view)
            commits = [*(commit for commit in taken if commit in source.repo), source.commit]
    return await asyncio.to_thread(SettingsFiles.merged, source.repo, commits)


async def _taken_commits(access: WorkspaceAccess, view: WorkspaceView) -> list[str]:
    changes = await access.workspaces.changes(view.name)
    return [view.base.commit, *(change.commit for change in changes if change.taken_from == view.base.ref)]


async def _stays_in(view: WorkspaceView, work: ImportWork, remote: PullRequestRemote | None) -> bool:
    """Return whether a job continues a workspace even if that has commits which the job's ref lacks."""
    if not work.chooses_workspace or work.branch == view.base.branch:
        return True
    if remote is None or not (work.earlier_workspace and view.has_pull_request):
        return False
    source = remote.newest_source
    taken = await _taken_commits(remote.access, view)
    lacking = [commit for commit in taken if not contains(source.repo, source.commit, commit)]
    # A clone that has not pulled commits of the base has not dropped them.
    is_behind = bool(lacking) and all(contains(source.repo, remote.base_tip, commit) for commit in lacking)
    return is_behind and not await remote.why_over(view)


def _incoming(remote: PullRequestRemote, work: ImportWork, view: WorkspaceView | None) -> Source:
    if work.chooses_workspace or view is None or not view.changes:
        return remote.newest_source
    return remote.source_to_merge(view, is_update=work.is_update)


def _choose(files: SettingsFiles, spec: JobSpec, earlier_commit: str, *, is_update: bool) -> SettingsChoice:
    choose = partial(choose_settings, is_update=is_update)
    edits = spec.given.uncommitted if spec.given else ()
    if spec.group:  # it may have waited for days, and its directory is a part of the target's name
        return choose(files.with_earlier_edits(edits), spec)
    if spec.purpose.is_continuation:
        directory = present_folder(files.repo, spec.directory, files.commit, earlier_commit)
        return choose(files.with_earlier_edits(edits), replace(spec, directory=directory))
    return choose(files.with_edits(edits), spec)


def _settle(task: Task, work: ImportWork, choice: SettingsChoice) -> SettledImport:
    spec = choice.spec
    others = choice.checks_besides(spec.directory)
    replaces_check = spec.retry.replaces_check
    gate = gate_for(spec, others, is_fresh=spec.fresh_check, quiet_seconds=spec.quiet_seconds)
    work = replace(
        work,
        check=spec.check,
        protect=spec.protect,
        prepare=spec.prepare if work.chooses_workspace or replaces_check else None,
        gate=gate if wants_gate(spec) else None,
        replaces_check=replaces_check,
    )
    return SettledImport(replace(task, directory=spec.directory, services=spec.services), work, choice)


def _describe_changes(sent: JobSpec, choice: SettingsChoice) -> tuple[str, ...]:
    """Name the settings that differ from those which the user has just seen, as in a clone that is behind."""
    changed = [name for name in CHECK_SETTINGS if getattr(sent, name) != getattr(choice.spec, name)]
    if not changed or sent.awaits_settings or sent.purpose.is_continuation:
        return ()
    return (
        f"These settings come from commit {choice.commit[:12]}, and differ from yours: {', '.join(changed)}",
    )
