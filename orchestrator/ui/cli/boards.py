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
    """Serve a board whose link other commands print. `check_job` raises if it may not start a job."""
    with (
        listening(settings, check_job) as options,
        announced(options),
        in_background(replace(options, on_use=on_use)),
    ):
        yield options.link


async def show_link(submitting: Awaitable[str]) -> str:
    """Return the id of a job once it is submitted. At a terminal, print its link if its fleet has a board."""
    job_id = await submitting
    if is_interactive() and (link := announced_link(load_settings().data)) is not None:
        print_note(f"Board: {link.to(short_result_url(job_id))}")
    return job_id
