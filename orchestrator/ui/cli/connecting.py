"""Connects a command to its fleet, starting a stopped local fleet if necessary.

A command that only reads may use the copy of its state that a stopped fleet has left on disk instead.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress

from codeconvoy.orchestrator.fleet.connection import check_partitions, connect
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.projection_copy import NotCopied
from codeconvoy.orchestrator.fleet.redis_client import reporting_redis_errors
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.hosting.local.left_copy import open_left_copy
from codeconvoy.orchestrator.hosting.local.outages import printing_outages
from codeconvoy.orchestrator.hosting.local.reservations import reserve_stored
from codeconvoy.orchestrator.ui.cli.common import is_attended, is_interactive, print_note, stderr
from codeconvoy.schemas.errors import Unavailable
lazy from codeconvoy.orchestrator.client.control import JobControl

SILENT_SECONDS = 2.0


def terminal_control(on_note: Callable[[str], None] = print_note) -> JobControl:
    return JobControl(load_settings(), on_note, lingers=is_attended(), is_watched=is_interactive())


@contextmanager
def stored_fleet(*, writes: bool = False, may_linger: bool = True) -> Iterator[None]:
    """Keep this directory's fleet available until the block ends, as `reserve_stored` does.

    A stopped local fleet that has data is started for that.

    Args:
        writes: the command needs jobs to advance and branches to be published.
        may_linger: at a terminal, the fleet stays up for a while afterwards, for the next command.
    """
    with reserve_stored(load_settings(), print_note, writes=writes, lingers=may_linger and is_attended()):
        yield


def with_fleet[T](
    work: Callable[[Fleet], Awaitable[T]],
    *,
    prepares: bool = False,
    writes: bool = False,
    may_linger: bool = True,
) -> T:
    """Connect to the configured fleet, run `work`, and close the connection.

    Args:
        prepares: the caller starts the fleet and creates its topics itself, as when it submits a job.
        writes: as for `stored_fleet`.
        may_linger: as for `stored_fleet`.

    Raises:
        ConvoyError: whatever the work raises, BadInput if the topics' partition count differs from
            the settings, and Unavailable if Redis failed meanwhile.
    """
    settings = load_settings()
    results: list[T] = []  # asyncio.run would make a text of what it returns, twice: a second for 16 MB

    async def run() -> None:
        async with connect(settings, os.environ) as fleet:
            if not prepares:
                await _check_partitions(fleet)
            with noting_archive_reads(fleet):
                results.append(await work(fleet))

    with (
        reporting_redis_errors(),
        nullcontext() if prepares else stored_fleet(writes=writes, may_linger=may_linger),
        printing_outages(settings, print_note),
    ):
        asyncio.run(run())
    return results[0]


def read_fleet[T](read: Callable[[Fleet], Awaitable[T]], *, may_linger: bool = True) -> T:
    """Run `read` on the copy of its state that a stopped fleet has left, so that nothing is started.

    If there is no such copy, or it lacks something, `read` is run on the fleet itself, by `with_fleet`. Since
    `read` may so run twice, it must print nothing before its last read.
    """
    results: list[T] = []

    async def run() -> None:
        with suppress(NotCopied), open_left_copy(load_settings()) as fleet:
            results.append(await read(fleet))

    asyncio.run(run())
    if results:
        return results[0]
    return with_fleet(read, may_linger=may_linger)


@contextmanager
def noting_archive_reads(fleet: Fleet) -> Iterator[None]:
    """Print "Reading old jobs from Kafka…" once if the block is slow because it reads archived jobs."""

    async def note() -> None:
        while True:
            await asyncio.sleep(SILENT_SECONDS)
            if fleet.is_reading_archive:
                print_note("Reading old jobs from Kafka…")
                return

    noting = asyncio.create_task(note())
    try:
        yield
    finally:
        noting.cancel()


async def _check_partitions(fleet: Fleet) -> None:
    """Check that keys are read from the partition that they were written to.

    If the broker is unavailable, a note is printed, since many commands need only Redis.
    """
    try:
        await check_partitions(fleet.bus, fleet.topics)
    except Unavailable as error:
        cause = f"{error.service}: {error.reason}"
        stderr().print(f"Note: CONVOY_PARTITIONS was not checked: {plain(fleet.redact(cause))}")
