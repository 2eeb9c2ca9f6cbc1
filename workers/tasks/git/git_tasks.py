"""Does the tasks of the service role `git`: repositories in, changes out.

It opens workspaces, takes in the commits of people, undoes jobs and publishes. A task that is delivered
again finds what it has done before, and does the rest.
"""

from collections.abc import Mapping

from typing_extensions import override

from codeconvoy.schemas.errors import AccessDenied, AgentError, BadInput, CheckedOut
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.proposals import ProposalPayload
from codeconvoy.schemas.tasks import ImportWork, PublishWork, RevertWork, Task
from codeconvoy.workers.projection.protocol import Jobs
from codeconvoy.workers.tasks.git.import_files import import_files
from codeconvoy.workers.tasks.git.publish_changes import publish_changes
from codeconvoy.workers.tasks.git.publish_pull_request import publish_pull_request
from codeconvoy.workers.tasks.git.revert import revert
from codeconvoy.workers.tasks.git.workspace_access import WorkspaceAccess
from codeconvoy.workers.tasks.task_handler import Executor


class GitTasks(Executor):
    """The `Executor` of the role `git`."""

    def __init__(
        self, access: WorkspaceAccess, jobs: Jobs | None = None, environment: Mapping[str, str] | None = None
    ) -> None:
        """`environment` names forges and holds their tokens."""
        self._access, self._jobs, self._environment = access, jobs, environment or {}

    @override
    async def execute(self, task: Task) -> ProposalPayload | None:
        # A restarted orchestrator repeats its last tasks. The user may have deleted the branch since.
        if isinstance(task.work, PublishWork) and (job := await self._job_of(task)) and job.ended:
            return None
        try:
            return await self._execute(task)
        except AccessDenied as denied:  # waiting would not help
            remedy = denied.remedy
            if isinstance(task.work, PublishWork):
                remedy += f". The work is kept in workspace {task.workspace!a}: run `convoy publish` then"
            raise BadInput("repository", denied.reason, remedy) from denied
        except CheckedOut as used:
            if await self._may_wait(task):
                raise
            raise BadInput(
                "branch", used.reason, "Switch to another one, then run `convoy publish`"
            ) from used

    async def _job_of(self, task: Task) -> JobState | None:
        return await self._jobs.job(task.job_id) if task.job_id and self._jobs is not None else None

    async def _may_wait(self, task: Task) -> bool:
        """Whether a task may wait for its user. A command shows no notice, and a cancelled job must end."""
        if not task.job_id:
            return False
        job = await self._job_of(task)
        return job is None or not job.is_cancel_requested

    async def _execute(self, task: Task) -> ProposalPayload:
        match task.work:
            case ImportWork():
                return await import_files(self._access, task, task.work, self._environment)
            case RevertWork():
                return await revert(self._access, task, task.work)
            case PublishWork(is_interim=False, pull_request=PullRequestSpec() as wanted) if self._jobs:
                return await publish_pull_request(self._access, self._jobs, task, wanted, self._environment)
            case PublishWork():
                return await publish_changes(self._access, task)
        raise AgentError(f"role git can't do {type(task.work).__name__}")

    @override
    async def close(self) -> None:
        pass
