"""Reads problems from the text that linters, compilers, searches and pytest print by default."""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import islice

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.schemas.problems import Problem

Resolve = Callable[[str], str]
"""Returns the file of the repository that a printed path names; empty if there is none."""

MAX_LINE_CHARS = 2_000
"""The start of a line that is read. A match in a minified file is as long as the file."""
_MAX_WRAPPED_LINES = 12

_LEAD = r"(?:vet: |[ew]: |\[(?:ERROR|WARN(?:ING)?)\] )?"
_LOCATED = (
    re.compile(rf"{_LEAD}(\S.*?):(\d+)(?::\d+){{0,3}}(?::| - | |$)(.*)"),
    re.compile(r"(\S.*?)\((\d+),\d+\):(.*)"),  # tsc, MSBuild
    re.compile(rf"{_LEAD}(\S.*?):\[(\d+),\d+\](.*)"),  # Maven
)
_WITHOUT_LINE = re.compile(r"(\S.*?):(.*)")
_BARE = re.compile(
    r"(?:[Ww]ould reformat:? |\[warn\] |Binary file |grep: )?(.+?)(?:(?:: binary file)? matches)?"
)
_ARROW = re.compile(r"\s*--> (.+?):(\d+):\d+")
"""The place of a diagnostic of rustc or ruff, whose message is in the line above."""
_REMARK = re.compile(r" (?:note|help)(?:\[\w+\])?: ")
_STYLISH_ROW = re.compile(r"\s+(\d+):\d+\s+((?:error|warning|[✖⚠])\s.*)")
_FILE_NAME = re.compile(r"[^\s:'\"(]*\.[A-Za-z]\w{0,9}")
_ERROR_CODE = re.compile(r"\[[a-z-]+\]$")

_PYTEST_START = re.compile(r"=+ test session starts =+")
_PYTEST_SUMMARY = re.compile(r"=+ short test summary info =+")
_PYTEST_END = re.compile(r"=* ?((?:\d+ \w+(?: \w+)?,? )+)in \d+\.\d+s\b.*")
_PYTEST_PROGRESS = re.compile(r"[.FEsxX]+ +\[ *\d+%\]")
_PYTEST_QUIET_END = re.compile(
    rf"(?:FAILED|ERROR|-- Docs:) .*|{_PYTEST_SUMMARY.pattern}|{_PYTEST_PROGRESS.pattern}"
)
_PYTEST_FAILURE = re.compile(r"(?:FAILED|ERROR) ([^\[]+?(?:\[.*?\])?)(?: - (.*))?")


def read_text(text: str, resolve: Resolve, *, is_stderr: bool = False) -> list[Problem]:
    """Return the problems in one stream of a finder.

    Raises:
        UnreadableFinder: a problem is in a file that the repository does not have, or pytest does not name
            its failures.
    """
    lines = _lines(text)
    if (end := _end_of_pytest(lines)) is None:
        return list(_diagnostics(lines, resolve, is_stderr))
    # The tracebacks, warnings and captured output of tests look like problems too.
    start = next((at for at, line in enumerate(lines[:end]) if _PYTEST_START.fullmatch(line)), 0)
    others = _diagnostics([*lines[:start], *lines[end + 1 :]], resolve, is_stderr)
    return [*_failed_tests(lines[start : end + 1], resolve), *others]


def is_pytest(text: str) -> bool:
    return _end_of_pytest(_lines(text)) is not None


def _lines(text: str) -> list[str]:
    return [line[:MAX_LINE_CHARS].rstrip() for line in text.replace("\0", "\n").split("\n")]


def _end_of_pytest(lines: Sequence[str]) -> int | None:
    def last(pattern: re.Pattern[str]) -> int:
        return next((at for at in reversed(range(len(lines))) if pattern.fullmatch(lines[at])), -1)

    if (end := last(_PYTEST_END)) > (summary := last(_PYTEST_SUMMARY)):
        return end
    # With -qq, as from one -q in the settings and one in the command, pytest prints no counts.
    return last(_PYTEST_QUIET_END) if summary >= 0 or last(_PYTEST_PROGRESS) >= 0 else None


