"""Shows how `convoy apply` or `convoy undo` checks and changes the user's branch."""

from functools import partial

import typer

from codeconvoy.orchestrator.actions.apply import Applied, ApplyOptions, ApplyOutcome
from codeconvoy.orchestrator.actions.apply_check import ApplyCheck, check_here
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.command_text import printed_log
from codeconvoy.orchestrator.ui.cli.common import Output, print_json, print_note, stdout


def terminal_options(*, can_ask: bool) -> ApplyOptions:
    """Return the options with which the check prints its output. Only a script gets conflict markers."""
    check = ApplyCheck(partial(check_here, load_settings(), printed_log()), print_note)
    return ApplyOptions(check, leaves_conflicts=not can_ask)


def report_applied(applied: Applied, output: Output) -> None:
    """Print the result, and exit with 1 if it has conflicts."""
    if output is Output.JSON:
        print_json(applied)
    else:
        stdout().print(plain(applied.summary), soft_wrap=True)
        for note in applied.notes:
            print_note(note)
    if applied.outcome is ApplyOutcome.CONFLICTS:
        raise typer.Exit(1)
