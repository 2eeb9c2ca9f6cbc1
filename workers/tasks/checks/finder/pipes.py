"""Rewrites a finder's command so that it records each stage of its pipes, and each status that it ignores.

A pipe has the status and the output of its last command only, and /bin/sh need not know `pipefail`. That
option would not do anyway: a linter fails if it finds problems, so its output must explain its status.
"""

import re
from typing import NamedTuple

BROKEN_PIPE = 141
"""The status of a stage whose reader has not taken all of its output."""
_QUOTED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|`[^`]*`|\\.|\$\{[^}]*\}|\$\(\(.*?\)\)|[<>][&|]""", re.S)
_COMMENT_OR_QUOTED = re.compile(rf"(?P<comment>(?<!\S)#[^\n]*)|{_QUOTED.pattern}", re.S)
_TOKEN = re.compile(r"&&|\|\||[|;&()\n]|[^\s|;&()]+")
_UNTRACEABLE = re.compile(r"<<|\bcase\s+\S+\s+in\s|\|&")
_OPENING = frozenset({"{", "if", "for", "while", "until"})
_CLOSING = frozenset({"}", "fi", "done"})
_LEADING = frozenset({"then", "else", "elif", "do", "!"})
_SEPARATORS = frozenset({"&&", "||", ";", "&", "\n"})
_IGNORES_STATUS = re.compile(r"\|\|\s*(?:true|:|exit 0)(?![^\s;)])|[;\n](?!\s*(?:then\s|do\s|in\s|$))")

_Span = tuple[int, int]


class PipeStage(NamedTuple):
    """A command that has written into a pipe."""

    command: str
    status: int
    """The highest one, if it has run several times."""
    output: str


class TracedCommand(NamedTuple):
    """A command whose stage N appends its output to `$convoy_pipe.N`, and its status to `….N.status`."""

    line: str
    stages: list[str]
    ignored: list[str]
    """The commands before `;` or `|| true`. Number N appends its status to `$convoy_pipe.ignored.N`."""


def without_quotes(command: str) -> str:
    """Mask all that the shell does not take for an operator or keyword. Positions stay the same."""
    return _COMMENT_OR_QUOTED.sub(lambda match: (" " if match["comment"] else "x") * len(match[0]), command)


def trace_pipes(command: str) -> TracedCommand:
    (spans, ignored), insertions = _spans(without_quotes(command)), []
    for number, (_, end) in enumerate(ignored):
        # Neither `$?` nor the effect of `set -e` may change.
        record = f'(s=$?; echo $s >>"$convoy_pipe.ignored.{number}"; exit $s)'
        position, text = (end + 2, f" {record} ||") if command[end] == "|" else (end + 1, f" {record} && :;")
        insertions.append((position, -len(command), text))
    for number, (start, end) in enumerate(spans):
        record = f'"$convoy_pipe.{number}"'
        # The space keeps `$(` from becoming `$((`.
        insertions.append((start, -end, f" ( trap 'echo $? >>{record}.status' EXIT; "))
        # A reader that ends early may kill tee alone, and the record would then look complete.
        insertions.append((end, 0, f") | (tee -a {record} || echo {BROKEN_PIPE} >>{record}.status) "))
    line = command
    for position, _, text in sorted(insertions, reverse=True):
        line = line[:position] + text + line[position:]
    stages, lists = ([command[start:end].strip() for start, end in parts] for parts in (spans, ignored))
    return TracedCommand(line, stages, lists)


def _spans(command: str) -> tuple[list[_Span], list[_Span]]:
    """Return the commands before a `|`, and those whose status is ignored; none for unknown syntax."""
    if _UNTRACEABLE.search(command):
        return [], []
    spans, ends = list[_Span](), list[_Span]()
    list_starts: dict[int, int] = {}  # of commands that `|`, `&&` or `||` join, by level of nesting
    starts: list[int | None] = [None]  # of the current command, at each level of nesting
    for token in _TOKEN.finditer(command):
        word, start = token[0], starts[-1]
        if start is not None:
            list_starts.setdefault(len(starts), start)
            ends.append((list_starts[len(starts)], token.start()))
            if word in (";", "&", "\n", ")"):
                del list_starts[len(starts)]
        if word == "|":
            if start is None:
                return [], []
            spans.append((start, token.start()))
            starts[-1] = None
        elif word in _SEPARATORS or (start is None and word in _LEADING):
            starts[-1] = None
        elif word == ")" or (start is None and word in _CLOSING):
            starts.pop()
            if not starts:
                return [], []
            if command.endswith("()", 0, token.end()):  # the body of a function follows
                starts[-1] = None
        else:
            starts[-1] = token.start() if start is None else start
            if word == "(" or (start is None and word in _OPENING):
                starts.append(None)
    ignored = [(start, end) for start, end in ends if _IGNORES_STATUS.match(command, end)]
    return (spans, ignored) if len(starts) == 1 else ([], [])
