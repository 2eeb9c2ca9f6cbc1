"""Does the tasks of the service role `git`: repositories in, changes out.

It opens workspaces, takes in the commits of people, carries and undoes changes, and publishes. A task that is
delivered again finds what it has done before, and does the rest.
"""

from collections.abc import Awaitable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import override

from codeconvoy.schemas.errors import (
    AccessDenied,
    AgentError,
    BadInput,
    CheckedOut,
    DoubtfulRefusal,
    NoAccess,
    Unreachable,
)
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.proposals import ProposalPayload
from codeconvoy.schemas.tasks import CarryWork, FollowWork, ImportWork, PublishWork, RevertWork, Task
from codeconvoy.schemas.text.git_hosts import host_part
from codeconvoy.workers.consumers.git_worker.early_commits import EarlyCommits
from codeconvoy.workers.consumers.git_worker.import_files import import_files
from codeconvoy.workers.consumers.git_worker.moving.change import carry_change
from codeconvoy.workers.consumers.git_worker.moving.revert import revert
from codeconvoy.workers.consumers.git_worker.publish_changes import publish_changes
from codeconvoy.workers.consumers.git_worker.publish_pull_request import Describe, publish_pull_request
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.forge.api import SERVICE
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.git.transport.host_pause import HostPause
from codeconvoy.workers.git.transport.listings import sharing_listings
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.runtime.projection.job_index import by_host, by_repository
from codeconvoy.workers.runtime.projection.protocol import Records
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.tasks.outage_limit import may_wait
from codeconvoy.workers.tasks.task_handler import Executor


@dataclass(eq=False, repr=False)
class GitTasks(Executor):
    access: WorkspaceAccess
    jobs: Jobs | None = None
    environment: Mapping[str, str] = field(default_factory=dict)
    """Names forges and holds their tokens."""
    describe: Describe | None = None
    commits: EarlyCommits | None = None
    records: Records | None = None

    def __post_init__(self) -> None:
        self._host_pause = HostPause()
        self._snapshots = Snapshots(FileReader(self.access.workspaces, self.access.cache))

    @override
    async def execute(self, task: Task) -> ProposalPayload | None:
        await self._check_allowed(task)
        match work := task.work:
            case ImportWork():
                return await self._import(task, work)
            case FollowWork() if self.commits is not None:
                await self.commits.take_in(task, work.commit, lambda merged: merged.land())
                return None
            case CarryWork():
                return await carry_change(self.access.workspaces, self.records, self._snapshots, task, work)
            case RevertWork():
                return await self._with_remedy(task, revert(self.access, self._snapshots, task, work))
            case PublishWork():
                view = await self.access.workspaces.view(task.workspace)
                repository = view.base.repository if view else ""
                with await self._obeying_host(task, work, repository), sharing_listings():
                    return await self._publish(task, work)
        raise AgentError(f"role git can't do {type(work).__name__}")

    async def _check_allowed(self, task: Task) -> None:
        """Refuse a task before it reads or changes anything. Its workspace may be older than the bounds."""
        allowed = self.access.allowed
        if not (allowed.repositories or allowed.branches):
            return
        await self.access.workspaces.catch_up(task.workspace)
        if (view := await self.access.workspaces.view(task.workspace)) is not None:
            allowed.check_repository(view.base.repository)
            if task.import_work is None:  # an import may choose another workspace
                allowed.check_branch(view.base.branch)

    async def _import(self, task: Task, work: ImportWork) -> ProposalPayload:
        try:
            with await self._obeying_host(task, work, work.repository), sharing_listings():
                return await self._with_remedy(task, import_files(self.access, task, work, self.environment))
        except Unreachable as outage:
            same_host = by_host(work.repository, with_forge=outage.service == SERVICE)
            outage.is_known = await self._has_job(same_host)
            raise
        except DoubtfulRefusal as doubtful:
            if await self._has_job(by_repository(work.repository)):
                raise
            # A wrong address is far more likely.
            raise NoAccess(doubtful.field, doubtful.reason, doubtful.remedy) from doubtful

    async def _has_job(self, prefix: str) -> bool:
        return bool(self.jobs and await self.jobs.find([prefix], limit=1))

    async def _publish(self, task: Task, work: PublishWork) -> ProposalPayload | None:
        # A restarted orchestrator repeats its last tasks. The user may have deleted the branch since.
        if (job := await self._job_of(task)) and job.ended:
            return None
        if work.pull_request is not None and not work.is_interim and self.jobs and self.describe:
            publishing = publish_pull_request(
                self.access,
                self.jobs,
                self.describe,
                task,
                work,
                self.environment,
                may_wait=await may_wait(self.jobs, task),
            )
        else:
            publishing = publish_changes(self.access, task, work)
        advice = f". Then run `convoy publish`: the work is kept in workspace {task.workspace!a}"
        return await self._with_remedy(task, publishing, advice)

    async def _with_remedy(
        self, task: Task, running: Awaitable[ProposalPayload], advice: str = ""
    ) -> ProposalPayload:
        """Turn failures that waiting can't resolve into `BadInput`. `advice` is for denied access."""
        try:
            return await running
        except AccessDenied as denied:
            raise NoAccess("repository", denied.reason, denied.remedy + advice) from denied
        except CheckedOut as used:
            if await may_wait(self.jobs, task):
                raise
            raise BadInput(
                "branch", used.reason, "Switch to another branch, then run `convoy publish`"
            ) from used

    async def _obeying_host(
        self, task: Task, work: ImportWork | PublishWork, repository: str
    ) -> AbstractContextManager[None]:
        if not await may_wait(self.jobs, task):
            return nullcontext()
        # A forge's API may fail while its git server works.
        return self._host_pause.obeying((host_part(repository), work.pull_request is not None))

    async def _job_of(self, task: Task) -> JobState | None:
        if task.job_id and self.jobs is not None:
            return await self.jobs.job(task.job_id)
        return None

    @override
    async def close(self) -> None:
        pass
