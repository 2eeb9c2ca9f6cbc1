"""Finds the error of each failed test, and words a failure so that its error comes first. Pure.

1. A test's text comes from the report. Without one, the output is split at the test runner's headings.
2. One line of that text is the error. The rest is shortened around it.
3. Many tests with one error are described once, so a broken fixture leaves room for the other errors.

The result is only shown. No verdict depends on it.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from textwrap import dedent

from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS, first_names, without_colours
from codeconvoy.workers.checks.runs.causes import (
    MAX_DIGEST_CHARS,
    MAX_LINE_CHARS,
    NAMED_TESTS,
    describe_failed,
    digest_of,
    find_error,
    find_failed_tests,
    find_source_errors,
    find_test_error,
    shorten,
)
from codeconvoy.workers.checks.runs.junit import FailedCase, ReportedTest
from codeconvoy.workers.ecosystems.catalog import gather

_MAX_EXPLAINED = 300
"""Further tests are only named, since a report may list a million."""
MAX_DETAIL_CHARS = 1_400
_MAX_BRIEF_CHARS = 2_000
"""The room for the errors whose details don't fit."""
_MAX_NAMED = 10
_GLANCE_LINES = 5
"""An error within this many first lines is not repeated above them."""
_HEADINGS = [re.compile(pattern) for pattern in gather(lambda ecosystem: ecosystem.failure_headings)]
_END = re.compile("|".join(gather(lambda ecosystem: ecosystem.failure_ends)))
_LIBRARY_FRAME = re.compile("|".join(gather(lambda ecosystem: ecosystem.library_frames)))


@dataclass(frozen=True, slots=True)
class ShownFailure:
    """One failed test or command as it is shown to an agent or a user: its error line, and some detail."""

    test: ReportedTest | None
    """None for an error outside of all tests, such as a compiler's."""
    error: str = ""
    detail: str = ""


def find_failures(output: str, cases: Sequence[FailedCase] = ()) -> tuple[ShownFailure, ...]:
    """Return each failed test of a command with its error, from the report's `cases` or from the output.

    Return nothing if no error of a test can be found. The caller then shows the output instead.
    """
    sections = _split(output)
    failures = _read_reported(cases, sections) if cases else _read_printed(output, sections)
    if not any(failure.error for failure in failures):
        return ()
    # One package may fail to compile while the tests of another one run.
    in_tests = "\n".join((*(text for _, text in sections), *(failure.detail for failure in failures)))
    if others := [line for line in find_source_errors(output) if line not in in_tests]:
        failures.insert(0, explain_output("\n".join(others), limit=MAX_DETAIL_CHARS))
    return tuple(failures)


def explain_output(
    output: str, test: ReportedTest | None = None, limit: int = MAX_DIGEST_CHARS
) -> ShownFailure:
    return ShownFailure(test, find_error(output), digest_of(without_colours(output), limit))


def describe_failures(failures: Sequence[ShownFailure]) -> str:
    """Return the text that shows failed tests to an agent or a user, with each distinct error only once.

    Tests whose errors don't fit are only listed at the end.
    """
    by_error: dict[str, list[ShownFailure]] = {}
    for failure in failures:
        by_error.setdefault(failure.error or failure.detail, []).append(failure)
    unshown = by_error.pop("", [])
    parts: list[str] = []
    groups = list(by_error.values())
    if len(failures) <= NAMED_TESTS:  # `assert False` may have another cause in each
        groups = [[failure] for alike in groups for failure in alike]
    for alike in groups:
        used = sum(map(len, parts))
        if used < MAX_DIGEST_CHARS + _MAX_BRIEF_CHARS:
            parts.append(_describe_alike(alike, has_detail=used < MAX_DIGEST_CHARS))
        else:
            unshown += alike
    if names := _name_tests(unshown):
        parts.append(f"Also failed: {first_names([shorten(name, 100) for name in names], _MAX_NAMED)}")
    return "\n\n".join(parts)


