"""`convoy help`."""

from typing import Annotated

import typer
from typer.core import TyperGroup

from codeconvoy.orchestrator.ui.cli.short_help import FULL_HELP

ALL = "all"


def show_help(
    context: typer.Context,
    words: Annotated[
        list[str] | None, typer.Argument(metavar="COMMAND", help=f"A command, or `{ALL}` to list them all.")
    ] = None,
) -> None:
    """List the commands, or explain one with all its options.

    ```sh
    convoy help all
    convoy help task show
    ```
    """
    root = context.find_root()
    assert isinstance(root.command, TyperGroup), "convoy has commands"
    if words == [ALL]:
        TyperGroup.format_help(root.command, root, root.make_formatter())
    else:
        root.command.main([*(words or ()), "--help"], root.info_name, obj=FULL_HELP)
