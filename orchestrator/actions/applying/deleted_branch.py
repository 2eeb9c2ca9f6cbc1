"""Advises a user who has deleted the branch from which a job started, as is usual after a merge."""

import shlex

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.source import Local, locate, read_tip
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


def deleted_branch_advice(view: WorkspaceView, job_id: str) -> str:
    """Return the commands that restore a job's deleted start branch, and update and apply the job's result.

    Return an empty text if that branch still exists in the local repository, or if this can't be found out.
    """
    base = view.base
    if base.ref in (base.commit, base.branch) or view.has_pull_request:
        return ""
    try:
        location = locate(base.repository)
        if not isinstance(location, Local) or read_tip(location, base.ref) is not None:
            return ""
    except BadInput:  # perhaps only the workers can read the repository
        return ""
    name = shlex.quote(base.ref.removeprefix("refs/heads/"))
    short = job_id[:SHORT_ID]
    return (
        "To have it adapted to your current commit, restore its branch: "
        f"git branch {name} && convoy update {short} && convoy apply {short} && git branch -d {name}"
    )
