"""Handles Ctrl-C while a command watches a job."""

import asyncio
import signal
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress

import typer
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.addresses import was_stopped
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control
from codeconvoy.orchestrator.ui.cli.own_fleet import Interrupted
from codeconvoy.orchestrator.views.needs_person.person_requests import awaits_person
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus

type Watch = Callable[[str], Awaitable[JobState]]


@contextmanager
def interruptible(job_id: str, then: Interrupted = Interrupted.GOES_ON) -> Iterator[None]:
    """If the block that watches a job is interrupted, print what happens to the job.

    On Ctrl-C that is the message `then`, since the job may go on and cost money. If Redis is lost, the
    message is about the fleet.
    """
    try:
        yield
    except asyncio.CancelledError:
        _report(then.describe(job_id))
        raise
    except (RedisError, Unavailable) as error:
        if isinstance(error, RedisError) or error.service == "Redis":  # the projection's store converts it
            if was_stopped(terminal_control().settings):
                _report(Interrupted.STOPPED.describe(job_id))
                raise typer.Exit(1) from error
            _report(Interrupted.NO_FLEET.describe(job_id))
        raise


async def attend(
    fleet: Fleet, submitting: Awaitable[str], watch: Watch, then: Interrupted, show_end: Watch
) -> JobState:
    """Submit a job and `watch` it until it ends, and handle Ctrl-C and other signals meanwhile.

    If `then` is `GOES_ON`, as on a standing fleet, a signal leaves the job running. A fleet on demand stops
    with its commands, so there SIGINT, SIGTERM and SIGHUP cancel the job. The job publishes what has landed,
    and `show_end` then prints its summary. A further Ctrl-C ends the wait for that. A job that waits for a
    person is cancelled only by SIGINT, since the other signals also come at a reboot.

    Raises:
        typer.Exit: the job was interrupted. The exit code is 128 plus the signal's number.
    """
    if then is Interrupted.GOES_ON:
        with interruptible(job_id := await submitting):
            return await watch(job_id)
    with _first_signal() as received:
        job_id = await submitting  # not interrupted: a job that may have been written must be cancelled
        unfinished = Interrupted.UNFINISHED if then is Interrupted.IS_KEPT else then
        with interruptible(job_id, unfinished):
            watching = asyncio.ensure_future(watch(job_id))
            await asyncio.wait((watching, received), return_when=asyncio.FIRST_COMPLETED)
            if not received.done():
                return watching.result()
            watching.cancel()
            if received.result() != signal.SIGINT and await _still_awaits_person(fleet, job_id):
                _report(Interrupted.WAITS.describe(job_id))
                raise typer.Exit(128 + received.result())
            _report("Stopping the agents, and publishing what is ready. Press Ctrl-C again to skip that.")
            if await cancel_and_wait(fleet, job_id):
                with suppress(OSError):  # the terminal may be gone
                    if (await show_end(job_id)).status is not JobStatus.SUCCEEDED:
                        _report(then.describe(job_id))
            else:
                _report(unfinished.describe(job_id))
        raise typer.Exit(128 + received.result())


async def _still_awaits_person(fleet: Fleet, job_id: str) -> bool:
    try:
        job = await fleet.jobs().job(job_id)
    except RedisError, Unavailable:  # `cancel_and_wait` handles a fleet that has stopped first
        return False
    return job is not None and awaits_person(job)


async def cancel_and_wait(fleet: Fleet, job_id: str) -> bool:
    try:
        return await terminal_control().steering(fleet).interrupt(job_id)
    except RedisError, Unavailable:  # the fleet has stopped first, as at a shutdown
        return False


@contextmanager
def _first_signal() -> Iterator[asyncio.Future[int]]:
    """Yield the future number of the first signal. A later SIGINT cancels the block as it normally would."""
    loop = asyncio.get_running_loop()
    received: asyncio.Future[int] = loop.create_future()
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    # A signal that is ignored, as under nohup, stays ignored.
    before = {
        number: handler for number in numbers if (handler := signal.getsignal(number)) is not signal.SIG_IGN
    }

    def note(number: int) -> None:
        if not received.done():
            received.set_result(number)
        elif number == signal.SIGINT and callable(usual := before[signal.SIGINT]):
            usual(number, None)

    for number in before:
        loop.add_signal_handler(number, note, number)
    try:
        yield received
    finally:
        for number, previous in before.items():
            loop.remove_signal_handler(number)
            signal.signal(number, previous)


def _report(message: str) -> None:
    """Print to stderr, if it is still there: Ctrl-C also ends `| tee`, and rich exits on a broken pipe."""
    with suppress(OSError, SystemExit):
        print_note(message)
