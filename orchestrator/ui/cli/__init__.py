"""The command line: `convoy`, the one program of codeconvoy. `command_table.py` lists its commands.

`commands` implements them, `terminal` formats their output, and `live` has the full-screen views.
"""

import io
import logging
import os
import sys
import traceback
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.garbage_collector import loading_modules
from codeconvoy.orchestrator.fleet.logs import kafka_client
from codeconvoy.orchestrator.ui.cli.command_table import COMMANDS
from codeconvoy.orchestrator.ui.cli.forwarding import forward_to_container
from codeconvoy.orchestrator.ui.cli.root_command import RootCommand
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.workers.forge.user_directory import working_in
from codeconvoy.workers.git.moved_project import following_moves
lazy from codeconvoy.orchestrator.fleet.build import build_name
lazy from codeconvoy.orchestrator.fleet.connection import find_redactor
lazy from codeconvoy.orchestrator.fleet.places import read_places
lazy from codeconvoy.orchestrator.fleet.settings import load_settings
lazy from codeconvoy.orchestrator.fleet.wording import plain
lazy from codeconvoy.orchestrator.ui.cli.common import stderr

EXIT_CODES: tuple[tuple[type[ConvoyError], int], ...] = ((BadInput, 2), (Unavailable, 3), (ConvoyError, 1))
"""The exit code of an error is that of the first class that matches."""
INTERRUPTED = 130


def _show_version(wanted: bool) -> None:
    if wanted:
        sys.stdout.write(f"convoy {build_name()}\n")
        raise typer.Exit


def convoy(
    show_version: Annotated[
        bool, typer.Option("--version", callback=_show_version, is_eager=True, help="Show the version.")
    ] = False,
) -> None:
    """Run many coding agents on one git repository, and get one branch with everybody's work.

    In a git repository, run a job file, or give goals to coding agents:

    ```sh
    convoy run job.yaml
    convoy run --agent claude-code "Add type hints to storage"
    ```
    """


def commands_for(arguments: Sequence[str]) -> Sequence[str]:
    """Return the names of the commands whose modules have to be imported for a command line.

    Importing all of them would take longer than most commands run.
    """
    first = arguments[0] if arguments else ""
    if first in ("", "--version", "--help", "-h"):
        return ()
    if first == "help":
        return (first, *commands_for(arguments[1:] or ["--help"]))
    if first in COMMANDS:
        return (first,)
    return tuple(COMMANDS)


def make_app(names: Iterable[str] = tuple(COMMANDS)) -> typer.Typer:
    app = typer.Typer(
        name="convoy",
        cls=RootCommand,
        no_args_is_help=True,
        context_settings={"help_option_names": ["--help", "-h"]},
        pretty_exceptions_enable=False,
        rich_markup_mode="markdown",
    )
    app.callback()(convoy)
    for name in names:
        COMMANDS[name].add_to(app, name)
    return app


def report(error: ConvoyError) -> int:
    """Print an error to stderr, without secrets. Returns the exit code."""
    redact = find_redactor(os.environ)

    lines = [f"Error: {error}"]
    match error:
        case BadInput(field=name) | Unavailable(service=name):
            lines = [f"Error: {name}: {error.reason}", f"Remedy: {error.remedy}"]
    for line in lines:
        stderr().print(plain(redact(line)))
    return next(code for kind, code in EXIT_CODES if isinstance(error, kind))


def report_bug(error: Exception) -> int:
    """Print the traceback of an unexpected error to stderr, without secrets. Returns the exit code."""
    sys.stderr.write(find_redactor(os.environ)("".join(traceback.format_exception(error))))
    return 1


def set_up_output() -> None:
    # If the broker is unavailable, the error that is raised has the reason. The processes of a fleet,
    # which have a log, turn the client's messages on again.
    kafka_client().setLevel(logging.CRITICAL)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # A path or a model's reply may have characters that the terminal's encoding lacks.
            stream.reconfigure(errors="backslashreplace")


def _read_places() -> list[Path]:
    return read_places(load_settings().data)


def main() -> None:
    """Run the `convoy` command line.

    An expected error becomes a message and an exit code. Any other error prints a traceback, with its secrets
    removed.
    """
    set_up_output()
    try:
        if (status := forward_to_container(sys.argv[1:])) is not None:
            sys.exit(status)
        with loading_modules():
            app = make_app(commands_for(sys.argv[1:]))
        with working_in(Path()), following_moves(_read_places):
            app()
    except ConvoyError as error:
        sys.exit(report(error))
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except Exception as error:
        raise SystemExit(report_bug(error)) from error
