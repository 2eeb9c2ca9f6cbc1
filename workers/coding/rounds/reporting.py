"""Builds the report on a goal from its agent's last messages. Pure.

A caveat stays until the agent names it as resolved. After a repair, "Caveats: none" is about that repair.
"""

import re
from collections.abc import Iterator, Sequence

from codeconvoy.schemas.reports import AgentReport, CommentAnswer, Section
from codeconvoy.workers.agents.comment_answers import split_answers
from codeconvoy.workers.agents.last_message import LastMessage, is_denial

_NUMBER = r"[#(*]*\d{1,3}\b[)*]*"
_RESOLVED = re.compile(
    rf"^[-* ]*(?:(?:caveat|point)s? )?({_NUMBER}(?:(?:,? and |, ?| ){_NUMBER})*)(?:(?<=\))|(?! ?\w))",
    re.IGNORECASE | re.MULTILINE,
)
"""Matches the numbers that begin a line, as in `1, 3` or `(2) is written now`, but not `2 tests pass`."""
_RESERVATION = re.compile(
    r"^[\w /]+[,;](?! (?:since|because|as)\b)"
    r"|\b(?:but|except|however|(?:al)?though|besides|other than|(?:apart|aside) from)\b",
    re.IGNORECASE,
)
"""Finds the words that take a denial back, as in `None, only slow` or `None. But it is slow`."""
_FULL_STOP = re.compile(r"[\w /*]+\.")
_WRAPPED_BLOCK = re.compile(r"\A(`{3,})(?:markdown|md|text)?\n(.*)\n\1\Z", re.DOTALL)
_UNCHANGED = re.compile(
    r"[(*_]*(?:unchanged|no changes?(?: needed)?|(?:same )?as before)(?:(?:[.,;:)*_]| [-(\u2013\u2014]).*)?",
    re.IGNORECASE,
)
_WRAPPED_LINE = re.compile(r'\A(`|"|\*\*)((?:(?!\1).)+)\1\Z')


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
        report = report.without(set(_resolved(message, points)))
        report = report.followed_by(_pull_request_in(message))
        report = report.followed_by(_answers_in(message))
        if has_edits:
            report = report.followed_by(_report_in(message))
        elif not message.has_request:  # else the caveats are a part of the request, and end with it
            report = report.followed_by(caveats_in(message))
    if earlier is None and report == AgentReport():
        return None
    return report


def _answers_in(message: LastMessage) -> AgentReport:
    answers = split_answers(message.text(Section.ANSWER)).by_number.items()
    return AgentReport(answers=tuple(CommentAnswer(number=number, text=text) for number, text in answers))


def _report_in(message: LastMessage) -> AgentReport:
    prose = message.text(None, Section.SUMMARY)
    tested = message.text(Section.TESTED)
    if message.has_request:
        prose = message.text(Section.SUMMARY)  # the rest leads up to the request, and ends with it
    if prose and not (message.has(Section.CAVEATS) or message.has(Section.RESOLVED)):
        return AgentReport(tested=tested, notes=(prose,))
    return AgentReport(did=prose, tested=tested).followed_by(caveats_in(message))


def _pull_request_in(message: LastMessage) -> AgentReport:
    title = _WRAPPED_BLOCK.sub(r"\2", message.last(Section.PR_TITLE)).partition("\n")[0].strip()
    return AgentReport(
        pr_title=_WRAPPED_LINE.sub(r"\2", _if_changed(title)),
        pr_description=_WRAPPED_BLOCK.sub(r"\2", _if_changed(message.last(Section.PR_DESCRIPTION))),
    )


def _if_changed(text: str) -> str:
    return "" if _UNCHANGED.fullmatch(text) else text


def caveats_in(message: LastMessage) -> AgentReport:
    """Return the section for caveats as a report. A denial only counts if it has a reservation."""
    report = AgentReport()
    for item in message.items(Section.CAVEATS):
        if not is_denial(item) or _RESERVATION.search(item):
            added = AgentReport(caveats=(item,))
        elif _FULL_STOP.match(item):
            added = AgentReport(did=f"Caveats: {item}")
        else:  # "None - …" may go on with a reason or with a caveat, so the user judges it
            added = AgentReport(notes=(f"Caveats: {item}",))
        report = report.followed_by(added)
    return report


def _resolved(message: LastMessage, points: Sequence[str]) -> Iterator[str]:
    named = " ".join(_RESOLVED.findall(message.text(Section.RESOLVED)))
    numbers = set(map(int, re.findall(r"\d+", named)))
    quoted = message.items(Section.RESOLVED)
    return (point for number, point in enumerate(points, 1) if number in numbers or point in quoted)
