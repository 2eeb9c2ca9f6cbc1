"""The client for asyncio."""

import asyncio
import logging
import os
from collections.abc import AsyncGenerator, Sequence
from contextlib import AbstractAsyncContextManager, aclosing
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.cancel import cancel, cancel_task
from codeconvoy.orchestrator.actions.project.goals import choose_ref, job_of_goals, read_project
from codeconvoy.orchestrator.actions.retry import retry, retry_task
from codeconvoy.orchestrator.actions.tell import tell, tell_if_job
from codeconvoy.orchestrator.client.visits import FleetVisit, in_thread, quietly, visit_fleet
from codeconvoy.orchestrator.fleet.client import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.fleet.settings import find_data, load_settings
from codeconvoy.orchestrator.hosting.local.job_fleet import (
    fleet_for_job,
    hand_over,
    keep_working,
    preview_here,
)
from codeconvoy.orchestrator.hosting.local.outages import read_patiently
from codeconvoy.orchestrator.hosting.local.reservations import Say, has_fleet, has_history, has_standing_fleet
from codeconvoy.orchestrator.job_file.loading import load, roles_asked
from codeconvoy.orchestrator.views.history.history import Causes, causes_of, locate
from codeconvoy.orchestrator.views.job_report import JobEvent, JobReport, events_between, report_of
from codeconvoy.orchestrator.views.job_result import JobDiff, read_job_diff
from codeconvoy.orchestrator.views.job_view import JobView, read_job_view
from codeconvoy.orchestrator.views.lookup import POLL_SECONDS, find_job, find_job_or_task
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.tasks.proposal_writer import wait_for

END_SECONDS = 600.0
"""How long a job that is ending may take to publish its work."""

logger = logging.getLogger(__name__)