def quote_failure(stored: str) -> str:
    """Shorten the recorded output of a failed check, to quote it in an error message.

    The first line is kept, since it is the error if one was recognised.
    """
    return digest_of(stored, 2 * MAX_QUOTE_CHARS, shorten(stored.partition("\n")[0]))


def _describe_alike(alike: Sequence[ShownFailure], *, has_detail: bool) -> str:
    error = alike[0].error
    detail = alike[0].detail if has_detail else ""
    names = _name_tests(alike)
    if not names and any(error in shorten(line) for line in detail.splitlines()[:_GLANCE_LINES]):
        return detail
    heading = describe_failed(names) if names else ""
    if len(names) > 1 and detail:
        heading += ". The first of them:"
    first, _, rest = detail.partition("\n")
    return "\n".join(filter(None, (error, heading, rest if first in error else detail)))


def _name_tests(failures: Sequence[ShownFailure]) -> list[str]:
    return list(dict.fromkeys(str(failure.test).strip() for failure in failures if failure.test))


def _split(output: str) -> list[tuple[str, str]]:
    """Return the title and the text of each failure that a test runner has printed."""
    sections: list[tuple[str, list[str]]] = []
    is_inside = False
    for line in without_colours(output).splitlines():
        start = line[:MAX_LINE_CHARS].rstrip()
        if heading := next(filter(None, (pattern.match(start) for pattern in _HEADINGS)), None):
            sections.append((heading[1], []))
            is_inside = True
        elif _END.match(start):
            is_inside = False
        elif is_inside:
            sections[-1][1].append(line)
    # Jest prints each failure again in its summary.
    return list(dict.fromkeys((title, "\n".join(lines).rstrip()) for title, lines in sections))


def _read_printed(output: str, sections: Sequence[tuple[str, str]]) -> list[ShownFailure]:
    unexplained = find_failed_tests(output)
    failures = []
    for title, text in sections[:_MAX_EXPLAINED]:
        name = next((name for name in unexplained if _is_title_of(title, name)), title)
        if name in unexplained:
            unexplained.remove(name)
        failures.append(_explain(ReportedTest("", name), text, text))
    return failures + [ShownFailure(ReportedTest("", name)) for name in unexplained]


def _read_reported(cases: Sequence[FailedCase], sections: Sequence[tuple[str, str]]) -> list[ShownFailure]:
    unreported = list(sections[:_MAX_EXPLAINED])
    failures = []
    for case in cases[:_MAX_EXPLAINED]:
        text = "".join(case.text).strip() or case.message
        # The printed text also has what the test has logged, such as the traceback behind a status 500.
        own = [section for section in sections if _is_title_of(section[0], str(case.test))]
        printed = own[0][1] if len(own) == 1 else ""
        unreported = [section for section in unreported if section not in own]
        failures.append(_explain(case.test, text or printed, printed or text))
    known = "\n".join(failure.error for failure in failures)
    # Jest's report leaves out a file that can't be loaded.
    others = (_explain(ReportedTest("", title), text, text) for title, text in unreported)
    failures += (other for other in others if other.error not in known)
    return failures + [ShownFailure(case.test) for case in cases[_MAX_EXPLAINED:]]


def _is_title_of(title: str, name: str) -> bool:
    """Compare without the separators: `TestCart.test_total` is `test_cart.py::TestCart::test_total`."""
    return _spaced(name).endswith(_spaced(title))


def _spaced(name: str) -> str:
    return " " + name.replace("::", " ").replace(".", " ").replace(" \u203a ", " ")


def _explain(test: ReportedTest, text: str, shown: str) -> ShownFailure:
    error = find_test_error(text)
    lines = (line.rstrip() for line in without_colours(shown).splitlines())
    own = "\n".join(line for line in lines if line and not _LIBRARY_FRAME.match(line[:MAX_LINE_CHARS]))
    return ShownFailure(test, error, digest_of(dedent(own), MAX_DETAIL_CHARS, find_error(text) or error))
