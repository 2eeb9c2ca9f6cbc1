"""Takes secrets out of what agents and programs wrote in their own words. Contents of files stay."""

import msgspec

from codeconvoy.schemas.parts.problems import Problem
from codeconvoy.schemas.parts.votes import MAX_BALLOT_CHARS
from codeconvoy.schemas.proposals import ProposalPayload, Proposed, Unmerged, Void
from codeconvoy.schemas.results import MAX_ANSWER_CHARS, Asked, Checked, Found, Planned, Result, Worked
from codeconvoy.workers.credentials.redact import Redact

MAX_CHARS = 10_000
"""The length at which a text is cut."""
_WORDS = (
    "question",
    "preamble",
    "summary",
    "message",
    "reason",
    "remedy",
    "detail",
    "cause",
    "comments",
    "name",
    "earlier_failure",
)
"""Fields that hold an agent's or a program's own words."""


def redact_payload(payload: ProposalPayload, redact: Redact) -> ProposalPayload:
    if isinstance(payload, Proposed):
        weakened = tuple(_redact_words(finding, redact) for finding in payload.weakened)
        result = _redact_result(payload.result, redact)
        payload = msgspec.structs.replace(payload, result=result, weakened=weakened)
    elif isinstance(payload, Void) and payload.refusal is not None:
        payload = msgspec.structs.replace(payload, refusal=_redact_words(payload.refusal, redact))
    if isinstance(payload, Proposed | Void | Unmerged):
        return _redact_words(payload, redact)
    return payload


def _redact_result(result: Result, redact: Redact) -> Result:
    if isinstance(result, Planned):
        tasks = tuple(msgspec.structs.replace(task, goal=redact(task.goal)) for task in result.tasks)
        changes = result.changes
        if changes is not None:
            messages = {name: redact(text) for name, text in changes.messages.items()}
            changes = msgspec.structs.replace(changes, messages=messages, missing=redact(changes.missing))
        summary = clean_text(result.summary, redact)
        contract = redact(result.contract)
        return msgspec.structs.replace(
            result, tasks=tasks, summary=summary, contract=contract, changes=changes
        )
    if isinstance(result, Found):
        shares = tuple(
            msgspec.structs.replace(share, problems=tuple(_redact_problem(p, redact) for p in share.problems))
            for share in result.shares
        )
        examples = tuple(
            msgspec.structs.replace(example, problem=_redact_problem(example.problem, redact))
            for example in result.examples
        )
        return msgspec.structs.replace(result, shares=shares, examples=examples)
    if isinstance(result, Worked | Asked) and result.report is not None:
        report = result.report.for_record(lambda text: clean_text(text, redact, 2 * MAX_ANSWER_CHARS))
        result = msgspec.structs.replace(result, report=report)
    if isinstance(result, Worked):
        # An answer is limited when it is read. Marks for secrets and for the cut can make it longer.
        return msgspec.structs.replace(
            result,
            summary=clean_text(result.summary, redact, 2 * MAX_ANSWER_CHARS),
            reply=clean_text(result.reply, redact, MAX_BALLOT_CHARS),
        )
    if isinstance(result, Checked):
        uncounted = tuple(_redact_words(check, redact) for check in result.uncounted)
        result = msgspec.structs.replace(result, uncounted=uncounted)
    return _redact_words(result, redact)


def _redact_problem(problem: Problem, redact: Redact) -> Problem:
    text = clean_text(problem.text, redact)
    detail = clean_text(problem.detail, redact)
    return msgspec.structs.replace(problem, text=text, detail=detail, notes=clean_text(problem.notes, redact))


def _redact_words[S: msgspec.Struct](words: S, redact: Redact) -> S:
    held = {name: getattr(words, name) for name in _WORDS if name in words.__struct_fields__}
    clean = {
        name: clean_text(text, redact)
        if isinstance(text, str)
        else tuple(clean_text(item, redact) for item in text)
        for name, text in held.items()
    }
    if clean != held:
        return msgspec.structs.replace(words, **clean)
    return words


def clean_text(text: str, redact: Redact, limit: int = MAX_CHARS) -> str:
    """Return a text of any origin without secrets, and with invalid characters replaced."""
    return redact(text).encode("utf-8", "replace").decode()[:limit]
