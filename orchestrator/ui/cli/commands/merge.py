"""Registers `convoy merge`, so that the help lists it.

The command itself is in `merge_command`, which normally runs without loading the other commands.
"""

import typer

from codeconvoy.orchestrator.merge_command import DESCRIPTION, run


def merge(context: typer.Context) -> None:
    """Pass the unparsed arguments to `merge_command`, and exit with its code."""
    raise typer.Exit(run(context.args))


merge.__doc__ = DESCRIPTION
