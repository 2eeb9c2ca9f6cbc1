"""Chooses the workspace of a job that names none: the last one of its ref, or a new one.

The workspaces of a ref are numbered without gaps: NAME, NAME-2, NAME-3. Workers that choose at the same time
therefore open the same next one, and the log decides whose base it gets.
"""

import asyncio
from collections.abc import Container, Iterator, Sequence
from itertools import count

import msgspec

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job_spec import workspace_for
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.lifetime import why_discarded, why_over, why_unfit
from codeconvoy.workers.git.publish import branch_tip
from codeconvoy.workers.git.source import Source, ref_name
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.tasks.git.enter_workspace import Entered, RefConflict, enter_workspace, open_workspace
from codeconvoy.workers.tasks.git.pull_request_remote import PullRequestRemote
from codeconvoy.workers.tasks.git.result_branch import read_branch
from codeconvoy.workers.tasks.git.workspace_access import WorkspaceAccess

_TRIES = 20
"""Workspaces that jobs with other settings may open first."""


async def choose_workspace(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    source: Source,
    asked: Base,
    remote: PullRequestRemote | None = None,
) -> Entered:
    """Enter the last workspace of the job's ref if its work is pending, or else open the next one.

    The first workspace is named `task.workspace`, and a new one gets the base `asked`. There is a `remote` if
    the job has a pull request.

    Raises:
        BadInput: the branch that the job names can't be used.
        Unavailable: the repository or the projection can't be read.
    """
    ref = f"commit {asked.commit[:12]}" if asked.ref == asked.commit else asked.ref
    for _ in range(_TRIES):
        known, name = await _workspaces_of_ref(access, task, source, asked)
        last = _last([view for view in known if work.branch in ("", view.base.branch)], task.workspace)
        reason = f"no earlier job has work pending on {work.branch or ref}"
        if last is not None and remote is not None and (over := await remote.why_over(last)):
            reason = over
        elif last is not None:
            if remote is not None and remote.is_local and branch_tip(source, last.base.branch) is not None:
                await remote.pull(last)
            continued = await _continue(access, _moved(task, last.name), work, source, asked)
            if isinstance(continued, Entered):
                return continued
            reason = continued
        taken = remote.branches if remote else ()
        branch = work.branch or await asyncio.to_thread(_unused_branch, source, name, taken)
        base = msgspec.structs.replace(asked, branch=branch, follows=last.name if last else "")
        if (await open_workspace(access, name, base, source)).base == base:
            entered = await enter_workspace(access, _moved(task, name), work, source, base)
            return entered._replace(start=f"starts {branch} from {ref}: {reason}")
    raise Unavailable("git", f"other jobs keep opening workspaces on {asked.ref!a}", "Submit the job again")


async def _continue(
    access: WorkspaceAccess, task: Task, work: ImportWork, source: Source, asked: Base
) -> Entered | str:
    """Enter the task's workspace, or return the reason why the job needs a new one."""
    view, tip = await read_branch(access, task.workspace, source)
    if work.branch and tip is not None and not contains(source.repo, source.commit, tip):
        # A new workspace would have to overwrite the commits of the branch that the job names.
        return await enter_workspace(access, task, work, source, asked)
    if work.needs_gate and view.base.gate is None:
        return f"a campaign needs a gate, and {view.base.branch} has none"
    lineage = await access.lineage(view, source)
    over = await asyncio.to_thread(why_over, source.repo, view.base, lineage, tip, source.commit)
    if not over and view.published is not None and view.published.red_branch:
        red_tip = await asyncio.to_thread(branch_tip, source, view.published.red_branch)
        kept = (source.commit, *filter(None, [tip]))
        over = await asyncio.to_thread(why_discarded, source.repo, lineage, red_tip, kept)
    try:
        return over or why_unfit(view.base, asked) or await enter_workspace(access, task, work, source, asked)
    except RefConflict as conflict:  # with work that is not on the branch yet
        return conflict.reason


async def _workspaces_of_ref(
    access: WorkspaceAccess, task: Task, source: Source, asked: Base
) -> tuple[list[WorkspaceView], str]:
    """Return the workspaces of the job's ref, the oldest first, and the name of the next one.

    The first workspace is named after the ref as its job spelled it, such as `HEAD`.
    """
    stem = workspace_for(asked.repository, asked.ref)
    spellings = dict.fromkeys((workspace_for(asked.repository, "HEAD"), task.workspace))
    known: list[WorkspaceView] = []

    async def is_used(name: str) -> bool:
        await access.workspaces.catch_up(name)
        view = await access.workspaces.view(name)
        if view is not None and await asyncio.to_thread(ref_name, source, view.base.ref) == asked.ref:
            known.append(view)
        return view is not None or await access.workspaces.is_forgotten(name)

    unused = [name for name in spellings if name != stem and not await is_used(name)]
    names = _numbered(stem, "-")
    following = next(names)
    while await is_used(following):
        following = next(names)
    return known, task.workspace if not known and task.workspace in unused else following


def _last(known: Sequence[WorkspaceView], spelled: str) -> WorkspaceView | None:
    """Return the workspace that a job may continue. Earlier versions kept one for each spelling of a ref."""
    if not any(view.base.follows for view in known):
        known = [view for view in known if view.name == spelled] or known
    return known[-1] if known else None


def _unused_branch(source: Source, workspace: str, taken: Container[str]) -> str:
    """Name the branch of a new workspace. Another fleet, or one whose log is gone, may have used the name."""
    names = _numbered(f"convoy/{workspace}", ".")
    return next(name for name in names if name not in taken and branch_tip(source, name) is None)


def _numbered(stem: str, separator: str) -> Iterator[str]:
    yield stem
    yield from (f"{stem}{separator}{number}" for number in count(2))


def _moved(task: Task, workspace: str) -> Task:
    return msgspec.structs.replace(task, workspace=workspace)
