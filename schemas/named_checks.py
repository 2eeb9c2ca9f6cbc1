"""A check that consists of several named commands, as one line for a shell.

Records hold that line. So agents, people and `convoy shell` can run it like any other check, one command
after the other, while workers take it apart and run its commands side by side.
"""

import re
import shlex
from collections.abc import Mapping

from codeconvoy.schemas.errors import BadInput

MAX_COMMANDS = 32
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,39}")
_VARIABLE = "CONVOY_CHECK="


def join_checks(commands: Mapping[str, object]) -> str:
    """Return the line for the table `check` of a job file or a convoy.toml.

    Raises:
        BadInput: a name or a command is invalid, or there are none or too many.
    """
    if not 0 < len(commands) <= MAX_COMMANDS:
        reason = f"it names {len(commands)} commands"
        raise BadInput("check", reason, f"Name 1 to {MAX_COMMANDS}, or give one command as text")
    for name, command in commands.items():
        if not (isinstance(name, str) and _NAME.fullmatch(name)):
            remedy = "Use up to 40 letters, digits, dashes and underscores"
            raise BadInput("check", f"{name!r} can't name a command", remedy)
        if not isinstance(command, str) or not command.strip():
            raise BadInput(f"check.{name}", f"{command!r} is not a command", "Give a shell command as text")
    return " && ".join(f"{_VARIABLE}{name} sh -c {shlex.quote(str(one))}" for name, one in commands.items())


def split_check(line: str) -> dict[str, str]:
    """Return the commands of a check by name. A plain check is one command with an empty name."""
    if line.startswith(_VARIABLE):
        try:
            words = shlex.split(line)
            names = (word.removeprefix(_VARIABLE) for word in words[::5])
            commands = dict(zip(names, words[3::5], strict=True))
            if join_checks(commands) == line:
                return commands
        except (ValueError, BadInput):  # somebody's own line that only begins like ours
            return {"": line}
    return {"": line}
