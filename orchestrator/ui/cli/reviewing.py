"""Opens the review of a result, and runs the commands that the user chooses in it."""

import shlex
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import typer
from rich.text import Text

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli import commands_for, make_app
from codeconvoy.orchestrator.ui.cli.common import print_note, stdout
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.orchestrator.ui.cli.live.review import Review
from codeconvoy.orchestrator.ui.cli.live.terminal import full_screen, own_console, read_key
from codeconvoy.orchestrator.ui.cli.status_results import read_summary
from codeconvoy.orchestrator.ui.cli.terminal.cells import named_row
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import REVIEW_COMMAND
from codeconvoy.orchestrator.views.results.inbox import main_inbox, read_inbox_of, read_inboxes
from codeconvoy.orchestrator.views.results.user_branch import jobs_in_view, select_meant
from codeconvoy.schemas.job.state import JobState

OFFER_SECONDS = 5.0
"""How long a command whose job has ended waits for the key."""
REVIEW_KEY = "r"


def offer_review(job: JobState, seconds: float = OFFER_SECONDS) -> None:
    """Wait a moment for the key that opens the review of a job's result."""
    console = stdout()
    key = ""
    if seconds:
        offer = Text.assemble("press ", (REVIEW_KEY, "bold"), f" within {seconds:.0f} s")
        key = read_key(partial(console.print, named_row("review", "").append(offer), end=""), seconds)
        console.file.write("\r\x1b[K")
    console.print(named_row("review", REVIEW_COMMAND))
    if key == REVIEW_KEY:
        review(job)


def review(job: JobState | None = None) -> None:
    """Review the result that a job is part of; by default, the one that `convoy status` shows.

    Raises:
        typer.Exit: a chosen command has failed.
    """
    while command := with_fleet(partial(_ask, job=job)):
        print_note(plain(f"$ convoy {shlex.join(command)}"))
        _run(command)
        if command[0] != "undo":  # the others end with something to read, or with a review of their own
            return


async def _ask(fleet: Fleet, job: JobState | None) -> Sequence[str]:
    here = Path.cwd()
    if job is None:
        jobs = select_meant(await jobs_in_view(fleet.jobs(), here), here)
        inbox = main_inbox(await read_inboxes(fleet, jobs, here))
    else:
        inbox = await read_inbox_of(fleet, job, here)
    if inbox is None or not any(goal.goal_id for goal in inbox.kept_goals):
        print_note("There is no goal to review")
        return ()
    summary = await read_summary(fleet, inbox)
    view = Review(own_console(), inbox, summary, partial(read_diff, fleet, directory=here, with_binary=False))
    async with full_screen(view) as showing:
        showing.add_done_callback(lambda _: view.leave())  # the terminal is gone
        return await view.decision


def _run(command: Sequence[str]) -> None:
    try:
        make_app(commands_for(command))(command, prog_name="convoy")
    except SystemExit as end:
        if end.code:
            raise typer.Exit(end.code if isinstance(end.code, int) else 1) from end