def _failed_tests(lines: Sequence[str], resolve: Resolve) -> list[Problem]:
    start = next((at for at, line in enumerate(lines) if _PYTEST_SUMMARY.fullmatch(line)), len(lines))
    problems = []
    for listed in filter(None, map(_PYTEST_FAILURE.fullmatch, lines[start:])):
        path, _, test = listed[1].partition("::")
        problems.append(Problem(resolve(path), 0, test or f"pytest can't collect {path}", listed[2] or ""))
    has_failed = re.search(r"\d (?:failed|error)", lines[-1]) or any(
        _PYTEST_PROGRESS.fullmatch(line) and re.search("[FE]", line) for line in lines
    )
    if has_failed and not problems:
        raise UnreadableFinder("pytest does not name the tests that failed", "Run it with -rfE")
    return problems


def _diagnostics(lines: Sequence[str], resolve: Resolve, is_stderr: bool) -> Iterator[Problem]:
    heading = ""
    for at, line in enumerate(lines):
        if arrow := _ARROW.fullmatch(line):
            if at and not _REMARK.match(f" {lines[at - 1]}"):
                yield Problem(
                    require_file(arrow[1], resolve), int(arrow[2]), lines[at - 1].replace(" [*]", "")
                )
        elif heading and (arrow := _STYLISH_ROW.fullmatch(line)):
            yield Problem(require_file(heading, resolve), int(arrow[1]), arrow[2])
        elif line[:1].strip():
            if _STYLISH_ROW.fullmatch("".join(lines[at + 1 : at + 2])):
                heading = line
            elif problem := _read_line(_unwrap(lines, at), resolve, is_stderr):
                yield problem


def _unwrap(lines: Sequence[str], at: int) -> str:
    """Join a message that `mypy --pretty` has wrapped, since the breaks move with the line's number."""
    if ": error: " not in lines[at] or _ERROR_CODE.search(lines[at]):
        return lines[at]
    for last in islice(range(at + 1, len(lines)), _MAX_WRAPPED_LINES):
        if not lines[last][:1].strip() or _LOCATED[0].fullmatch(lines[last]):
            break
        if _ERROR_CODE.search(lines[last]):
            return " ".join(lines[at : last + 1])
    return lines[at]


def _read_line(line: str, resolve: Resolve, is_stderr: bool) -> Problem | None:
    located = [match for pattern in _LOCATED if (match := pattern.fullmatch(line))]
    for match in located:
        if path := resolve(match[1]):
            is_zero_count = match[2] == "0" and not match[3]  # grep -c
            return (
                None if is_zero_count or _REMARK.match(match[3]) else Problem(path, int(match[2]), match[3])
            )
    if (match := _WITHOUT_LINE.fullmatch(line)) and (path := resolve(match[1])):
        is_problem = match[2].startswith(" error") if is_stderr else not _REMARK.match(match[2])
        return Problem(path, 0, match[2]) if is_problem else None
    if (match := _BARE.fullmatch(line)) and (path := resolve(match[1])):
        return Problem(path)
    # On stderr, programs also log, and warn about their own source.
    for match in () if is_stderr else located:
        if _FILE_NAME.fullmatch(match[1]) and not _REMARK.match(match[3]):
            require_file(match[1], resolve)
    return None


def require_file(printed: str, resolve: Resolve) -> str:
    """Return the file of a problem. No agent can fix one elsewhere, and to drop it would fake a success."""
    if path := resolve(printed):
        return path
    reason = f"it lists a problem in {printed[:200]!r}, which is not a file of the repository"
    raise UnreadableFinder(reason, "Correct the path, or exclude ignored and generated files")
