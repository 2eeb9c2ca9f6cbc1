"""Begins a job: finds its workspace, and puts the files that it works on onto the log."""

import asyncio
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.job.reviews.test_paths import test_path_for
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES, Carried, Proposed
from codeconvoy.schemas.results import Imported, SkippedFile, WorkspaceChoice
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.schemas.text.globs import literal_glob, matches, may_match_below
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.consumers.git_worker.choose_workspace import choose_workspace
from codeconvoy.workers.consumers.git_worker.enter_for_pull_request import enter_for_pull_request, open_target
from codeconvoy.workers.consumers.git_worker.enter_workspace import Entered, enter_workspace
from codeconvoy.workers.consumers.git_worker.included_start import branch_to_follow, with_included
from codeconvoy.workers.consumers.git_worker.left_out_goals import describe_left_out
from codeconvoy.workers.consumers.git_worker.merged_early import has_changed_meanwhile
from codeconvoy.workers.consumers.git_worker.moving.open_reset import has_open_reset, wait_for_other_carrier
from codeconvoy.workers.consumers.git_worker.moving.plan import add_carry_plan
from codeconvoy.workers.consumers.git_worker.ownership import add_shared_check
from codeconvoy.workers.consumers.git_worker.pull_request_remote import link_of, open_remote
from codeconvoy.workers.consumers.git_worker.read_settings import SettledImport, read_own_spec, read_settings
from codeconvoy.workers.consumers.git_worker.result_checks import add_result_checks
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess, files_after
from codeconvoy.workers.forge.ci_evidence import require_ci
from codeconvoy.workers.git.attributes import Attributes
from codeconvoy.workers.git.contents import is_in_git, read_blob
from codeconvoy.workers.git.new_commits import describe_behind
from codeconvoy.workers.git.pruned import borrow, protect
from codeconvoy.workers.git.remote.push import check_push
from codeconvoy.workers.git.selection import (
    MAX_SKIPPED,
    Selection,
    Skipped,
    SourceFile,
    check_selected,
    inspect,
    match,
    printable,
    read_checked,
)
from codeconvoy.workers.git.source import Source, open_source, ref_name
from codeconvoy.workers.git.trees import Files, files_of, is_utf8
from codeconvoy.workers.git.writing.identity import read_identity
from codeconvoy.workers.git.writing.publish import check_branch
from codeconvoy.workers.git.writing.signing import check_signing
from codeconvoy.workers.result.identity import RepositoryIdentity, redirect
from codeconvoy.workers.runtime.projection.protocol import SeenFile, WorkspaceView

MAX_HOPS = 40
"""The most symlinks that Linux follows to resolve one path."""


def linked_globs(protect: Sequence[str], links: Mapping[str, str]) -> tuple[str, ...]:
    """Extend a job's `protect` globs, so that symlinks give an agent no way around them.

    Return globs for the targets of protected links, and for the links on the way to protected paths. If
    `docs/**` is protected and `docs` links to `site`, the result covers `docs` itself and `site/**`.

    `links` maps each symbolic link of the repository to its target.
    """
    targets = dict[str, None]()
    passed = dict[str, None]()
    latest = protect
    for _ in range(MAX_HOPS):
        reached = []
        for link, target in links.items():
            path = posixpath.normpath(posixpath.join(posixpath.dirname(link), target))
            if path.partition("/")[0] in ("", ".", ".."):
                continue
            for glob in latest:
                if matches([glob], link):
                    reached.append(literal_glob(path))
                elif may_match_below([glob], link):
                    passed[literal_glob(link)] = None
                    below = glob.strip("/").split("/")[link.count("/") + 1 :]
                    reached.append("/".join((literal_glob(path), *below)))
        if not (latest := [glob for glob in dict.fromkeys(reached) if glob not in targets]):
            break
        targets |= dict.fromkeys(latest)
    return tuple(targets | passed)


