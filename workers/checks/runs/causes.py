"""Finds the line that explains a failed command: the tests that fail, or else its first error.

The last line of an output seldom does. It is a duration, the path of a log, or a complaint of make.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS, first_names, without_colours
from codeconvoy.workers.ecosystems.catalog import gather

NAMED_TESTS = 3
MAX_LINE_CHARS = 1_000
"""Only this many characters of a line are searched, so that no pattern takes long."""

_FAILED_TESTS = gather(lambda ecosystem: ecosystem.failed_tests)
_PREFIX = re.compile(f"^(?:{'|'.join(gather(lambda ecosystem: ecosystem.line_prefixes))})")
_SOURCE_ERRORS = (
    r"(?:\[ERROR\] |e: )?\S+\.\w+(?::\d+|:\[\d+,\d+\]|\(\d+,\d+\)).{0,12}\b(?i:error)\b",  # compilers, mypy
    r"\[ERROR\] \S+\.\w+:\[\d+,\d+\]|\S+\.go:\d+:\d+: |\S+\.py:\d+:\d+: [A-Z]+\d+ ",  # javac, Go, linters
    r"\d+:\d+ +error +\S|[A-Z]{1,4}\d{3,4} \S",  # ESLint, Ruff
    r"error\[E\d+\]: |(?:Syntax|Indentation)Error: (?!.*JSON)",  # rustc, interpreters
)
"""Errors that a tool finds in the source without running it."""
_RAISED = r"[\w.$]*(?:Error|Exception)(?: \[\w+\])?(?::|$)|\[\w+Error\]: |panic: |thread '.*' .*panicked at "
_ERRORS = (
    *_SOURCE_ERRORS,
    _RAISED,
    r"The virtual environment was not created ",  # Debian's Python
    r"(?:error|fatal|ERROR|FATAL)(?:\[\w+\])?: ",
)
_SUMMARY = re.compile("|".join((r"\W*$", *gather(lambda ecosystem: ecosystem.last_lines))))
"""Lines with which tools end, whatever has failed."""
_SUCCESS = re.compile(
    r"(?i)(?!.*(?:\b(?:but|not|expected)\b|(?<!\b0 )(?<!\bno )\b(?:fail|error|problem|offense)))"
    r"(?:[✔✓]|\W*(?:test result: )?(?:ok|pass|success|done|all (?:checks passed|done|matched files))\b"
    r"|.*\b(?:\d (?:passed|passing|files? already formatted)|successful(?:ly)?|0 (?:errors|failures))\b)"
)
"""The last words of a step that has passed. The next step has then failed without output."""
_TOTALS = re.compile(
    r"(?i).*\b\d+ (?:passed|failed|passing|failing|failures?|errors?|problems?|tests? (?:failed|completed))\b"
    r"|\W*(?:Ran \d+ tests?|FAILED \(|(?:tests|pass|fail) \d+$|(?:\w+\] )?Tests run: |FAIL\s+\S+\s+[\d.]+s$)"
)
_TEST_COUNT = re.compile(
    r"(?i)(?<![\w.])[1-9]\d* (?:tests?|examples?|specs?|runs|successes|passed|passing|failed|failing)\b"
    r"(?! (?:skipped|ignored|deselected|files?|suites?)\b)"
    r"|\b(?:tests(?: run| failed out of)?|pass(?:ed)?)[:= ] *[1-9]\d*(?:$|[,;])|^1\.\.[1-9]\d*$"
)
"""A count above zero, as in `Ran 81 tests`, `81 examples, 0 failures`, `Tests run: 81,` and TAP's `1..81`."""
_MARKED = (*_SOURCE_ERRORS, _RAISED, r"E {2,}|> {2,}|Caused by: ")
"""Lines that belong to an error for certain, unlike those of a log."""
_DETAIL = r"_{3,} .+ _{3,}$|\[\S+ failed\]$|\s*\S+\.\w+:\d+:(?: |$)"
"""pytest's headings, the heading of a named check, and a message with its place."""
_PYTEST_ERROR = re.compile(r"E {2,}(?:assert |[\w.]+(?:: |$)|fixture )")
_RUST_PANIC = re.compile(r"thread '.*' .*panicked at .*:$")
_BARE_COMPARISON = re.compile(r"(?:Error: )?expect\(|assertion `left ")
"""Jest and Rust begin all failed comparisons alike, and print the values below."""
_VALUE = re.compile(r"(?:left|right|Expected[\w ]*|Received[\w ]*): |[-+] (?!Expected|Received)")
_GO_MESSAGE = re.compile(r"\S+\.go:\d+: ")
_WRAPPED = re.compile(r"(?<= is not)\r?\n(\w+\.) ")
"""Matches the end of a sentence that was wrapped before the word that explains it."""
MAX_DIGEST_CHARS = 3_200
_MAX_QUOTED_CHARS = 240
_QUOTED_ERRORS = 8
_QUOTED_TESTS = 10
_QUOTED_TOTALS = 6
_LINES_BEFORE = 3
_LINES_AFTER = 8


def digest_of(output: str, limit: int = MAX_DIGEST_CHARS, error: str = "") -> str:
    """Shorten an output to its errors, totals and failing tests, in their order. The line `error` stays."""
    if len(output) <= limit:
        return output
    lines = [line.rstrip()[:MAX_LINE_CHARS] for line in without_colours(output).splitlines() if line.strip()]
    quoted = dict[int, str]()
    room = limit
    for index in _by_importance(lines, error or find_error(output)):
        if index in quoted or not 0 <= index < len(lines):
            continue
        if len(lines[index]) <= _MAX_QUOTED_CHARS:
            line = lines[index]
        else:
            line = shorten(lines[index], _MAX_QUOTED_CHARS)
        if (room := room - len(line) - len("\n[…]\n")) < 0:
            break
        quoted[index] = line
    excerpt = []
    for index in sorted(quoted):
        if index > 0 and index - 1 not in quoted:
            excerpt.append("[…]")
        excerpt.append(quoted[index])
    return "\n".join(excerpt)


