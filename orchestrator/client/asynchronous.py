"""The client for asyncio."""

import asyncio
import logging
import os
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Unpack

from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.cancel import Stopped
from codeconvoy.orchestrator.actions.project.attaching import read_attachments
from codeconvoy.orchestrator.client.control import JobControl, Steer, is_idle
from codeconvoy.orchestrator.client.options import make_job, read_job
from codeconvoy.orchestrator.client.pull_watch import follow_ci, read_ci
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.fleet.settings import find_data, load_settings
from codeconvoy.orchestrator.hosting.local.reservations import OnNote
from codeconvoy.orchestrator.views.history.history import Causes, causes_of, locate
from codeconvoy.orchestrator.views.jobs.job_report import JobEvent, JobReport, events_between, report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView, read_job_view, with_absent_roles
from codeconvoy.orchestrator.views.lookup import POLL_SECONDS, find_job
from codeconvoy.orchestrator.views.needs_person.person_requests import awaits_person
from codeconvoy.orchestrator.views.results.inbox import read_with_results
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.orchestrator.views.results.job_step import read_ended_result, read_result_of_job, step_of
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.attachments import Attachable
from codeconvoy.workers.forge.user_directory import working_in
lazy from codeconvoy.orchestrator.actions.by_hand.take_over import Opened

logger = logging.getLogger(__name__)
_SILENCE = logging.NullHandler()


