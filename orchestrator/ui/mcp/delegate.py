"""The client through which the user's own coding agent starts and steers jobs over MCP.

It applies the limits of `actions/delegation.py`, such as the budget of convoy.toml.
"""

import asyncio
import dataclasses
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Unpack, override

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.delegation import (
    delegated_job,
    delegated_successor,
    job_with_text,
    key_of_job,
)
from codeconvoy.orchestrator.actions.project.pinned_defaults import PinnedDefaults
from codeconvoy.orchestrator.client import AsyncClient, JobReport
from codeconvoy.orchestrator.client.control import FleetVisit, Steer, is_idle
from codeconvoy.orchestrator.client.launches import Launch, Launches
from codeconvoy.orchestrator.client.options import make_job
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import find_root
from codeconvoy.orchestrator.views.lookup import POLL_SECONDS, find_job, find_job_or_task
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inbox, read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.workers.forge.clones import find_clone
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.job_projection.job_search import family_of, jobs_for_task
from codeconvoy.workers.result.identity import repository_name

LAUNCH_SECONDS = 600.0


@dataclass(frozen=True, slots=True)
class Launched:
    """A job that a background process is submitting, and that the fleet may not have yet."""

    job_id: str
    spec: JobSpec
    notes: Sequence[str]
    is_repeated: bool


