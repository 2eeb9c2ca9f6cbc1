"""Keeps the output and the exit status of each tool in a finder's pipes, before a filter drops them.

In `tsc | grep TS7006`, tsc has the same status whether it has found other problems or has checked nothing.
Only its own output shows which.
"""

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from codeconvoy.workers.campaigns.shell import without_quotes

_OUTPUT = ".finder-tool-{}"
_STATUS = ".finder-tool-{}-status"
_FILTERS = "[efzu]?grep|rg|[gm]?awk|sed|jq|sort|uniq|cut|tr|tee|cat"
_BEFORE_FILTER = re.compile(
    rf"(?<!\|)\|[\s({{]*(?:\w+=\S*\s+)*(?:/[\w/]+/)?(?:{_FILTERS}|perl|python3?|tail|while)(?![\w.-])"
)
_TEXT_COMMAND = re.compile(
    rf"(?:^|[\s(/])(?:{_FILTERS}|ag|ack|ast-grep)(?:\s|$)|^(?:git|echo|printf|head|tail|diff|yes)(?:\s|$)"
)
"""Matches searches and other commands that pass on any text, so their output shows no failure."""
_UNSAFE_SYNTAX = re.compile(r"<<|\[\[|\besac\b|(?<!&)&(?!&)")
"""Matches the syntax in which `|` may not be a pipe, or a tool may run twice at once."""
_LEADING_KEYWORDS = re.compile(r"\s*(?:(?:[!{]|if|elif|then|else|while|until|do|time)\s+)*")
_NOT_ONE_COMMAND = re.compile(r"^(?:$|[<>}]|(?:done|fi|for|function)\b)|\(\s*\)|(?<!\|)\|(?!\|)")


class PipedTool(NamedTuple):
    """A command whose output has gone into a filter."""

    command: str
    status: int
    output: str


def keeping_tools(command: str) -> str:
    """Return a command with the same output and statuses, whose tools also write both to the home."""
    for number, span in reversed([*enumerate(_tool_spans(command))]):
        output = f'"$convoy_home"/{_OUTPUT.format(number)}'
        status = f'"$convoy_home"/{_STATUS.format(number)}'
        # The tool still writes to a pipe: if it opened /dev/stdout, it would truncate a file.
        run = f"( ( {command[span]} ); echo $? >{status} ) | cat >{output}"
        kept = f'{run} && cat {output} && exit "$(cat {status})"'
        command = f"{command[: span.start]} (set +e; {kept}) {command[span.stop :]}"
    return f"convoy_home=~; {command}"  # the finder may change HOME


def read_tools(command: str, read: Callable[[str], str]) -> list[PipedTool]:
    """Return the tools that have run. `read` returns a file of the home, or nothing if it is absent."""
    return [
        PipedTool(command[span].strip(), int(status), read(_OUTPUT.format(number)))
        for number, span in enumerate(_tool_spans(command))
        if re.fullmatch(r"[0-9]{1,3}\n", status := read(_STATUS.format(number)))
    ]


def _tool_spans(command: str) -> Iterator[slice]:
    """Yield the simple commands and subshells before filters. Other syntax is left as it is."""
    masked = without_quotes(command.replace("\\\n", "  "))
    if _UNSAFE_SYNTAX.search(masked):
        return
    for pipe in _BEFORE_FILTER.finditer(masked):
        tool = _LEADING_KEYWORDS.sub("", _last_command(masked[: pipe.start()]), count=1)
        if not (_NOT_ONE_COMMAND.search(tool) or _TEXT_COMMAND.search(tool)):
            yield slice(pipe.start() - len(tool), pipe.start())


def _last_command(masked: str) -> str:
    depth = 0
    for at, character in reversed([*enumerate(masked)]):
        if not depth and character in "(;&|\n":
            return masked[at + 1 :]
        if character == ")":
            depth += 1
        elif character == "(":
            depth -= 1
    return masked