def _by_importance(lines: Sequence[str], error: str) -> Iterator[int]:
    def find(patterns: Sequence[str]) -> list[int]:
        compiled = [re.compile(pattern) for pattern in patterns]
        return [index for index, line in enumerate(lines) if any(p.match(line.lstrip()) for p in compiled)]

    def distinct(indexes: Sequence[int]) -> list[int]:
        """Keep the first of the lines that differ only in numbers, as those of a log do."""
        return sorted({re.sub(r"\d+", "", lines[index]): index for index in reversed(indexes)}.values())

    main = [index for index, line in enumerate(lines) if error and shorten(_unmarked(line)) == error][:1]
    tests = find(_FAILED_TESTS)
    marked = sorted({lines[index]: index for index in reversed(find(_MARKED))}.values())
    others = distinct([index for index in find((*_ERRORS, _DETAIL)) if "Warning: " not in lines[index]])
    yield from main
    yield from marked[:_QUOTED_ERRORS]
    yield from find((_TOTALS.pattern,))[-_QUOTED_TOTALS:]
    yield len(lines) - 1
    yield from tests[:_QUOTED_TESTS]
    yield from others[:_QUOTED_ERRORS]
    # Context comes last: a long traceback must not take the room of the error at its end.
    for index in (*main, *marked, *tests, *others):
        yield from (*range(index, index + _LINES_AFTER), *range(index - _LINES_BEFORE, index))
    if not (tests or marked or others):
        yield from reversed(range(len(lines)))


def find_error(output: str) -> str:
    """Return the first error that a tool has marked as one; empty if there is none. Logs don't count."""
    lines = plain_lines(output)
    if marked := next((line for line in lines if _PYTEST_ERROR.match(line)), ""):
        return shorten(_unmarked(marked))
    for line, following in pairwise((*lines, "")):
        if _RUST_PANIC.match(line):
            return shorten(following or line)
    errors = _matches((*_SOURCE_ERRORS, _RAISED), _unmarked_lines(output))
    return shorten(next((match.string for match in errors), ""))


def find_test_error(text: str) -> str:
    lines = [line for line in plain_lines(text) if not line.startswith(("=== ", "---"))]
    # Go prints a test's log and its errors alike, and the log usually comes first.
    messages = (line for line in reversed(lines) if _GO_MESSAGE.match(line))
    error = find_error(text) or next(messages, "") or next(iter(lines), "")
    values = filter(_VALUE.match, lines) if _BARE_COMPARISON.match(error) else ()
    return shorten("; ".join((error, *values)))


def find_cause(output: str) -> str:
    """Return one line on why a command failed: its failed tests, its first error, or its last real line.

    The result is empty if there is no output, or if the output reports only success.
    """
    if tests := find_failed_tests(output):
        return describe_failed(tests)
    lines = _unmarked_lines(_WRAPPED.sub(r" \1\n", output))
    errors = (match.string for match in _matches(_ERRORS, lines))
    others = (line for line in reversed(lines) if not _SUMMARY.match(line))
    last = next(others, "") or (lines[-1] if lines else "")
    return shorten(next(errors, "" if _SUCCESS.match(last) else last))


def find_failed_tests(output: str) -> list[str]:
    return list(dict.fromkeys(match[1] for match in _matches(_FAILED_TESTS, _unmarked_lines(output))))


def has_test_count(output: str) -> bool:
    """Return whether a test runner has printed that it ran tests. This is a guess, fit only for advice."""
    return any(map(_TEST_COUNT.search, plain_lines(output)))


def find_source_errors(output: str) -> list[str]:
    """Return the lines in which a compiler or a linter finds fault with the source."""
    return [match.string for match in _matches(_SOURCE_ERRORS, _unmarked_lines(output))]


def describe_failed(tests: Sequence[str]) -> str:
    names = [shorten(test, MAX_CAUSE_CHARS // 2) for test in tests[:NAMED_TESTS]]
    shown = max(count for count in range(1, NAMED_TESTS + 1) if len("".join(names[:count])) <= 200)
    return f"{first_names([*names, *tests[NAMED_TESTS:]], shown)} failed"


def plain_lines(output: str) -> list[str]:
    lines = (line.strip()[:MAX_LINE_CHARS] for line in without_colours(output).splitlines())
    return [line for line in lines if line]


def shorten(text: str, limit: int = MAX_CAUSE_CHARS) -> str:
    """Fit a text on one line. It is cut between words if possible: half a secret would not be redacted."""
    line = " ".join(text.split())
    if len(line) <= limit:
        return line
    return f"{line[:limit].rpartition(' ')[0] or line[: limit - 1]}…"


def _unmarked_lines(output: str) -> list[str]:
    return [_unmarked(line) for line in plain_lines(output)]


def _unmarked(line: str) -> str:
    return _PREFIX.sub("", line.strip()).removeprefix("E ").lstrip()  # pytest marks errors so


def _matches(patterns: Sequence[str], lines: Sequence[str]) -> Iterator[re.Match[str]]:
    compiled = [re.compile(pattern) for pattern in patterns]
    return (match for line in lines for pattern in compiled if (match := pattern.match(line)))
