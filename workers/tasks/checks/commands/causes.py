"""Finds the line that explains a failed command: the tests that fail, or else its first error.

The last line of an output seldom does. It is a duration, the path of a log, or a complaint of make.
"""

import re
from collections.abc import Iterator, Sequence

from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS, first_names, without_colours
from codeconvoy.workers.ecosystems.catalog import gather

NAMED_TESTS = 3
_MAX_LINE_CHARS = 1_000
"""The rest of a line is not searched, so that no pattern takes long."""

_FAILED_TESTS = gather(lambda ecosystem: ecosystem.failed_tests)
_SOURCE_ERRORS = (
    r"(?:\[ERROR\] |e: )?\S+\.\w+(?::\d+|:\[\d+,\d+\]|\(\d+,\d+\)).{0,12}\b(?i:error)\b",  # compilers, mypy
    r"\[ERROR\] \S+\.\w+:\[\d+,\d+\]|\S+\.go:\d+:\d+: |\S+\.py:\d+:\d+: [A-Z]+\d+ ",  # javac, Go, linters
    r"\d+:\d+ +error +\S|[A-Z]{1,4}\d{3,4} \S",  # ESLint, Ruff
    r"error\[E\d+\]: |(?:Syntax|Indentation)Error: (?!.*JSON)",  # rustc, interpreters
)
"""Errors that a tool finds in the source without running it."""
_ERRORS = (
    *_SOURCE_ERRORS,
    r"[\w.$]*(?:Error|Exception)(?: \[\w+\])?(?::|$)|panic: |thread '.*' .*panicked at ",
    r"(?:error|fatal|ERROR|FATAL)(?:\[\w+\])?: ",
)
_SUMMARY = re.compile("|".join((r"\W*$", *gather(lambda ecosystem: ecosystem.last_lines))))
"""Lines with which tools end, whatever has failed."""


def find_cause(output: str) -> str:
    """Return one line; empty if there is no output."""
    if tests := find_failed_tests(output):
        return describe_failed(tests)
    lines = _unmarked_lines(output)
    errors = (match.string for match in _matches(_ERRORS, lines))
    others = (line for line in reversed(lines) if not _SUMMARY.match(line))
    return shorten(next(errors, "") or next(others, "") or (lines[-1] if lines else ""))


def find_failed_tests(output: str) -> list[str]:
    return list(dict.fromkeys(match[1] for match in _matches(_FAILED_TESTS, _unmarked_lines(output))))


def has_source_error(output: str) -> bool:
    """Return whether a compiler or a linter has found fault with the source."""
    return any(_matches(_SOURCE_ERRORS, _unmarked_lines(output)))


def describe_failed(tests: Sequence[str]) -> str:
    names = [shorten(test, MAX_CAUSE_CHARS // 2) for test in tests[:NAMED_TESTS]]
    shown = max(count for count in range(1, NAMED_TESTS + 1) if len("".join(names[:count])) <= 200)
    return f"{first_names([*names, *tests[NAMED_TESTS:]], shown)} failed"


def plain_lines(output: str) -> list[str]:
    lines = (line.strip()[:_MAX_LINE_CHARS] for line in without_colours(output).splitlines())
    return [line for line in lines if line]


def shorten(text: str, limit: int = MAX_CAUSE_CHARS) -> str:
    """Fit a text on one line. It is cut between words if possible: half a secret would not be redacted."""
    line = " ".join(text.split())
    return line if len(line) <= limit else f"{line[:limit].rpartition(' ')[0] or line[: limit - 1]}…"


def _unmarked_lines(output: str) -> list[str]:
    return [line.removeprefix("E ").lstrip() for line in plain_lines(output)]  # pytest marks errors so


def _matches(patterns: Sequence[str], lines: Sequence[str]) -> Iterator[re.Match[str]]:
    compiled = [re.compile(pattern) for pattern in patterns]
    return (match for line in lines for pattern in compiled if (match := pattern.match(line)))
