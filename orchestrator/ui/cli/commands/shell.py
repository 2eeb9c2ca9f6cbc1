"""`convoy shell`: lets the user run a shell or a command in the sandbox in which checks run."""

import asyncio
import os
import shlex
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.preview.application import Application, StartCommand
from codeconvoy.orchestrator.actions.project.local_commands import local_commands, local_tree
from codeconvoy.orchestrator.actions.project.terminal import STANDARD, on_terminal, relayed_terminal
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.arguments import PrepareOption, UncommittedOption
from codeconvoy.orchestrator.ui.cli.command_text import printed_log
from codeconvoy.orchestrator.ui.cli.common import is_interactive, stderr
from codeconvoy.orchestrator.ui.cli.previews import preview_commit, preview_result
from codeconvoy.orchestrator.ui.cli.starting_point import project_defaults, starting_point
from codeconvoy.schemas.errors import AgentError, BadInput, Unavailable
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.diagnosis import remedy_for_prepare
from codeconvoy.workers.checks.runs.outcome import Prerequisite
from codeconvoy.workers.checks.runs.preparation import PrepareFailed
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree, describe_missing

SECONDS = 24 * 3_600
_SHELL = "export PS1='(sandbox) $PWD\\$ '; command -v bash >/dev/null && exec bash --norc; exec sh"


def shell(
    command: Annotated[
        list[str] | None,
        typer.Argument(metavar="[COMMAND]…", help="A shell line, or a program and its arguments."),
    ] = None,
    prepare: PrepareOption = None,
    ref: Annotated[
        str | None,
        typer.Option(metavar="BRANCH", help="A branch or commit in place of HEAD, such as a job's result."),
    ] = None,
    include_uncommitted: UncommittedOption = False,
    runs_application: Annotated[
        bool, typer.Option("--start", help="Run the application of your branch's result, and print its link.")
    ] = False,
    share: Annotated[
        list[str] | None,
        typer.Option(
            metavar="FILE", help="With --start: give an ignored file to the application, and to no agent."
        ),
    ] = None,
) -> None:
    """Open a shell in the sandbox of checks, or run a command or a result's application there.

    The sandbox has a fresh checkout, what `prepare` has installed, the project's services, and no network.
    Changes are discarded when the shell ends. The exit code is the command's.

    With --start, COMMAND defaults to `start` of convoy.toml, and is restarted whenever the result changes.
    With --ref or --include-uncommitted, it runs on those files instead.

    ```sh
    convoy shell
    convoy shell "npm test"
    convoy shell --start
    convoy shell --start --share .env
    ```
    """
    settings = load_settings()
    if share and not runs_application:
        raise BadInput("--share", "it gives a file to the application that --start runs", "Add --start")
    files = [os.path.abspath(file) for file in share or ()]
    words = command or []
    line = words[0] if len(words) == 1 else shlex.join(words)
    if runs_application and ref is None and not include_uncommitted:
        raise typer.Exit(preview_result(settings, line, prepare, files))
    ref = "HEAD" if ref is None else ref
    start = starting_point(settings.cache, ref, include_uncommitted=include_uncommitted)
    file, defaults = project_defaults()
    defaults_folder = file.parent if file else Path.cwd()
    defaults = defaults.moved(defaults_folder, start.path).overridden(prepare=prepare)
    prepare = defaults.prepare
    setup = CheckSetup(
        prepare=prepare,
        prepare_inputs=defaults.prepare_inputs,
        directory=start.directory,
        services=defaults.services,
    )
    if runs_application:
        line = line or StartCommand(settings.data, start.path).require()
        application = Application(start.repository, start.ref, line, setup)
        raise typer.Exit(preview_commit(settings, application, files))
    tree = local_tree(settings, start.repository, start.ref)
    if tree.missing:
        stderr().print(plain(f"Warning: the checkout lacks {describe_missing(tree)}"))
    commands = local_commands(settings, setup, printed_log())
    for problem in commands.preparations.policy.toolchains.problems:
        stderr().print(plain(f"Warning: {problem}"))
    try:
        raise typer.Exit(asyncio.run(_run(commands, tree, line if words else _SHELL)))
    except AgentError as error:
        known_remedy = error.remedy if isinstance(error, PrepareFailed) else ""
        remedy = known_remedy or remedy_for_prepare(prepare, error.reason)
        remedy += ". To look around: convoy shell --prepare ''"
        raise BadInput("prepare", error.reason, remedy) from error


async def _run(commands: SnapshotCommands, tree: SnapshotTree, line: str) -> int:
    await commands.prepare(tree)  # before the terminal is in raw mode, in which Ctrl-C would not stop it
    has_terminal = is_interactive()
    with relayed_terminal() if has_terminal else nullcontext(STANDARD) as stdio:
        command_line = on_terminal(line) if has_terminal else line
        outcome = await replace(commands, log=CommandLog()).run(command_line, tree, SECONDS, stdio=stdio)
    if outcome.failed_prerequisite is Prerequisite.SERVICE:
        raise Unavailable("Sandbox", outcome.output, "Correct the service in convoy.toml")
    if outcome.failed_prerequisite is not None:
        raise Unavailable("Sandbox", outcome.output, outcome.remedy)
    if note := outcome.output:
        stderr().print(plain(note))
    return outcome.exit_code
