"""Starts a finder's command as it was written, and lets the shell report the statuses of its pipes.

A pipe has the status of its last command only. `pipefail` would not do: in `mypy | grep x`, the status of a
search without a match still hides that of the tool. bash knows all of them.
"""

import re
import shlex

STDOUT = ".finder-stdout"
STDERR = ".finder-stderr"
FOLDER = ".finder-folder"
STATUSES = ".finder-statuses"
"""Files in the home. The sandbox joins both streams and keeps only their end, so each goes to a file."""

_REDIRECT = f"pwd -P >~/{FOLDER}; exec >>~/{STDOUT} 2>>~/{STDERR}"
_REPORT_STATUSES = f"""trap 'echo "${{PIPESTATUS[*]}}" >>~/{STATUSES}' DEBUG EXIT"""
_QUOTED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|`[^`]*`|\\.|\$\{[^}]*\}|\$\(\(.*?\)\)|[<>][&|]""", re.S)
_COMMENT_OR_QUOTED = re.compile(rf"(?P<comment>(?<!\S)#[^\n]*)|{_QUOTED.pattern}", re.S)
_PIPE = re.compile(r"(?<!\|)\|(?!\|)")
_PIPE_STATUSES = re.compile(r"^\d{1,3}(?: \d{1,3})+$", re.MULTILINE)


def without_quotes(command: str) -> str:
    """Mask all that the shell does not take for an operator or keyword."""
    return _COMMENT_OR_QUOTED.sub(lambda match: (" " if match["comment"] else "x") * len(match[0]), command)


def has_pipe(command: str) -> bool:
    return _PIPE.search(without_quotes(command)) is not None


def shell_script(command: str) -> str:
    """Return the script for /bin/sh. A command with a pipe goes to bash, if that is installed."""
    if not has_pipe(command):
        return f"{_REDIRECT}\n{command}"
    in_bash = shlex.quote(f"{_REPORT_STATUSES}\n{command}")
    return f"{_REDIRECT}\ncommand -v bash >/dev/null && exec bash --posix -c {in_bash}\n{command}"


def read_statuses(text: str) -> list[tuple[int, ...]]:
    """Return the statuses of the commands of each pipe."""
    return [tuple(map(int, line.split())) for line in dict.fromkeys(_PIPE_STATUSES.findall(text))]
