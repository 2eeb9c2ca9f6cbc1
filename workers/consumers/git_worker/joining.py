"""Decides whether new goals may join a pull request. All work in its workspace gets pushed."""

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.workers.consumers.git_worker.pull_request_remote import PullRequestRemote
from codeconvoy.workers.consumers.git_worker.read_settings import read_own_spec
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


async def why_not_joined(view: WorkspaceView, remote: PullRequestRemote) -> str:
    """Return why new goals stay out of a workspace's open pull request; empty if they don't."""
    pull = await remote.find(view)
    if remote.forge is None or pull is None or pull.state is not PullRequestState.OPEN:
        return ""
    if not remote.wanted.joins:
        return f"this job may not add its goals to {pull.url}"
    if (await remote.forge.reviews(pull)).has_approval:  # nobody would read them
        return f"{pull.url} is approved (to add to it: --workspace {view.name})"
    return ""


async def check_meant_for_forge(
    access: WorkspaceAccess, task: Task, work: ImportWork, view: WorkspaceView
) -> None:
    """Refuse a new job without `--pr` in a workspace that has a pull request.

    The pull request's next fix would push the job's work too.
    """
    if work.pull_request is not None or work.is_again or not view.is_for_forge:
        return
    spec = await read_own_spec(access, task)
    if not (spec.purpose.is_continuation or spec.changes_nothing):
        reason = f"all work on {view.base.branch} is pushed for a pull request, and this job has none"
        raise BadInput("workspace", reason, "Add --pr, or name another workspace and branch")
