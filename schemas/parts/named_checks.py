"""A project's check: one shell command, or a table of named commands that workers run side by side."""

import re
import shlex
from collections.abc import Mapping

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.old_logs.packed_checks import unpack_check

MAX_COMMANDS = 32
SHARD_VARIABLE = "CONVOY_SHARD"
SHARDS_VARIABLE = "CONVOY_SHARDS"
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,39}")

ProjectCheck = str | dict[str, str]


def validate_named_checks(commands: Mapping[str, object]) -> None:
    """Validate the table `check` of a job file or a convoy.toml.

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
        if not isinstance(command, str) or not command.strip() or "\0" in command:
            raise BadInput(f"check.{name}", f"{command!r} is not a command", "Give a shell command as text")


def check_commands(check: ProjectCheck) -> dict[str, str]:
    """Return the commands of a check by name. A plain check is one command with an empty name."""
    if isinstance(check, dict):
        return check
    return unpack_check(check) or {"": check}


def can_split(command: str) -> bool:
    """Return whether a command can run one shard of its tests, which it shows by using `CONVOY_SHARD`."""
    return re.search(rf"\b{SHARD_VARIABLE}\b", command) is not None


def is_same_check(first: ProjectCheck, second: ProjectCheck) -> bool:
    """Compare two checks, one of which may come from an old record."""
    return check_commands(first) == check_commands(second)


def shell_line(check: ProjectCheck) -> str:
    """Return the line with which a person or an agent runs a check's commands, one after the other."""
    if isinstance(check, str):
        return check
    return " && ".join(f"sh -c {shlex.quote(command)}" for command in check.values())
