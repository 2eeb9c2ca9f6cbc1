"""Decides whether new goals may join an open pull request. Under an approval, nobody would read them."""

from codeconvoy.schemas.pull_records import PullRequestState
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.tasks.git_work.pull_request_remote import PullRequestRemote
from codeconvoy.workers.tasks.git_work.workspace_access import WorkspaceAccess


async def why_not_joined(
    access: WorkspaceAccess, view: WorkspaceView, remote: PullRequestRemote | None
) -> str:
    """Return why new goals stay out of a workspace's open pull request; empty if they don't."""
    if remote is None or remote.forge is None:
        return await _recorded_approval(access, view)
    pull = await remote.find(view)
    if pull is None or pull.state is not PullRequestState.OPEN:
        return ""
    if not remote.wanted.joins:
        return f"its goals are not to join {pull.url}"
    if (await remote.forge.reviews(pull)).has_approval:
        return _approved(pull.url, view)
    return ""


async def _recorded_approval(access: WorkspaceAccess, view: WorkspaceView) -> str:
    """A job without a pull request has no forge, but the next fix or merge would push its work."""
    if access.jobs is None:
        return ""
    record = (await access.jobs.pull_requests([view.name])).get(view.name)
    if record and (seen := record.last_report.seen) and seen.has_approval:
        return _approved(record.link.url, view)
    return ""


def _approved(url: str, view: WorkspaceView) -> str:
    return f"{url} is approved (to add to it: --workspace {view.name})"
