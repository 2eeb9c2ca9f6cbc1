"""Serves a board beside the work of another command."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager

from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.ui.board.background import in_background
from codeconvoy.orchestrator.ui.board.listening import (
    BoardLink,
    allow_job,
    announced,
    announced_link,
    listening,
)
from codeconvoy.orchestrator.ui.board.urls import short_job_url
from codeconvoy.orchestrator.ui.cli.common import is_interactive, print_note
from codeconvoy.schemas.job_spec import JobSpec


@contextmanager
def standing_board(settings: Settings) -> Iterator[BoardLink]:
    """Serve the board of a standing fleet, whose link other commands print, too."""
    with listening(settings) as options, announced(options), in_background(options):
        yield options.link


@contextmanager
def passing_board(
    settings: Settings, check_job: Callable[[JobSpec], None] = allow_job
) -> Iterator[BoardLink]:
    """Serve a board for as long as one job runs. `check_job` raises if no further job can be started."""
    with listening(settings, check_job) as options, in_background(options):
        yield options.link


@contextmanager
def board_of_run() -> Iterator[Callable[[Awaitable[str]], Awaitable[str]]]:
    """At a terminal, provide a board. Yields a function that awaits a job's id, and prints the job's link."""
    settings = load_settings()

    async def show_link(submitting: Awaitable[str]) -> str:
        job_id = await submitting
        if link is not None:
            print_note(f"Board: {link.to(short_job_url(job_id))}")
        return job_id

    with ExitStack() as stack:
        link = None
        if is_interactive():
            link = announced_link(settings.data) or stack.enter_context(passing_board(settings))
        yield show_link
