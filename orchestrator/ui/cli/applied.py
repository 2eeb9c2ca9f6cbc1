"""Prints what `convoy apply` or `convoy undo` has done to the user's branch."""

import typer

from codeconvoy.orchestrator.actions.apply import Applied, ApplyOutcome
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import Output, print_json, print_note, stdout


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
