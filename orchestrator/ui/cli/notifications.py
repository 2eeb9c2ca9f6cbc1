"""Notifies the user when a job ends or needs a person: runs CONVOY_NOTIFY, and rings the terminal's bell.

A local fleet and each watch may notice the same event. A key in Redis lets only one of them run the command.
"""

import asyncio
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from itertools import count
from typing import Any

import msgspec
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.poll_marks import has_poller
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.needs_person.person_requests import (
    list_requests,
)
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.orchestrator.views.results.job_step import read_ended_result
from codeconvoy.orchestrator.views.titles import reason_of
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.group.life import TargetStep, needs_command, plan_group
from codeconvoy.schemas.group.record import target_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_updates import RequestKind
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program_async
from codeconvoy.workers.waiting.backoff import sleep_unless
lazy from codeconvoy.orchestrator.client.pull_watch import PullPatience, read_ci

VARIABLE = "CONVOY_NOTIFY"
COMMAND_SECONDS = 30.0
JOB_POLL_SECONDS = 1.0
FLEET_POLL_SECONDS = 5.0
POLLS_PER_GROUP_READ = 120
MISSING_POLLS = 600
"""If the projection lacks a job in this many polls in a row, the job counts as erased."""
_CLAIM_SECONDS = 7 * 24 * 3600
_OUTPUT_BYTES = 500


@dataclass(frozen=True, slots=True)
class Notification:
    """One event that the user should know of."""

    key: str
    """Identifies the event, and is the same in every process that observes it."""
    event: str
    message: str
    commands: tuple[str, ...] = ()
    """The commands that answer a request."""


def notifications_of(job: JobState) -> Iterator[Notification]:
    """Yield one notification if a job has ended, or else one for each request to a person."""
    view = JobView(job)
    name = f"Job {job.job_id[:SHORT_ID]}"
    if job.ended:
        message = f"{name} {view.status}" + (f": {reason_of(job)}" if job.reason else "")
        yield Notification(job.job_id, "ended", message)
        return
    for request in list_requests(job):
        event = "decision" if request.kind in (RequestKind.PILOT, RequestKind.VOTE) else request.kind.value
        subject = f"{name} asks" if request.kind is RequestKind.QUESTION else name
        yield Notification(request.key, event, f"{subject}: {request.summary}", request.commands)


async def read_payload(fleet: Fleet, notification: Notification, job: JobState) -> dict[str, Any]:
    """Return the JSON object that the command in CONVOY_NOTIFY gets on its standard input."""
    described = job_json(JobView(job), now_ms(), await read_ended_result(fleet, job))
    return {
        "event": notification.event,
        "message": notification.message,
        "commands": described["commands"] if job.ended else notification.commands,
        "job": described,
    }


class Notifier:
    """Rings the terminal's bell and runs CONVOY_NOTIFY, once for each event of a job.

    The commands run in the background, one after the other.
    """

    def __init__(self, fleet: Fleet, environment: Mapping[str, str]) -> None:
        self._fleet = fleet
        self._environment = environment
        self._command = environment.get(VARIABLE, "")
        self._facts: dict[str, int] = {}
        self._sent: set[str] = set()
        self._terminal = sys.stderr  # the live view replaces it later, and would hold the bell back
        self._running: list[asyncio.Task[None]] = []
        self._sending = asyncio.Lock()

    def update(self, job: JobState, *, is_new: bool = False) -> None:
        """Send the notifications for a job's state that have not been sent yet.

        If a job has already ended when it is first seen, nothing is sent unless `is_new` is set.
        """
        known = self._facts.get(job.job_id)
        self._facts[job.job_id] = job.facts
        if known == job.facts or (known is None and job.ended and not is_new):
            return
        unsent = [
            notification for notification in notifications_of(job) if notification.key not in self._sent
        ]
        self._sent.update(notification.key for notification in unsent)
        if unsent and self._terminal.isatty():
            with suppress(OSError):  # the terminal may be gone
                print("\a", end="", file=self._terminal, flush=True)
        if self._command:
            self._running = [task for task in self._running if not task.done()]
            self._running += (asyncio.create_task(self._send(notification, job)) for notification in unsent)

    async def finish(self) -> None:
        await asyncio.gather(*self._running)

    async def _send(self, notification: Notification, job: JobState) -> None:
        async with self._sending:
            values = await read_payload(self._fleet, notification, job)
            if await self._claim(notification.key):
                payload = msgspec.json.encode(values) + b"\n"
                if failure := await run_command(self._command, payload, self._environment):
                    with suppress(OSError, SystemExit):  # rich exits on a broken pipe
                        print_note(self._fleet.redact(f"Warning: {VARIABLE} {failure}"))

    async def _claim(self, key: str) -> bool:
        digest = sha256(os.fsencode(f"{key} {self._command}")).hexdigest()[:32]
        name = f"{self._fleet.redis_prefix}:notified:{digest}"
        try:
            return bool(await self._fleet.redis.set(name, b"", nx=True, ex=_CLAIM_SECONDS))
        except RedisError, OSError:  # twice is better than never
            return True


