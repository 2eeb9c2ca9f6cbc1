"""Does the tasks of the service role `git`: repositories in, changes out.

It opens workspaces, takes in the commits of people, carries and undoes changes, and publishes. A task that is
delivered again finds what it has done before, and does the rest.
"""

from collections.abc import Awaitable, Mapping
from contextlib import nullcontext

from typing_extensions import override

from codeconvoy.schemas.errors import AccessDenied, AgentError, BadInput, CheckedOut
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.proposals import ProposalPayload
from codeconvoy.schemas.tasks import CarryWork, FollowWork, ImportWork, PublishWork, RevertWork, Task
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.runtime.projection.protocol import Jobs
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.tasks.git_work.carry_change import carry_change
from codeconvoy.workers.tasks.git_work.early_commits import EarlyCommits
from codeconvoy.workers.tasks.git_work.forge_pause import ForgePause
from codeconvoy.workers.tasks.git_work.import_files import import_files
from codeconvoy.workers.tasks.git_work.publish_changes import publish_changes
from codeconvoy.workers.tasks.git_work.publish_pull_request import Describe, publish_pull_request
from codeconvoy.workers.tasks.git_work.revert import revert
from codeconvoy.workers.tasks.git_work.workspace_access import WorkspaceAccess
from codeconvoy.workers.tasks.task_handler import Executor


class GitTasks(Executor):
    """The `Executor` of the role `git`."""

    def __init__(
        self,
        access: WorkspaceAccess,
        jobs: Jobs | None = None,
        environment: Mapping[str, str] | None = None,
        describe: Describe | None = None,
        commits: EarlyCommits | None = None,
    ) -> None:
        """`environment` names forges and holds their tokens."""
        self._access = access
        self._jobs = jobs
        self._environment = environment or {}
        self._describe = describe
        self._commits = commits
        self._forge_pause = ForgePause()
        self._snapshots = Snapshots(FileReader(access.workspaces, access.cache))

    @override
    async def execute(self, task: Task) -> ProposalPayload | None:
        match work := task.work:
            case ImportWork():
                with (
                    self._forge_pause.obeying() if await self._waits_for_forge(task, work) else nullcontext()
                ):
                    return await self._with_remedy(
                        task, import_files(self._access, task, work, self._environment)
                    )
            case FollowWork() if self._commits is not None:
                await self._commits.take_in(task, work.commit, lambda merged: merged.land())
                return None
            case CarryWork():
                return await carry_change(self._access.workspaces, self._snapshots, task, work.carried)
            case RevertWork():
                return await self._with_remedy(task, revert(self._access, task, work))
            case PublishWork():
                with (
                    self._forge_pause.obeying() if await self._waits_for_forge(task, work) else nullcontext()
                ):
                    return await self._publish(task, work)
        raise AgentError(f"role git can't do {type(work).__name__}")

    async def _publish(self, task: Task, work: PublishWork) -> ProposalPayload | None:
        # A restarted orchestrator repeats its last tasks. The user may have deleted the branch since.
        if (job := await self._job_of(task)) and job.ended:
            return None
        if work.pull_request is not None and not work.is_interim and self._jobs and self._describe:
            publishing = publish_pull_request(
                self._access,
                self._jobs,
                self._describe,
                task,
                work,
                self._environment,
                raises_rate_limit=await self._waits_for_forge(task, work),
            )
        else:
            publishing = publish_changes(self._access, task, work)
        advice = f". The work is kept in workspace {task.workspace!a}: run `convoy publish` then"
        return await self._with_remedy(task, publishing, advice)

    async def _with_remedy(
        self, task: Task, running: Awaitable[ProposalPayload], advice: str = ""
    ) -> ProposalPayload:
        """Turn failures that waiting can't resolve into `BadInput`. `advice` is for denied access."""
        try:
            return await running
        except AccessDenied as denied:
            raise BadInput("repository", denied.reason, denied.remedy + advice) from denied
        except CheckedOut as used:
            if await self._may_wait(task):
                raise
            raise BadInput(
                "branch", used.reason, "Switch to another one, then run `convoy publish`"
            ) from used

    async def _waits_for_forge(self, task: Task, work: ImportWork | PublishWork) -> bool:
        return work.pull_request is not None and await self._may_wait(task)

    async def _job_of(self, task: Task) -> JobState | None:
        if task.job_id and self._jobs is not None:
            return await self._jobs.job(task.job_id)
        return None

    async def _may_wait(self, task: Task) -> bool:
        """Return whether a task may wait for its user.

        A command without a job shows no notice, and a cancelled job must end.
        """
        if not task.job_id:
            return False
        job = await self._job_of(task)
        return job is None or not job.is_cancel_requested

    @override
    async def close(self) -> None:
        pass