async def import_files(
    access: WorkspaceAccess, task: Task, work: ImportWork, environment: Mapping[str, str] | None = None
) -> Proposed:
    """Do a job's first task: choose and update its workspace, and write the job's files to `proposals`.

    The returned proposal goes to the workspace that the task names, even if another workspace is chosen. A
    round has one answer, and a timeout would be recorded in the task's workspace, too.

    Raises:
        BadInput: the job doesn't fit its workspace, could not be published, or asks for files that can't be
            edited.
        Unavailable: the repository can't be read, or the workspace does not open in time.
    """
    if work.only_if_merged and not await has_changed_meanwhile(access, task, work, environment or {}):
        own = await access.view(task.workspace)
        unread = Imported(commit="", files=(), needs_check=own.gate.is_warm_at(own.changes))
        return Proposed(snapshot=0, result=unread, role=GIT_ROLE)
    continued = task.workspace if work.is_again or _is_for_plan(task) else work.earlier_workspace
    included = ""
    earlier = await access.follow(continued) if continued else None
    if earlier is not None:
        work = redirect(work, earlier.base)
        included = earlier.base.included
    if work.is_again and not work.chooses_workspace:  # `HEAD` may name another branch by now
        work = msgspec.structs.replace(work, ref=(await access.view(task.workspace)).base.ref)
    access.allowed.check_repository(work.repository)
    if task.terms.group and work.pull_request is not None:
        source, ref = await open_target(access, task, work, environment or {})
    else:
        source = await asyncio.to_thread(open_source, work.repository, work.ref, access.cache)
        ref = await asyncio.to_thread(ref_name, source, work.ref)
    if branch := await asyncio.to_thread(branch_to_follow, source, work):
        included = source.commit
        source = await asyncio.to_thread(open_source, work.repository, branch, access.cache)
        ref = await asyncio.to_thread(ref_name, source, branch)
    await access.fetch_files(source, *filter(None, (source.commit, included)))
    if earlier is not None:  # the job's directory may have been renamed since
        await access.fetch_history(earlier, source)
    before = await access.workspaces.view(task.workspace)
    entered, settled = await _enter(access, task, work, source, ref, included, environment or {})
    view, start, commit, is_after_merge = entered
    task = settled.task
    work = settled.work
    await asyncio.to_thread(protect, source, view.base.commit, access.cache)
    selection, seen, linked = await _select(access, view, work, source)
    parts = list(_parts(selection.files, seen))
    is_elsewhere = view.name != task.workspace
    last = () if is_elsewhere else parts.pop()
    for part in filter(None, parts):
        # Named by its files: if the task comes again, other ones are left.
        task_id = ids.derived("carried", task.task_id, task.round, *(file.path for file in part))
        carried = Proposed(snapshot=view.changes, carried=part, result=Imported(commit="", files=()))
        await access.record(access.writer.of_round(view.name, task.job_id, task_id, 1, carried))
    choice = WorkspaceChoice(
        workspace=view.name,
        ref=ref,
        change=view.changes,
        identity=view.base.identity,
        is_after_merge=is_after_merge,
    )
    reported_choice = choice if is_elsewhere or (work.chooses_workspace and not work.is_again) else None
    result = Imported(
        commit=commit or source.commit,
        files=tuple(file.path for file in selection.files),
        absent=selection.absent,
        skipped=tuple(SkippedFile(path=skip.path, reason=skip.reason) for skip in selection.skipped),
        start=start,
        ref=view.base.ref,
        choice=reported_choice,
        has_gate=view.base.gate is not None,
        protected=linked,
        is_control=work.follows_ref,
        has_pull_request=link_of(view).number > 0,
        has_open_reset=await has_open_reset(access, view),
        left_out=settled.notes,
        settings=settled.choice.settings if settled.choice else None,
    )
    result = await add_shared_check(access, view, task, work, result)
    if work.follows_ref and not _is_for_plan(task):
        result = await _add_kept_work(access, settled, source, ref, view, before, result)
    snapshot = 0 if is_elsewhere else view.changes
    return Proposed(snapshot=snapshot, carried=last, result=result, role=GIT_ROLE)


async def _add_kept_work(
    access: WorkspaceAccess,
    settled: SettledImport,
    source: Source,
    ref: str,
    view: WorkspaceView,
    before: WorkspaceView | None,
    result: Imported,
) -> Imported:
    """Add the checks of the earlier goals, the changes to carry, and notes on what the job starts without."""
    task = settled.task
    work = settled.work
    source = replace(source, commit=result.commit)
    result = await add_result_checks(access, settled, source, ref, view, result)
    await wait_for_other_carrier(access, task, view)  # both jobs may have entered at once
    result = await add_carry_plan(access, task, work, source, view, result)
    left_out = await describe_left_out(access, task, source, view, before)
    result = msgspec.structs.replace(result, left_out=left_out + result.left_out)
    if work.pull_request is None:  # else `start` compares the ref with the remote itself
        behind = await asyncio.to_thread(describe_behind, source, ref)
        result = msgspec.structs.replace(result, behind=behind)
    return result


def _is_for_plan(task: Task) -> bool:
    """Return whether an import only adds the files that a plan names."""
    return task.task_id == ids.task_id(task.job_id, "import", GIT_ROLE, "", 1)