class Delegate(AsyncClient):
    """The client behind the MCP tools, which limits what the user's own agent may do.

    Its jobs keep to the budget and the commands of convoy.toml, and it changes no job of another repository.
    """

    def __init__(self, defaults: PinnedDefaults) -> None:
        super().__init__(defaults.directory)
        self._control = replace(self._control, waits_for_git=False)
        self._defaults = defaults
        self._launches = Launches(self._settings.data)
        self._continuing = asyncio.Lock()
        """Held while the rest of a budget is handed out."""
        self._noted: set[str] = set()

    async def launch(
        self, goals: Sequence[str], budget: float | None, /, **options: Unpack[JobOptions]
    ) -> Launched:
        """Build and validate a job, and have a background process submit it. Don't wait for that.

        The same goals on the same commit get the same job id, so a repeated call starts no second job.
        """
        settings = self._settings
        notes = list[str]()

        def make() -> tuple[JobSpec, str]:
            _, defaults = self._defaults.read()
            spec = make_job(self._directory, goals, options, settings.cache, notes.append)
            spec = delegated_job(spec, budget, defaults.budget, is_sandboxed=not settings.unsandboxed)
            control = replace(self._control, on_note=notes.append)
            submitted = control.preview(spec).submitted  # it has the owner
            return spec, key_of_job(submitted, open_source(spec.repository, "HEAD", settings.cache).commit)

        spec, key = await asyncio.to_thread(make)
        job_id = ids.job_id(key.encode(), 0, 0)
        return Launched(job_id, spec, notes, is_repeated=not self._launches.begin(job_id, spec, key))

    async def wait_for_launch(self, job: str, seconds: float) -> Sequence[str]:
        """Wait up to `seconds` for the background process that submits a job.

        Return nothing if no such process is running any more. Otherwise return its progress notes, at least
        one.

        Raises:
            Unavailable: the process has failed, and the fleet does not have the job.
        """
        clock = asyncio.get_running_loop().time
        deadline = clock() + seconds
        while (launch := self._launches.find(job)) is not None and launch.is_running:
            if clock() >= deadline:
                return launch.notes or ["The job is being submitted"]
            await asyncio.sleep(POLL_SECONDS)
        if launch is not None and launch.failure is not None:
            try:  # the job may have been submitted all the same
                await self.status(job)
            except ConvoyError:
                raise launch.failure from None
        return ()

    def take_notes(self, job_id: str) -> Sequence[str]:
        """Return the notes from submitting a job on the first call, and nothing on later calls.

        The notes may warn of costs, or of a broker that keeps no data.
        """
        if job_id in self._noted or (launch := self._launches.find(job_id)) is None:
            return ()
        self._noted.add(job_id)
        return launch.notes

    def launches_beside(self, reports: Sequence[JobReport]) -> list[Launch]:
        """Return the unfinished launches whose jobs are not among the fleet's `reports`."""
        known = {report.job_id for report in reports}
        return [launch for launch in self._launches.unfinished() if launch.job_id not in known]

    async def current_result(self) -> BranchInbox | None:
        """Return the result of the branch that is checked out in the project."""
        if not self._control.may_have_jobs:
            return None
        async with self._control.visit() as visit:
            inbox = await read_inbox(visit.fleet, self._directory)
            if inbox and any(is_idle(view.job, visit.grant) for view in inbox.open_views):
                return dataclasses.replace(inbox, has_workers=False)
            return inbox

    async def result_of(self, report: JobReport) -> BranchInbox | None:
        """Return the result that a job is part of; None while the job is open."""
        if not report.has_ended:
            return None
        async with self._control.visit() as visit:
            job = await find_job(visit.fleet.jobs(), report.job_id)
            return await read_inbox_of(visit.fleet, job, self._directory)

    async def result_diff(self) -> JobDiff:
        """Return the diff of the whole result of the branch that is checked out in the project."""
        async with self._control.visit() as visit:
            return await read_diff(visit.fleet, None, self._directory, with_binary=False)

    async def tell_once(self, task_or_job: str, text: str, **chosen: Any) -> tuple[str, bool]:
        """Send a message to a task or a job, unless the same text was sent to it already.

        Return the id of the job to wait for, and True if the text was a repetition, so that nothing was sent.
        """
        await self.wait_for_launch(task_or_job, LAUNCH_SECONDS)
        async with self._continuing, self._control.visit() as visit:
            job, task = await self._find_own(visit, task_or_job, prefers_task=True)
            known = job_with_text(job, task, text, await jobs_for_task(visit.fleet.jobs(), job.job_id))
            return known or await self.tell(task_or_job, text, **chosen), bool(known)

    @override
    async def retry(
        self, task_or_job: str, *, budget: float | None = None, rules: Sequence[str] = (), **chosen: Any
    ) -> str:
        await self.wait_for_launch(task_or_job, LAUNCH_SECONDS)
        async with self._continuing, self._control.visit() as visit:
            await self._find_own(visit, task_or_job)
            return await super().retry(task_or_job, budget=budget, rules=rules, **chosen)

    @override
    async def update(self, job: str | None = None, *, budget: float | None = None) -> str:
        if not job:  # the fleet's latest job may be of another repository
            raise BadInput("job", "it is missing", "Give a job of the result, which status lists")
        await self.wait_for_launch(job, LAUNCH_SECONDS)
        async with self._continuing, self._control.visit() as visit:
            await self._find_own(visit, job)
            return await super().update(job, budget=budget)

    @override
    async def cancel(self, task_or_job: str, reason: str = "") -> JobReport:
        await self.wait_for_launch(task_or_job, LAUNCH_SECONDS)
        async with self._control.visit() as visit:
            await self._find_own(visit, task_or_job)
            return await super().cancel(task_or_job, reason)

    @override
    async def _steer(self, steer: Steer) -> str:
        async def within_budget(steering: Steering) -> Continuation:
            continuation = await steer(steering)
            if continuation.is_in_new_job and continuation.successor is None:
                # The job has ended while a message was on its way, so the fleet has given it a new budget.
                reason = "it is started again with the rest of the budget"
                await steering.withdraw(continuation.job_id, reason)
                continuation = await steering.retry(continuation.job_id)
            if (successor := continuation.successor) is not None:
                jobs = await family_of(steering.fleet.jobs(), continuation.job)
                limit = self._defaults.read()[1].budget or 0.0
                successor = delegated_successor(successor, continuation.job, jobs, limit)
            return replace(continuation, successor=successor)

        return (await self.status(await super()._steer(within_budget))).job_id  # the next call must see it

    async def _find_own(
        self, visit: FleetVisit, wanted: str, *, prefers_task: bool = False
    ) -> tuple[JobState, TaskState | None]:
        job, task = await find_job_or_task(visit.fleet.jobs(), wanted, prefers_task=prefers_task)
        if job.spec is None or find_clone(job.spec.repository):
            return job, task
        own = repository_name(str(find_root(self._directory)))
        if repository_name(job.spec.repository, job.branch_identity) != own:
            raise BadInput("id", f"job {job.job_id} works on another repository", "Leave it to its user")
        return job, task