async def run_command(command: str, payload: bytes, environment: Mapping[str, str]) -> str:
    """Run a shell command with this input. Return how it has failed; empty if it has not."""
    try:
        # Files, unlike pipes, don't make us wait for what the command leaves running in the background.
        with tempfile.TemporaryFile() as source, tempfile.TemporaryFile() as output:
            source.write(payload)
            source.seek(0)
            # Not in the repository, whose files could take the place of the user's scripts or modules.
            home = environment.get("HOME", "")
            directory = home if os.path.isdir(home) else "/"  # noqa: ASYNC240
            done = await run_program_async(
                ("/bin/sh", "-c", command),
                COMMAND_SECONDS,
                given=source,
                output=output,
                environment=environment,
                directory=directory,
                own_session=True,
            )
            output.seek(max(0, output.seek(0, os.SEEK_END) - _OUTPUT_BYTES))
            last_line = output.read().decode(errors="replace").strip().rpartition("\n")[2]
    except ProgramTimeout:
        return f"was stopped after {COMMAND_SECONDS:.0f} s"
    except OSError as error:
        return f"could not be run: {error.strerror}"
    if done.status:
        return f"has failed with {describe_status(done.status)}: {last_line or 'no output'}"
    return ""


async def follow_detached(
    fleet: Fleet, job_id: str, environment: Mapping[str, str], stop: asyncio.Event
) -> None:
    notifier = Notifier(fleet, environment)
    job = None
    missing = 0
    waiting_polls = count()
    while missing < MISSING_POLLS:
        is_last = stop.is_set()
        with suppress(Unavailable, RedisError):  # the fleet reports its outages itself
            job = await fleet.jobs().job(job_id)
            missing = 0 if job is not None else missing + 1
            if job is not None:
                notifier.update(job, is_new=True)
                is_last |= job.ended
                if job.waits_for_group and next(waiting_polls) % POLLS_PER_GROUP_READ == 0:
                    is_last |= await _is_held_back(fleet, job)
        if is_last:
            break
        await sleep_unless(stop, JOB_POLL_SECONDS)
    if job is not None and job.ended and job.membership.group:
        await _stay_for_target(fleet, job, stop)
    if job is not None and job.ended and job.spec and job.spec.pull_request:
        await _stay_for_ci(fleet, job, stop)
    await notifier.finish()


async def _stay_for_ci(fleet: Fleet, job: JobState, stop: asyncio.Event) -> None:
    """Return when a command that watches the job would."""
    patience = PullPatience()
    while not stop.is_set():
        with suppress(Unavailable, RedisError):  # the fleet reports its outages itself
            if (state := await read_ci(fleet, job)) is None or not state.is_waiting:
                return
            is_polled = await has_poller(fleet)
            try:
                patience.check(state.record, is_polled=is_polled)
            except Unavailable as error:
                print_note(f"The fleet no longer waits for the CI of job {job.job_id}: {error}")
                return
        await sleep_unless(stop, JOB_POLL_SECONDS)


async def _is_held_back(fleet: Fleet, job: JobState) -> bool:
    """Return whether a job's group waits for a command. That may take days, and starts a fleet itself."""
    steps = await _read_steps(fleet, job)
    return bool(steps) and needs_command(steps)


async def _stay_for_target(fleet: Fleet, job: JobState, stop: asyncio.Event) -> None:
    """Return when the job's group starts no further job for its target without a person."""
    while job.spec and not stop.is_set():
        with suppress(Unavailable, RedisError):  # the fleet reports its outages itself
            steps = await _read_steps(fleet, job)
            step = steps.get(target_of(job.spec))
            if step is None or not (step.is_busy or step.limit):
                return
            if not any(other.is_busy for other in steps.values()):
                return
        await sleep_unless(stop, JOB_POLL_SECONDS * POLLS_PER_GROUP_READ)


async def _read_steps(fleet: Fleet, job: JobState) -> Mapping[str, TargetStep]:
    spec = job.membership.group
    group = await fleet.jobs().group(job.owner, spec.name) if spec else None
    return plan_group(group, await read_group_pulls(fleet.jobs(), group)) if group else {}


async def follow_all(fleet: Fleet, since: int, stop: asyncio.Event) -> None:
    notifier = Notifier(fleet, os.environ)
    were_open: set[str] = set()
    while os.environ.get(VARIABLE) and not stop.is_set():
        await sleep_unless(stop, FLEET_POLL_SECONDS)
        with suppress(Unavailable, RedisError):  # the fleet reports its outages itself
            projection = fleet.jobs()
            jobs = list(await projection.recent())
            # More jobs may have ended since the last look than count as recent.
            jobs += await projection.load(were_open - {job.job_id for job in jobs})
            were_open = {job.job_id for job in jobs if not job.ended}
            for job in jobs:
                if job.updated_at >= since:
                    notifier.update(job, is_new=True)
    await notifier.finish()
