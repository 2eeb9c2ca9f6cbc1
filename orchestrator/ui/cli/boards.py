"""Serves the board of a local fleet from the fleet's own process, and prints its links."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace

from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.ui.board.background import in_background
from codeconvoy.orchestrator.ui.board.listening import (
    BoardLink,
    allow_job,
    announced,
    announced_link,
    listening,
)
from codeconvoy.orchestrator.ui.board.urls import short_result_url
from codeconvoy.orchestrator.ui.cli.common import is_interactive, print_note
from codeconvoy.schemas.job_spec import JobSpec


@contextmanager
def fleet_board(
    settings: Settings,
    check_job: Callable[[JobSpec], None] = allow_job,
    on_use: Callable[[], None] = lambda: None,
) -> Iterator[BoardLink]:
    """Serve the board in a background thread until the block ends, and yield its link.

    The link is also written to the fleet's directory, so that other commands can print it. `check_job` raises
    for a job that the board may not start. `on_use` is called whenever a visitor uses the board.
    """
    with (
        listening(settings, check_job) as options,
        announced(options),
        in_background(replace(options, on_use=on_use)),
    ):
        yield options.link


async def show_link(submitting: Awaitable[str]) -> str:
    """Wait for a job to be submitted, print its link on the board, and return the job's id.

    The link is printed only at a terminal, and only if a board is running.
    """
    job_id = await submitting
    if is_interactive() and (link := announced_link(load_settings().data)) is not None:
        print_note(f"Board: {link.to(short_result_url(job_id))}")
    return job_id
