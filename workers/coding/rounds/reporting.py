"""Builds the report on a goal from its agent's last messages. Pure.

1. A new summary replaces the earlier one, with its tests. After a further turn, an agent may write only
   what has changed, without a heading. That is added to its summary.
2. An assessment replaces all caveats and notes. Without one, they stay.
3. Words that fit nowhere become notes, and replaced ones move to `earlier`.
"""

import re
from collections.abc import Iterator

from msgspec.structs import replace

from codeconvoy.schemas.parts.reports import AgentReport, CommentAnswer, Section
from codeconvoy.workers.agents.assessment import AssessedOutcome
from codeconvoy.workers.agents.comment_answers import split_answers
from codeconvoy.workers.agents.last_message import LastMessage
from codeconvoy.workers.coding.rounds.turn_ending import REQUESTS, TurnEnding

_WRAPPED_BLOCK = re.compile(r"\A(`{3,})(?:markdown|md|text)?\n(.*)\n\1\Z", re.DOTALL)
_UNCHANGED = re.compile(
    r"[(*_]*(?:unchanged|no changes?(?: needed)?|(?:same )?as before)"
    r"(?P<remark>(?:[.,;:)*_]| [-(\u2013\u2014]).*)?",
    re.IGNORECASE,
)
_WRAPPED_LINE = re.compile(r'\A(`|"|\*\*)((?:(?!\1).)+)\1\Z')


def open_points(report: AgentReport | None, *, with_notes: bool = True) -> tuple[str, ...]:
    """Return the caveats and notes of a report on a goal. The agent's next assessment replaces them."""
    if report is None:
        return ()
    if with_notes:
        return (*report.caveats, *report.notes)
    return report.caveats


def report_after(earlier: AgentReport | None, ending: TurnEnding) -> AgentReport | None:
    """Return the report on a goal, updated with the last messages of a turn by the rules of this module.

    If the agent has made no edits, its prose is an answer or a request to the user, and does not go into the
    report.
    """
    report = earlier or AgentReport()
    rows = report.rows
    # Without edits, the caveats are a part of a request, and end with it.
    if (assessment := ending.assessment) and (ending.has_edits or not ending.request):
        caveats = tuple(filter(None, map(str.strip, assessment.caveats)))
        is_incomplete = assessment.outcome is AssessedOutcome.INCOMPLETE
        report = replace(report, caveats=caveats, notes=(), is_incomplete=is_incomplete)
    if assessment and assessment.further_work is not None:
        report = replace(report, further_work=tuple(filter(None, map(str.strip, assessment.further_work))))
    for message in ending.messages:
        report = _add_message(report, message, ending)
        rows += report.rows
    current = [text for _, text in report.rows]
    replaced = [(label, text) for label, text in rows if not any(text in kept for kept in current)]
    if past := dict.fromkeys((*replaced, *_find_superseded(ending))):
        entry = "\n\n".join(f"{label.capitalize()}: {text}" for label, text in past)
        report = report.followed_by(AgentReport(earlier=(entry,)))
    if earlier is None and report == AgentReport():
        return None
    return report


def _add_message(report: AgentReport, message: LastMessage, ending: TurnEnding) -> AgentReport:
    report = report.followed_by(_pull_request_in(message)).followed_by(_answers_in(message))
    if ending.has_edits:
        if message.text(Section.SUMMARY):
            report = replace(report, did="", tested="")
        elif message.text(Section.TESTED):
            report = replace(report, tested="")
        report = report.followed_by(_report_in(message, ending))
    return report


def _find_superseded(ending: TurnEnding) -> Iterator[tuple[str, str]]:
    """Yield the words of a turn that are about an earlier report, or that the same turn has replaced."""
    messages = ending.messages
    for section in (Section.COMMIT, Section.PR_TITLE, Section.PR_DESCRIPTION):
        versions = [text for message in messages for text in message.texts(section)]
        yield from ((section.label, text) for text in versions if text != versions[-1])
    answering = [message for message in messages if message.has(Section.ANSWER)]
    shown = ending.requesting or (answering or messages)[-1]
    for message in messages:
        text = message.text(Section.ANSWER) if ending.has_edits else message.text(None, *Section)
        if text and message is not shown:
            yield "wrote", text


def _answers_in(message: LastMessage) -> AgentReport:
    answers = split_answers(message.text(Section.ANSWER)).by_number.items()
    return AgentReport(answers=tuple(CommentAnswer(number=number, text=text) for number, text in answers))


def _report_in(message: LastMessage, ending: TurnEnding) -> AgentReport:
    if message is ending.requesting:
        prose = message.text(Section.SUMMARY)  # the rest leads up to the request, and ends with it
        notes = []
    else:
        prose = message.summary
        notes = [*message.unknown_sections, *_quote(message, *REQUESTS)]
    did = _quote(message, Section.JUSTIFICATION)
    is_assessed = ending.assessment is not None and (message.has(Section.SUMMARY) or message.is_output)
    if is_assessed or ending.is_addition:
        did.insert(0, prose)
    elif prose:
        notes.insert(0, prose)
    return AgentReport(did="\n\n".join(did).strip(), tested=message.text(Section.TESTED), notes=tuple(notes))


def _quote(message: LastMessage, *sections: Section) -> list[str]:
    return [f"{section.label}: {text}" for section in sections for text in message.texts(section)]


def _pull_request_in(message: LastMessage) -> AgentReport:
    title, _, rest = _WRAPPED_BLOCK.sub(r"\2", message.last(Section.PR_TITLE)).partition("\n")
    title = title.strip()
    description = message.last(Section.PR_DESCRIPTION)
    unchanged = filter(None, map(_UNCHANGED.fullmatch, (title, description)))
    remarks = [found[0] for found in unchanged if any(map(str.isalnum, found["remark"] or ""))]
    return AgentReport(
        pr_title=_WRAPPED_LINE.sub(r"\2", _if_changed(title)),
        pr_description=_WRAPPED_BLOCK.sub(r"\2", _if_changed(description)),
        notes=tuple(filter(None, (rest.strip(), *remarks))),
    )


def _if_changed(text: str) -> str:
    return "" if _UNCHANGED.fullmatch(text) else text