class AsyncClient:
    """Hands work on one repository to its fleet. The settings come from the environment, as for `convoy`.

    If no fleet is set or running, a local one is started. Jobs outlive the program. Jobs and tasks are named
    by their ids, or the first characters of those. Every method may raise `BadInput` and `Unavailable`.
    """

    def __init__(self, directory: str | os.PathLike[str] = ".", *, on_note: Say = logger.info) -> None:
        """Work in `directory`, as a command that is run there does. `on_note` gets notes and warnings."""
        self._directory = Path(directory).expanduser().resolve()
        if not self._directory.is_dir():
            raise BadInput("directory", f"{str(directory)!r} is no directory", "Give one in your repository")
        data = {} if os.environ.get("CONVOY_DATA") else {"data": find_data(self._directory)}
        self._settings, self._say = load_settings(**data), on_note
        self._returned: set[str] = set()
        """The requests with which `wait` has returned."""

    async def start(
        self,
        *goals: str,
        agent: str | Sequence[str] | None = None,
        until: str | None = None,
        plan: bool = False,
        budget: float | None = None,
        check: str | None = None,
        prepare: str | None = None,
        parallel: int | None = None,
        include_uncommitted: bool = False,
        wait_for_answers: bool = False,
        key: str = "",
    ) -> str:
        """Start a job of goals, and return its id once the fleet has accepted it.

        The arguments are the options of `convoy run`, and None stands for the value of convoy.toml. The same
        job under the same `key` is started only once.
        """

        def make() -> JobSpec:
            _, start, defaults = read_project(
                self._directory, self._settings.cache, self._say, include_uncommitted=include_uncommitted
            )
            chosen = defaults.overridden(
                agent=agent, budget=budget, check=check, prepare=prepare, parallel=parallel
            )
            spec = job_of_goals(start, chosen, goals, plan=plan, until=until)
            return replace(spec, human=replace(spec.human, wait_for_answers=wait_for_answers))

        return await self._submit(await asyncio.to_thread(make), key)

    async def start_file(
        self, path: str | os.PathLike[str], *, include_uncommitted: bool = False, key: str = ""
    ) -> str:
        """Start the job of a job file, and return its id. A relative path counts from the directory."""

        def make() -> JobSpec:
            file = (self._directory / path).resolve()
            spec, cache = load(file), self._settings.cache
            ref = choose_ref(
                spec.repository,
                spec.ref,
                cache,
                self._say,
                include_uncommitted=include_uncommitted,
                job_file=file,
            )
            return replace(spec, ref=ref)

        return await self._submit(await asyncio.to_thread(make), key)

    async def jobs(self) -> list[JobReport]:
        """Return all jobs, the latest first."""
        if not (has_fleet(self._settings) or has_history(self._settings)):
            return []
        async with self._visit() as visit:
            return [report_of(JobView(job), visit.fleet.now()) for job in await visit.fleet.jobs().jobs()]

    async def status(self, job: str) -> JobReport:
        """Return a job as it is now."""
        async with self._visit() as visit:
            fleet = visit.fleet
            return report_of(await read_job_view(fleet, await find_job(fleet.jobs(), job)), fleet.now())

    async def wait(self, job: str, timeout: float | None = None) -> JobReport:
        """Return a job when it has ended, has a new request for a person, or after `timeout` seconds."""
        async with aclosing(self._reports(job, timeout)) as reports:
            async for report in reports:
                if not report.requests <= self._returned:
                    break
        self._returned |= report.requests
        return report

    async def events(self, job: str) -> AsyncGenerator[JobEvent, None]:
        """Yield the present state of each goal, and then the changes up to the job's end.

        The job is polled, so a state that lasts only a moment may be left out.
        """
        before = None
        async with aclosing(self._reports(job)) as reports:
            async for report in reports:
                for event in events_between(before, report):
                    yield event
                before = report

    async def diff(self, job: str, *, with_binary: bool = True) -> JobDiff:
        """Return what a job has changed so far, with its retries and follow-ups."""
        async with self._visit() as visit:
            found = await find_job(visit.fleet.jobs(), job)
            return await read_job_diff(visit.fleet, found, with_binary=with_binary)

    async def why(self, path: str, line: int, job: str | None = None) -> Causes:
        """Return the change, task and votes behind a line, on the branch of `job` or else the latest one."""
        async with self._visit() as visit:
            fleet = visit.fleet
            spec = None if job is None else (await find_job(fleet.jobs(), job)).spec
            workspace, path = await locate(fleet.workspaces(), spec.workspace if spec else None, path)
            return await causes_of(fleet, reader_of(fleet), workspace, path, line, None)

    async def tell(self, task_or_job: str, text: str, *, budget: float | None = None) -> str:
        """Send a message or an answer to the agent of a task, or a rule to all agents of a job.

        Returns the id of the job to wait for. If the task's job has ended, that is a follow-up, with `budget`
        or else the same amount again.
        """
        async with self._visit(writes=True) as visit:
            if (ruled := await tell_if_job(visit.fleet, task_or_job, text, budget)) is not None:
                return await self._go_on(visit, ruled, None)
            told = await tell(visit.fleet, task_or_job, text, usd=budget)
            return await self._go_on(visit, told.job, told.follow_up, told.taken_by)

    async def cancel(self, task_or_job: str, reason: str = "") -> JobReport:
        """Cancel a job or stop one task, and return the job once that is done. What has landed stays."""
        async with self._visit(writes=True) as visit:
            job, task = await find_job_or_task(visit.fleet.jobs(), task_or_job)
            if task is not None:
                stopped = await cancel_task(visit.fleet, task.task.task_id, reason)
                return await self.status(stopped.state.task.job_id)
            if not job.ended:
                await cancel(visit.fleet, job.job_id, user_name(), reason)
            return await self.status((await self._end_of(visit.fleet, job)).job_id)

    async def retry(self, task_or_job: str, *, budget: float | None = None) -> str:
        """Continue the unfinished work of a job or of one task, and return the id of the job to wait for.

        A new job gets `budget`, or else the same amount again.
        """
        async with self._visit(writes=True) as visit:
            fleet = visit.fleet
            job, task = await find_job_or_task(fleet.jobs(), task_or_job)
            while True:
                retried = await (
                    retry_task(fleet, task.task.task_id, budget) if task else retry(fleet, job, budget)
                )
                if not retried.is_ending:
                    return await self._go_on(visit, retried.job, retried.successor)
                job = await self._end_of(fleet, retried.job)

    def _visit(self, *, writes: bool = False) -> AbstractAsyncContextManager[FleetVisit]:
        return visit_fleet(self._settings, self._say, writes=writes)

    async def _submit(self, spec: JobSpec, key: str = "") -> str:
        """Start a job. A thread can't be cancelled, so each step has its own: Ctrl-C prevents the next."""
        settings, say = self._settings, self._say
        looked = await asyncio.to_thread(
            lambda: preview_here(settings, spec, say, runs_here=not has_standing_fleet(settings))
        )
        fleet = fleet_for_job(settings, roles_asked(looked.spec), looked.spec.parallel, say, lingers=True)
        async with in_thread(fleet) as kind:
            started = await asyncio.to_thread(
                quietly, partial(hand_over, settings, kind, looked, say, key=key)
            )
        return started.job_id

    async def _go_on(
        self, visit: FleetVisit, job: JobState, successor: JobSpec | None, taken_by: str = ""
    ) -> str:
        """Start the successor of a job, or see that the job which has taken a command has workers."""
        if successor is not None:
            return await self._submit(successor)
        job_id = taken_by or job.job_id
        if job.spec is not None and (job_id != job.job_id or visit.is_idle(job)):
            await asyncio.to_thread(
                quietly, partial(keep_working, self._settings, job_id, job.spec, self._say)
            )
        return job_id

    async def _end_of(self, fleet: Fleet, job: JobState) -> JobState:
        """Wait for the end of a job that is ending."""

        async def look() -> JobState | None:
            found = await read_patiently(partial(find_job, fleet.jobs(), job.job_id), self._settings)
            return found if found.ended else None

        if (ended := await wait_for(look, END_SECONDS)) is None:
            reason = f"job {job.job_id} has not ended within {END_SECONDS:.0f} s"
            raise Unavailable("fleet", reason, "See `convoy doctor`")
        return ended

    async def _reports(self, wanted: str, seconds: float | None = None) -> AsyncGenerator[JobReport, None]:
        """Yield a job, and again after each change, until it has ended or the time has passed."""
        clock = asyncio.get_running_loop().time
        deadline = float("inf") if seconds is None else clock() + seconds
        async with self._visit() as visit:
            fleet, seen = visit.fleet, None
            job = await find_job(fleet.jobs(), wanted)
            if visit.is_idle(job):
                remedy = f"Continue it with `retry`, or: convoy retry {job.job_id}"
                raise Unavailable("fleet", f"none is working on job {job.job_id}", remedy)

            async def read() -> JobView:
                return await read_job_view(fleet, await find_job(fleet.jobs(), job.job_id))

            while True:
                view = await read_patiently(read, self._settings)
                if seen != (seen := (view.job.facts, view.observed)):
                    yield report_of(view, fleet.now())
                if view.job.ended or clock() >= deadline:
                    return
                await asyncio.sleep(POLL_SECONDS)
