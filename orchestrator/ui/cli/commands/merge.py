"""Lists `convoy merge` among the commands. It is run without them: see `merge_command`."""

import typer

from codeconvoy.orchestrator.merge_command import DESCRIPTION, run


def merge(context: typer.Context) -> None:
    """Pass the arguments on unchanged."""
    raise typer.Exit(run(context.args))


merge.__doc__ = DESCRIPTION
