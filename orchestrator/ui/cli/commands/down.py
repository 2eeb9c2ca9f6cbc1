"""`convoy down`: stops the fleet of this directory."""

import asyncio
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial

import psutil

from codeconvoy.orchestrator.fleet.addresses import is_on_demand
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.hosting.local.data_directory import LOGS, fleet_process, is_up
from codeconvoy.orchestrator.hosting.local.job_fleet import jobs_of_roles
from codeconvoy.orchestrator.hosting.local.log_files import reporting_lost_drafts
from codeconvoy.orchestrator.hosting.local.reservations import STOP_SECONDS, join
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.orchestrator.ui.cli.interrupts import cancel_and_wait
from codeconvoy.orchestrator.ui.cli.own_fleet import Interrupted, open_job_lines
from codeconvoy.orchestrator.views.needs_person.person_requests import awaits_person
from codeconvoy.schemas.errors import ConvoyError, Unavailable
from codeconvoy.schemas.job.state import JobState

_POLL_SECONDS = 0.1


def down() -> None:
    """Stop the fleet of this directory, as Ctrl-C would.

    If a command such as `convoy run` has started the fleet, its jobs are cancelled first, and publish what is
    ready. If `convoy up` has started it, its jobs stay open. In both cases, `convoy retry` continues them.
    Groups and tickets only pause until the next start. A job that waits for you pauses until you answer.

    ```sh
    convoy down
    ```
    """
    settings = load_settings()
    lines: Sequence[str] = ()
    with reporting_lost_drafts(settings.data, print_note):
        # Without a reservation, the fleet might begin to stop by itself, which the signal would cut short.
        with join(settings, print_note) as grant:
            if not is_up(settings.data):
                print_note(f"No fleet is running in {settings.data}")
                return
            if (process := fleet_process(settings.data)) is None:
                reason = f"the one in {settings.data} runs as another user, or in another container"
                raise Unavailable("fleet", reason, "Run `convoy down` there")
            try:
                if grant is not None:
                    lines = with_fleet(partial(_cancel_jobs, roles=grant.running), prepares=True)
                elif not (settings.kafka or settings.redis):  # else they may name another fleet
                    lines = open_job_lines(with_fleet(_read_open_jobs, prepares=True))
            except ConvoyError as error:
                print_note(f"Warning: jobs may stay open, and `convoy status` lists them: {error}")
            print_note("Stopping the fleet…")
            with suppress(psutil.NoSuchProcess):
                process.terminate()
        for line in lines:
            print_note(line)
        _wait_for_end(settings, process)
    print_note("The fleet has stopped.")


async def _read_open_jobs(fleet: Fleet) -> Sequence[JobState]:
    return await fleet.jobs().recent(ended=0)


async def _cancel_jobs(fleet: Fleet, roles: Collection[str]) -> list[str]:
    """Cancel the jobs that workers of these roles work on. Return how each can be continued."""
    jobs = list(jobs_of_roles(await _read_open_jobs(fleet), roles))
    # The jobs of a group stay open: a cancelled ticket would be reported as failed, and wait for a retry.
    # A cancellation would also discard the plan, the conflict or the vote that waits for a person.
    ids = [job.job_id for job in jobs if not (job.membership.group or awaits_person(job))]
    if ids:
        print_note("Stopping the agents, and publishing what is ready…")
    ends = await asyncio.gather(*(cancel_and_wait(fleet, job_id) for job_id in ids))
    notices = open_job_lines(job for job in jobs if job.job_id not in ids)
    for job_id, has_ended in zip(ids, ends, strict=True):
        notice = Interrupted.IS_KEPT if has_ended else Interrupted.UNFINISHED
        notices.append(notice.describe(job_id))
    return notices


def _wait_for_end(settings: Settings, process: psutil.Process) -> None:
    deadline = time.monotonic() + STOP_SECONDS
    while is_up(settings.data) or is_on_demand(settings):
        if not process.is_running():  # another fleet has started already
            return
        if time.monotonic() > deadline:
            reason = f"it is still stopping after {STOP_SECONDS:.0f} s"
            raise Unavailable("fleet", reason, f"Run `convoy down` again, or see {settings.data / LOGS}")
        time.sleep(_POLL_SECONDS)
