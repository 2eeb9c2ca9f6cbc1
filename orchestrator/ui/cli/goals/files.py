"""Reads the goals that a command line gives as text files, or on standard input."""

import os
import re
import shlex
import sys
from collections.abc import Sequence
from difflib import get_close_matches
from pathlib import Path

from codeconvoy.orchestrator.actions.project.attaching import TypedText
from codeconvoy.orchestrator.job_file.job_yaml import parse
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.decoding import decode_text
from codeconvoy.schemas.text.file_limits import MAX_GOAL_BYTES, MAX_JOB_BYTES, read_limited
from codeconvoy.schemas.text.titles import FRONT_MATTER
from codeconvoy.workers.machine.operating_system import advise_on_missing_file

STDIN = "-"
_SUFFIXES = (".md", ".markdown", ".txt", ".rst", ".adoc")
_REPOSITORY = re.compile(r'(?m)^repository:|"repository" *:')


def is_goal_file(argument: str) -> bool:
    """Return whether an argument names a file with a goal. "Update README.md" is a goal itself."""
    if argument == STDIN:
        return True
    if not argument.lower().endswith(_SUFFIXES):
        return False
    if os.path.isfile(argument):
        return not _holds_job(Path(argument))
    return re.fullmatch(r"[!-~]+|(?:~|\.\.?|/[\w.-]+)/.*", argument) is not None


def read_goals(arguments: Sequence[str]) -> list[TypedText]:
    """Return the goal of each argument: the text itself, a file's content, or standard input for `-`.

    Raises:
        BadInput: a file is missing, empty, too long or no text.
    """
    if arguments.count(STDIN) > 1:
        raise BadInput("GOAL", "standard input can give only one goal", "Put the other goals in files")
    goals = [_read_goal(argument) for argument in arguments]
    files = list(filter(is_goal_file, arguments))
    if 0 < len(files) < len(goals):
        print_note(
            f"Note: these are {len(goals)} separate goals, and {files[0]!r} is one of them.\n"
            f"To give it to the others instead, use --attach {shlex.quote(files[0])}"
        )
    return goals


def _read_goal(argument: str) -> TypedText:
    here = Path.cwd()
    if not is_goal_file(argument):
        return TypedText(argument, (here,))
    if argument == STDIN:
        if sys.stdin.isatty():
            print_note("Type the goal, and end it with Ctrl-D on a line of its own")
        return from_stdin(decode_goal(sys.stdin.buffer.read(MAX_GOAL_BYTES + 1), "standard input"))
    path = here / os.path.expanduser(argument)
    if os.path.exists(path) and not path.is_file():
        raise BadInput("GOAL", f"{argument!r} is not a regular file", "For a pipe, use: convoy run -")
    try:
        with path.open("rb") as file:
            content = file.read(MAX_GOAL_BYTES + 1)
    except OSError as error:
        raise BadInput("GOAL", f"{argument!r} can't be read: {error.strerror}", _remedy_for(path)) from error
    return TypedText(decode_goal(content, repr(argument)), (path.parent, here))


def from_stdin(text: str) -> TypedText:
    """Wrap a text that was read from standard input, and decide whether it may attach files.

    Paths in a piped text attach nothing, since that text may be anybody's, as from `gh issue view`.
    """
    is_piped = not (sys.stdin.isatty() or sys.stdin.seekable())
    return TypedText(text, (Path.cwd(),), may_attach=not is_piped)


def decode_goal(content: bytes, source: str) -> str:
    """Return the text of a goal from the bytes of a file or of standard input, or raise `BadInput`.

    The goal's first line is its title everywhere. So front matter is moved to the end, and the `#` of a
    leading Markdown heading is removed. `source` names the input in errors.
    """
    if len(content) > MAX_GOAL_BYTES:
        reason = f"{source} has more than {MAX_GOAL_BYTES:,} bytes"
        raise BadInput("GOAL", reason, "Give a short goal, and the long text with --attach FILE")
    text = decode_text(content, source).strip()
    if _is_job(content):
        raise BadInput("GOAL", f"{source} is a job file, not a goal", "Give its path: convoy run job.yaml")
    if not text:
        raise BadInput("GOAL", f"{source} is empty", "Write the goal into it")
    if front_matter := FRONT_MATTER.match(text):
        text = f"{text[front_matter.end() :]}\n\n{front_matter[0]}".strip()
    if "\n" in text and "\n\n" not in text:
        print_note(f"Note: all lines of {source} are one goal. For several goals, give several arguments")
    return re.sub(r"\A#{1,6} +", "", text)


def _holds_job(path: Path) -> bool:
    """Return whether a file is a job file, which may have any name."""
    try:
        return _is_job(read_limited(path, MAX_JOB_BYTES))
    except OSError, ValueError:
        return False


def _is_job(content: bytes) -> bool:
    """Return whether a text is a job. One with a mistake in a field must not be paid for as a goal."""
    try:
        parse(content)
    except BadInput as error:
        return error.field != "job" and bool(_REPOSITORY.search(decode_text(content, "job")))
    return True


def _remedy_for(path: Path) -> str:
    names = os.listdir(path.parent) if os.access(f"{path.parent}/", os.R_OK) else []
    if similar := get_close_matches(path.name, set(names) - {path.name}, n=1):
        return f"Did you mean {similar[0]!r}?"
    return advise_on_missing_file("Check the path, or write the goal as a sentence")
