"""`convoy container`: any other command, on a fleet in podman or Docker."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.container.launcher import run_in_container
from codeconvoy.orchestrator.ui.cli.common import print_note


def container(
    command: Annotated[list[str], typer.Argument(help="A command of convoy, with its options.")],
) -> None:
    """Run a command and its fleet in Podman or Docker, on a machine without the sandbox.

    The container has this repository, your keys and your git identity. Its image is built at the first use.
    On a Mac, later commands in this clone then run in the container even without the word `container`.

    ```sh
    convoy container run "Add type hints to storage"
    convoy container down
    ```
    """
    raise typer.Exit(run_in_container(command, load_settings(), print_note))
