"""Builds the report on a goal from its agent's last messages. Pure.

A caveat stays until the agent names it as resolved. After a repair, "Caveats: none" is about that repair.
"""

import re
from collections.abc import Iterator, Sequence

from codeconvoy.schemas.reports import AgentReport, Section
from codeconvoy.workers.agents.last_message import LastMessage, is_denial

_NUMBER = r"[#(*]*\d{1,3}\b[)*]*"
_RESOLVED = re.compile(
    rf"^[-* ]*(?:(?:caveat|point)s? )?({_NUMBER}(?:(?:,? and |, ?| ){_NUMBER})*)(?:(?<=\))|(?! ?\w))",
    re.IGNORECASE | re.MULTILINE,
)
"""Matches the numbers that begin a line, as in `1, 3` or `(2) is written now`, but not `2 tests pass`."""


def open_points(report: AgentReport | None, *, with_notes: bool = True) -> tuple[str, ...]:
    """Return the texts that an agent can resolve, in the order of their numbers."""
    if report is None:
        return ()
    if with_notes:
        return (*report.caveats, *report.notes)
    return report.caveats


def report_after(
    earlier: AgentReport | None, messages: Sequence[LastMessage], *, has_edits: bool
) -> AgentReport | None:
    """Return the report after a turn. Without edits, its prose is an answer or a request, and no report."""
    points = open_points(earlier)
    report = earlier or AgentReport()
    for message in messages:
        added = _report_in(message) if has_edits else _caveats_in(message)
        report = report.without(set(_resolved(message, points))).followed_by(added)
    if earlier is None and not report.rows:
        return None
    return report


def _report_in(message: LastMessage) -> AgentReport:
    prose = message.text(None, Section.SUMMARY)
    tested = message.text(Section.TESTED)
    if message.request(Section.BLOCKED) or message.request(Section.QUESTION):
        prose = message.text(Section.SUMMARY)  # the rest leads up to the request, and ends with it
    if prose and not (message.has(Section.CAVEATS) or message.has(Section.RESOLVED)):
        return AgentReport(tested=tested, notes=(prose,))
    return AgentReport(did=prose, tested=tested).followed_by(_caveats_in(message))


def _caveats_in(message: LastMessage) -> AgentReport:
    """Return the caveats. "None, since…" is not counted, but kept as a note: it may go on with "but"."""
    items = message.items(Section.CAVEATS)
    caveats = tuple(item for item in items if not is_denial(item))
    return AgentReport(caveats=caveats, notes=tuple(f"Caveats: {item}" for item in items if is_denial(item)))


def _resolved(message: LastMessage, points: Sequence[str]) -> Iterator[str]:
    named = " ".join(_RESOLVED.findall(message.text(Section.RESOLVED)))
    numbers = set(map(int, re.findall(r"\d+", named)))
    quoted = message.items(Section.RESOLVED)
    return (point for number, point in enumerate(points, 1) if number in numbers or point in quoted)