class AsyncClient:
    """Starts and follows the jobs of one repository. Settings come from the environment, as for `convoy`.

    If no fleet is set or running, a local one is started. Jobs continue after the program has ended. Name a
    job or a task by its id, or by a prefix of the id. Every method may raise `BadInput` and `Unavailable`.
    """

    def __init__(self, directory: str | os.PathLike[str] = ".", *, on_note: OnNote = logger.info) -> None:
        """Work in `directory`, as a command that is run there does. `on_note` gets notes and warnings."""
        self._directory = Path(directory).expanduser().resolve()
        if not self._directory.is_dir():
            raise BadInput(
                "directory", f"{str(directory)!r} is not a directory", "Give one in your repository"
            )
        data = {} if os.environ.get("CONVOY_DATA") else {"data": find_data(self._directory)}
        self._settings = load_settings(**data)
        self._control = JobControl(self._settings, on_note, directory=self._directory)
        self._returned: set[str] = set()
        """The requests for a person that `wait` has already reported. They don't end a later `wait`."""
        # A library prints nothing by itself. Commands import this package too, and do print warnings.
        logging.getLogger("codeconvoy").addHandler(_SILENCE)

    async def start(self, *goals: str, key: str = "", **options: Unpack[JobOptions]) -> str:
        """Start a job of goals, and return its id once the fleet has accepted it.

        The keywords are the options of `convoy run`, but `wait_for_answers` is false by default. The same job
        under the same `key` is started only once.
        """
        options.setdefault("wait_for_answers", False)
        cache = self._settings.cache
        on_note = self._control.on_note
        with working_in(self._directory):
            spec = await asyncio.to_thread(make_job, self._directory, goals, options, cache, on_note)
        return await self._control.start(spec, key=key)

    async def start_file(
        self, path: str | os.PathLike[str], *, key: str = "", **options: Unpack[JobOptions]
    ) -> str:
        """Start the job of a job file, and return its id. `path` is relative to the client's directory."""
        file = (self._directory / path).resolve()
        with working_in(self._directory):
            spec = await asyncio.to_thread(
                read_job, file, options, self._settings.cache, self._control.on_note, self._directory
            )
        return await self._control.start(spec, key=key)

    async def jobs(self) -> list[JobReport]:
        """Return all jobs, the latest first."""
        if not self._control.may_have_jobs:
            return []
        async with self._control.visit() as visit:
            jobs = await visit.fleet.jobs().jobs()
            listed = await read_with_results(visit.fleet, jobs, jobs)
            return [report_of(view, visit.fleet.now(), inbox=inbox) for view, inbox in listed]

    async def status(self, job: str) -> JobReport:
        """Return the present state of a job."""
        async with self._control.visit() as visit:
            fleet = visit.fleet
            view = await read_job_view(fleet, await find_job(fleet.jobs(), job))
            has_workers = not is_idle(view.job, visit.grant)
            return await self._report(fleet, view, has_workers=has_workers, is_last=True)

    async def wait(self, job: str, timeout: float | None = None) -> JobReport:
        """Wait until a job ends or newly needs a person, at most `timeout` seconds. Return its state.

        If CI is the job's last check, also wait for that. The outcome is in the report's `pull_status.ci`.
        """
        async with aclosing(self._reports(job, timeout)) as reports:
            async for report in reports:
                if not report.requests <= self._returned:
                    break
        self._returned |= report.requests
        return report

    async def events(self, job: str) -> AsyncGenerator[JobEvent]:
        """Yield the present state of each goal, and then the changes up to the job's end, or CI's verdict.

        The job is polled, so a state that lasts only a moment may be left out.
        """
        before = None
        async with aclosing(self._reports(job)) as reports:
            async for report in reports:
                for event in events_between(before, report):
                    yield event
                before = report

    async def diff(self, job: str, *, with_binary: bool = True) -> JobDiff:
        """Return what a job, or the goal of a task, has changed so far, with its retries and follow-ups.

        With `with_binary`, the patch includes the contents of binary files.
        """
        async with self._control.visit() as visit:
            return await read_diff(visit.fleet, job, self._directory, with_binary=with_binary)

    async def why(self, path: str, line: int, job: str | None = None) -> Causes:
        """Return the change, task and votes behind a line, on the branch of `job` or else the latest one."""
        async with self._control.visit() as visit:
            fleet = visit.fleet
            spec = None if job is None else (await find_job(fleet.jobs(), job)).spec
            workspace, path = await locate(fleet.workspaces(), spec.workspace if spec else None, path)
            return await causes_of(fleet, reader_of(fleet), workspace, path, line, None, with_applied=True)

    async def tell(
        self,
        task_or_job: str,
        text: str,
        *,
        budget: float | None = None,
        attach: Sequence[Attachable] = (),
        agent: str | None = None,
        model: str | None = None,
        effort: str | None = None,
    ) -> str:
        """Send a message or an answer to the agent of a task, or a rule to all agents of a job.

        Returns the id of the job to wait for. If the task's job has ended, that is a follow-up, whose
        budget is `budget` dollars, or else that of the ended job. `attach` has paths, or pairs of a name and
        a content. With `agent`, `model` or `effort`, the goal goes on with those.
        """
        files = await asyncio.to_thread(read_attachments, attach, self._directory)
        chosen = JobOptions(agent=agent, model=model, effort=effort)
        return await self._steer(
            lambda steering: steering.tell(task_or_job, text, budget, attachments=files, limits=chosen)
        )

    async def cancel(self, task_or_job: str, reason: str = "") -> JobReport:
        """Cancel a job or stop one task, and return the job once that is done. Landed changes stay."""
        async with self._control.visit(writes=True) as visit:
            steering = self._control.steering(visit.fleet)
            if isinstance(cancelled := await steering.cancel(task_or_job, reason), Stopped):
                return await self.status(cancelled.state.task.job_id)
            if not cancelled.ended:
                await steering.wait_for_end(cancelled.job_id)
            return await self.status(cancelled.job_id)

    async def open(self, task_or_job: str) -> Opened:
        """Make a git worktree with a job's result, or stop a task and make one with its draft.

        To give your edits in a task's worktree to its agent, call `retry` with the task's id.
        """
        async with self._control.visit(writes=True) as visit:
            return await self._control.steering(visit.fleet).open(task_or_job, self._directory)

    async def retry(
        self,
        task_or_job: str,
        *,
        budget: float | None = None,
        rules: Sequence[str] = (),
        agent: str | Sequence[str] | None = None,
        model: str | None = None,
        effort: str | None = None,
    ) -> str:
        """Continue the unfinished work of a job or of one task, and return the id of the job to wait for.

        A new job may spend `budget` dollars, or else as much as the old one. All its agents get the `rules`.
        With `agent`, `model` or `effort`, the goals go on with those.
        """
        chosen = JobOptions(agent=agent, model=model, effort=effort)
        return await self._steer(lambda steering: steering.retry(task_or_job, budget, rules, chosen))

    async def update(self, job: str | None = None, *, budget: float | None = None) -> str:
        """Bring a result up to the tip of its branch, and return the id of the job to wait for.

        Without `job`, it is the result of the branch that is checked out. Agents run only for goals that
        conflict or fail the check, and may spend `budget` dollars, or else as much as the result's job.
        """
        return await self._steer(lambda steering: steering.update(job, self._directory, budget))

    async def _steer(self, steer: Steer) -> str:
        return (await self._control.steer(steer)).job_id

    async def _report(
        self, fleet: Fleet, view: JobView, *, has_workers: bool = True, is_last: bool = False
    ) -> JobReport:
        """Report a job. Reading its result runs git, so an open job's is read only if no report follows."""
        staffed = view
        if fleet.is_standing and not view.job.ended:
            with suppress(RedisError):  # a wait outlasts an outage
                staffed = await with_absent_roles(fleet, view)
        inbox = await (read_result_of_job if is_last else read_ended_result)(fleet, view.job, self._directory)
        step = step_of(staffed, inbox if view.job.ended else None, has_workers=has_workers)
        return report_of(view, fleet.now(), step, inbox)

    async def _reports(self, wanted: str, seconds: float | None = None) -> AsyncGenerator[JobReport]:
        """Yield a job, and again after each change, until it has ended or the time has passed."""
        clock = asyncio.get_running_loop().time
        deadline = float("inf") if seconds is None else clock() + seconds
        async with self._control.visit() as visit:
            fleet = visit.fleet
            seen = None
            job = await find_job(fleet.jobs(), wanted)
            if is_idle(job, visit.grant) and not awaits_person(job):
                remedy = f"Continue it with `retry`, or: convoy retry {job.job_id}"
                raise Unavailable("fleet", f"none is working on job {job.job_id}", remedy)

            async def read() -> JobView:
                return await read_job_view(fleet, await find_job(fleet.jobs(), job.job_id))

            while True:
                view = await self._control.read_through_outage(read)
                if seen != (seen := (view.job.facts, view.observed, view.undone)):
                    yield await self._report(fleet, view)
                if view.job.ended or clock() >= deadline:
                    break
                await asyncio.sleep(POLL_SECONDS)
            if clock() >= deadline:
                return
            if (first := await self._control.read_through_outage(lambda: read_ci(fleet, view.job))) is None:
                return
            reported = None
            async with aclosing(follow_ci(self._control, fleet, first)) as states:
                async for state in states:
                    if reported != (reported := state.record.report):
                        yield await self._report(fleet, await self._control.read_through_outage(read))
                    if clock() >= deadline:
                        return
