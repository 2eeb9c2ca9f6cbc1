"""Checks that a coding agent's program runs, knows the options of its preset, and is logged in."""

import errno
import os
import re
from pathlib import Path

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.coding.programs.program import AgentProgram, install_remedy
from codeconvoy.workers.machine.run_program import run_program
from codeconvoy.workers.presets.presets import Login, Preset

HELP_SECONDS = 60.0
"""The timeout for checking a program's help or login. Some programs take seconds to start."""


def check_program(program: AgentProgram) -> None:
    """Run a coding agent with `--help`, and check that it knows its preset's options and is logged in.

    Only for the command line of a preset: others may lead through further programs.

    Raises:
        BadInput: the program does not run, does not know an option, or is not logged in.
    """
    preset = program.preset
    field = f"roles.{program.model.name}.options.preset"
    if preset.has_own_arguments:
        return
    remedy = install_remedy(preset)
    argv = [program.path, *_subcommand(preset), "--help"]
    try:
        # In a repository some programs load what it configures.
        ended = run_program(argv, HELP_SECONDS, directory=os.sep)
    except OSError as error:
        reason = str(error)
        if error.errno == errno.ENOEXEC and preset.install.startswith("npm "):
            # Another installer would leave the placeholder on the PATH.
            reason = f"{program.path!r} is not a program: npm leaves a placeholder if it skips scripts"
            remedy = f"Run `{preset.install} --ignore-scripts=false` where its worker runs"
        raise BadInput(field, f"{preset.title} does not run: {reason}", remedy) from error
    printed = ended.printed.strip()
    if ended.status:
        last = printed.rpartition("\n")[2][:MAX_CAUSE_CHARS]
        reason = f"{preset.title} does not run: {describe_status(ended.status)}: {last or 'no reason'}"
        raise BadInput(field, reason, remedy)
    known = set(re.findall(r"--[\w-]+", printed))
    if missing := sorted(_options(preset) - known):
        raise BadInput(field, f"this version of {preset.title} does not know {', '.join(missing)}", remedy)
    if program.login is not None and preset.login is not None and not os.environ.get(preset.login.token):
        _check_login(program, program.login, preset.login)


def _check_login(program: AgentProgram, directory: Path, login: Login) -> None:
    # Keys in the environment would count as a login, too.
    environment = {
        "PATH": os.environ.get("PATH", ""),
        "HOME": str(Path.home()),
        login.variable: str(directory),
    }
    argv = [program.path, *login.check]
    try:
        ended = run_program(argv, HELP_SECONDS, environment=environment, directory=os.sep)
        reason = "" if ended.status == 0 else "it is not logged in, or its login has run out"
    except OSError as error:
        reason = str(error)
    if reason:
        field = f"roles.{program.model.name}.options.login"
        remedy = f"Run `{login.renew}` where its worker runs"
        raise BadInput(field, f"{program.preset.title}: {reason}", remedy)


def _subcommand(preset: Preset) -> tuple[str, ...]:
    first = next((i for i, word in enumerate(preset.argv) if word.startswith(("-", "{"))), len(preset.argv))
    return preset.argv[:first]


def _options(preset: Preset) -> set[str]:
    words = (*preset.argv, *preset.choose, *preset.resume, *preset.tools)
    return {word.partition("=")[0] for word in words if word.startswith("--")}
