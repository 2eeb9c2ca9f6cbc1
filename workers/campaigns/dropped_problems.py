"""Reads the problems that a finder's tools have printed, and its filters have dropped.

No agent has to fix them, but they show whether a tool could read a file.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping

from codeconvoy.schemas.parts.problems import MAX_PROBLEM_CHARS, Problem
from codeconvoy.workers.campaigns.piped_tools import PipedTool
from codeconvoy.workers.campaigns.printed_paths import PrintedPaths
from codeconvoy.workers.campaigns.sections import split_output
from codeconvoy.workers.campaigns.text_formats import read_resolvable

type Dropped = Mapping[str, frozenset[str]]
"""The dropped messages about each file."""

_SYNTAX_WORD = re.compile(r"\bsyntax(?:error)?\b|\bpars(?:e|ing|eerror)\b", re.IGNORECASE)
_UNPARSED = re.compile(
    r"\b(?:syntax|parse|parsing)[ -]error\b|\binvalid[ -]syntax\b|\b(?:Syntax|Parse)Error:|[\[/]syntax[\]:]"
    r"|(?:not|n't|failed to|unable to) parse\b",
    re.IGNORECASE,
)


def read_dropped(tools: Iterable[PipedTool], listed: Iterable[Problem], paths: PrintedPaths) -> Dropped:
    printed = {
        _shortened(problem).identity
        for tool in tools
        for folder, lines in split_output(tool.output, paths)
        for problem in read_resolvable(lines, paths.resolver(folder))
    }
    messages = defaultdict[str, set[str]](set)
    for path, text in printed.difference(problem.identity for problem in listed):
        messages[path].add(text)
    return {path: frozenset(texts) for path, texts in messages.items()}


def unparsed_files(dropped: Dropped) -> list[str]:
    """Return the files of which a dropped message is worded like a syntax error."""
    return sorted(path for path, messages in dropped.items() if any(map(_UNPARSED.search, messages)))


def syntax_words(messages: Iterable[str]) -> set[str]:
    """Return the words with which a tool may mark syntax errors, such as `invalid-syntax:` or `Parsing`."""
    return {word for message in messages for word in message.split() if _SYNTAX_WORD.search(word)}


def _shortened(problem: Problem) -> Problem:
    return Problem(problem.path, text=" ".join(problem.text.split())[:MAX_PROBLEM_CHARS])
