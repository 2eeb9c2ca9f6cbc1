"""The command line: `convoy`, the one program of codeconvoy.

Each group of commands is a module with a function `register(app)`; `GROUPS` lists them in the
order in which `convoy --help` shows them.
"""

import gc
import io
import logging
import os
import sys
import traceback
import warnings
from collections.abc import Iterable, Mapping, Sequence
from importlib import import_module
from typing import Annotated

import typer

from codeconvoy.orchestrator.cli.help_values import NamedValues
from codeconvoy.orchestrator.fleet.logs import kafka_client
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable

GROUPS: Mapping[str, tuple[str, ...]] = {
    "init": ("init",),
    "up": ("up",),
    "jobs": ("run", "submit", "watch", "jobs", "cancel"),
    "status": ("status", "down"),
    "board": ("board",),
    "plan": ("plan",),
    "retry": ("retry",),
    "tasks": ("tasks", "task"),
    "talk": ("tell", "answer"),
    "output": ("output",),
    "undo": ("undo",),
    "publish": ("publish",),
    "pr": ("pr",),
    "conflicts": ("conflicts",),
    "decide": ("approve", "reject"),
    "why": ("why",),
    "inspect": ("state", "log"),
    "audit": ("audit",),
    "processes": ("orchestrator", "projector", "detector", "worker", "host"),
    "doctor": ("doctor", "roles"),
    "acl": ("acl",),
    "dlq": ("dlq",),
    "rebuild": ("rebuild",),
    "migrate": ("migrate",),
    "clean": ("clean",),
    "forget": ("forget",),
    "shell": ("shell",),
    "merge": ("merge",),
}
"""The commands of each group."""
EXIT_CODES: tuple[tuple[type[ConvoyError], int], ...] = ((BadInput, 2), (Unavailable, 3), (ConvoyError, 1))
"""The first that fits."""
INTERRUPTED = 130


def _show_version(wanted: bool) -> None:
    if wanted:
        from importlib.metadata import version

        sys.stdout.write(f"convoy {version('codeconvoy')}\n")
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


def groups_of(arguments: Sequence[str]) -> Sequence[str]:
    """The groups that a command line needs. Importing all of them would take longer than most commands."""
    if list(arguments[:1]) == ["--version"]:
        return ()
    found = [group for group, commands in GROUPS.items() if arguments[:1] and arguments[0] in commands]
    return found or tuple(GROUPS)


def make_app(groups: Iterable[str] = tuple(GROUPS)) -> typer.Typer:
    """The command line with these groups of commands."""
    app = typer.Typer(
        name="convoy",
        cls=NamedValues,
        no_args_is_help=True,
        pretty_exceptions_enable=False,
        rich_markup_mode="markdown",
    )
    app.callback()(convoy)
    for group in groups:
        import_module(f"{__name__}.{group}").register(app)
    return app


def report(error: ConvoyError) -> int:
    """Print an error to stderr, without secrets. Returns the exit code."""
    from codeconvoy.orchestrator.cli.common import plain, stderr
    from codeconvoy.orchestrator.fleet.connection import find_redactor

    redact = find_redactor(os.environ)

    lines = [f"Error: {error}"]
    match error:
        case BadInput(field=name, reason=reason, remedy=remedy):
            lines = [f"Error: {name}: {reason}", f"Remedy: {remedy}"]
        case Unavailable(service=name, reason=reason, remedy=remedy):
            lines = [f"Error: {name}: {reason}", f"Remedy: {remedy}"]
    for line in lines:
        stderr().print(plain(redact(line)))
    return next(code for kind, code in EXIT_CODES if isinstance(error, kind))


def report_bug(error: Exception) -> int:
    """Print the traceback of an unexpected error to stderr, without secrets. Returns the exit code."""
    from codeconvoy.orchestrator.fleet.connection import find_redactor

    sys.stderr.write(find_redactor(os.environ)("".join(traceback.format_exception(error))))
    return 1


def set_up_output() -> None:
    """Set up stdout, stderr and the log of the Kafka client."""
    # If the broker is unavailable, the error that is raised has the reason. The processes of a fleet,
    # which have a log, turn the client's messages on again.
    kafka_client().setLevel(logging.CRITICAL)
    if not sys.warnoptions:  # Python would hide that a plug-in imports a module by its old name
        warnings.filterwarnings("default", r"codeconvoy\.", DeprecationWarning)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # A path or a model's reply may have characters that the terminal's encoding lacks.
            stream.reconfigure(errors="backslashreplace")


def main() -> None:
    """Run a command. Errors that are expected become a message and an exit code, never a traceback; what
    a traceback of any other shows holds no secrets."""
    set_up_output()
    try:
        gc.disable()  # loading modules leaves no garbage, and looking for it takes a tenth of the time
        app = make_app(groups_of(sys.argv[1:]))
        gc.freeze()
        gc.enable()
        app()
    except ConvoyError as error:
        sys.exit(report(error))
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except Exception as error:
        raise SystemExit(report_bug(error)) from error