async def _enter(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    source: Source,
    ref: str,
    included: str,
    environment: Mapping[str, str],
) -> tuple[Entered, SettledImport]:
    """Check that the job's work could be published, read its settings, and enter its workspace."""
    if _is_for_plan(task):
        view = await access.view(task.workspace)
        taken = [change.commit for change in await access.workspaces.changes(view.name) if change.commit]
        await asyncio.to_thread(borrow, source, [view.base.commit, *taken], access.cache)
        return Entered(view, ""), SettledImport(task, work)
    branch = work.branch or f"convoy/{task.workspace}"
    if not work.is_again:
        await asyncio.to_thread(check_push, source, check_branch(branch))
        await asyncio.to_thread(lambda: check_signing(read_identity(access.identity, source)))
    async with AsyncExitStack() as stack:
        remote = None
        if (wanted := work.pull_request) is not None:
            remote = await stack.enter_async_context(
                open_remote(access, source, ref, wanted, environment, is_for_group=bool(task.terms.group))
            )
        settled = await read_settings(access, task, work, source, ref, remote)
        if remote and remote.forge and remote.wanted.ci and not (settled.work.check or work.is_again):
            spec = await read_own_spec(access, task)
            if not (spec.setup or spec.purpose.is_continuation):  # a set-up writes the check
                await require_ci(remote.forge, remote.base_source, remote.target.base, remote.wanted.ci)
        asked = await _new_base(access, settled.task, settled.work, source, ref, branch)
        asked = await with_included(source, settled.work, asked, included)
        if remote is not None:
            return await enter_for_pull_request(remote, settled.task, settled.work, asked), settled
        enter = choose_workspace if work.chooses_workspace else enter_workspace
        return await enter(access, settled.task, settled.work, source, asked), settled


async def _new_base(
    access: WorkspaceAccess, task: Task, work: ImportWork, source: Source, ref: str, branch: str
) -> Base:
    """Return the base that a new workspace would get."""
    return Base(
        repository=work.repository,
        ref=ref,
        commit=source.commit,
        branch=branch,
        check=work.check,
        missing=0,
        follows_folders=True,
        has_short_trailers=True,
        prepare=work.prepare,
        directory=task.directory,
        gate=work.gate,
        owner=task.owner,
        is_for_forge=work.pull_request is not None,
        identity=await asyncio.to_thread(
            RepositoryIdentity(work.repository).identify, ref, access.writer.now()
        ),
    )


async def _select(
    access: WorkspaceAccess, view: WorkspaceView, work: ImportWork, source: Source
) -> tuple[Selection, Mapping[str, SeenFile], tuple[str, ...]]:
    """Return the job's current files with their existing tests, and the targets of protected links."""
    lineage = await access.lineage(view, source)
    files = files_after(await asyncio.to_thread(files_of, source.repo, lineage.base), lineage.changes)
    wanted = await asyncio.to_thread(match, files, work.files, work.exclude, work.paths)
    linked = linked_globs(work.protect, await _links(access, view, source, files)) if work.protect else ()
    protected = [
        path for path in wanted if path not in work.paths and matches((*work.protect, *linked), path)
    ]
    left_alone = tuple(Skipped(printable(path), "is protected") for path in protected[:MAX_SKIPPED])
    wanted = {path: wanted[path] for path in sorted(wanted.keys() - protected)}
    tests = {path: test_path_for(path, work.test_directory) for path in wanted if work.test_directory}
    # Names that are not UTF-8 are in git alone, and are skipped below.
    paths = [path for path in dict.fromkeys((*wanted, *tests.values())) if is_utf8(path)]
    snapshot = await access.workspaces.snapshot(view.name, paths, view.changes)
    seen = snapshot.files
    now: dict[str, Entry] = {path: file.entry for path, file in seen.items() if file.entry is not None}

    def read(path: str) -> bytes:
        content = seen[path].content
        if content is None:
            return read_checked(source.repo, now[path])
        return content

    def choose(attributes: Attributes) -> Selection:
        chosen = inspect({**files, **now}, wanted, read, attributes)
        chosen = replace(chosen, skipped=chosen.skipped + left_alone)
        check_selected(chosen)
        beside = {tests[file.path]: "" for file in chosen.files if file.path in tests}
        existing = inspect(
            {**files, **now}, {path: "" for path in beside if path not in wanted}, read, attributes
        )
        return Selection(
            files=chosen.files + existing.files,
            absent=chosen.absent + existing.absent,
            skipped=chosen.skipped + existing.skipped,
        )

    with await access.attributes(source, view.name, paths) as attributes:
        return await asyncio.to_thread(choose, attributes), seen, linked


async def _links(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, files: Files
) -> dict[str, str]:
    paths = [path for path, entry in files.items() if entry.mode is Mode.SYMLINK and is_utf8(path)]
    seen = (await access.workspaces.snapshot(view.name, paths, view.changes)).files
    return {
        path: (file.content or read_blob(source.repo, file.entry.blob)).decode("utf-8", "replace")
        for path, file in seen.items()
        if file.entry is not None and file.entry.mode is Mode.SYMLINK
    }


def _parts(files: Sequence[SourceFile], seen: Mapping[str, SeenFile]) -> Iterator[tuple[Carried, ...]]:
    """Split the contents that are not on the log yet to fit records. The last part may be empty."""
    part: list[Carried] = []
    size = 0
    for file in files:
        if not is_in_git(seen[file.path]):
            continue
        if size + len(file.content) > MAX_PROPOSAL_BYTES:
            yield tuple(part)
            part = []
            size = 0
        part.append(Carried(path=file.path, content=file.content))
        size += len(file.content)
    yield tuple(part)
