"""Parses the events that a coding agent prints: JSON lines, with paths from its preset."""

import difflib
import json
import re
from collections.abc import Iterator
from functools import cache
from typing import Any

import jmespath
import msgspec
from jmespath.exceptions import JMESPathTypeError
from jmespath.parser import ParsedResult

from codeconvoy.schemas.parts.reports import Section
from codeconvoy.schemas.results import MAX_ANSWER_CHARS
from codeconvoy.schemas.text.excerpts import both_ends
from codeconvoy.schemas.text.file_limits import parse_limited
from codeconvoy.workers.agents.assessment import OUTCOME_FIELD
from codeconvoy.workers.agents.last_message import NOTHING_TO_DO, LastMessage, heading_in, read_last_message
from codeconvoy.workers.checks.runs.causes import shorten
from codeconvoy.workers.llm.prompt_store import EntryKind
from codeconvoy.workers.presets.event_paths import EventPaths

MAX_STEP_CHARS = 200
MAX_SUMMARY_CHARS = 2_000
MAX_EDIT_CHARS = 20_000
"""Only so much of an edit is compared, since comparing takes quadratic time at worst."""
PLAIN_LINES = 5
"""The lines of plain output that count as a message, before its first heading or its end."""
MAX_ENDINGS = 20
MAX_DOLLARS = 1e6
"""A reported cost of more dollars is implausible, and is ignored."""
MAX_TOKENS = 2**40
"""A reported count of more tokens is implausible, and is ignored."""
_CUT = f"\n[cut after {MAX_ANSWER_CHARS:,} characters]"
_SESSION_ID = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_-]{0,127}")
"""Matches a session id that is safe in a path and an argument. Any program in the sandbox can forge one."""


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a program, from the events that it has printed so far."""

    session: str = ""
    step: str = ""
    summary: str = ""
    has_ended: bool = False
    is_asleep: bool = False
    """The program has finished, and the end of a task in the background could wake it."""
    background: tuple[str, ...] = ()
    has_subagents: bool = False
    failure: str = ""
    denied: tuple[str, ...] = ()
    failed_servers: str = ""
    cost_usd: float = 0.0
    tokens: tuple[int, int, int] = (0, 0, 0)
    model: str = ""
    events: int = 0
    is_piece: bool = False
    """The last event was a piece of the summary, and more may follow."""
    answer: str = ""
    """The last message that was marked as an answer. Of plain text: all output from the mark on."""
    printed: tuple[tuple[EntryKind, str], ...] = ()
    """The texts that the last event adds to the transcript."""
    limit_ends: int = 0
    output: str = ""
    """The last lines of plain text, and all from the first heading or assessment on."""
    has_heading: bool = False
    endings: tuple[str, ...] = ()
    """The earlier messages with which the agent meant to finish, before a hook, news or the user came."""
    said: str = ""
    """The agent's latest message, also in the middle of a turn. Those of its subagents don't count."""
    urgent: tuple[str, ...] = ()
    """The messages that were meant for the user. The last message may be among them."""

    @property
    def unanswered(self) -> tuple[str, ...]:
        """The questions and alerts that the agent has sent to the user mid-turn, without waiting for a reply.

        Nobody has seen them. The agent's final messages are not among them.
        """
        last_texts = self.last_texts if self.has_ended else self.endings
        return tuple(text for text in self.urgent if text not in last_texts)

    @property
    def explains_no_change(self) -> bool:
        """Whether the agent may end without edits, since it has answered or found nothing to do."""
        return bool(self.answer) or NOTHING_TO_DO in self.summary.upper()

    @property
    def last_texts(self) -> tuple[str, ...]:
        """All messages with which the agent has meant to finish this turn, the latest one last."""
        return (*self.endings, self.output or self.summary)

    @property
    def last_messages(self) -> list[LastMessage]:
        return [read_last_message(text, is_output=bool(self.output)) for text in self.last_texts]


def progress_after(before: Progress, line: bytes, paths: EventPaths | None) -> Progress:
    """Return the progress after one more line of output. A line that is not an event counts as text."""
    text = line.decode("utf-8", "replace").rstrip()
    if paths is None:
        return _after_text(before, text)
    if (event := _event(text.lstrip())) is None:
        return before
    return _after_event(before, event, paths)


def search_line(path: str, line: bytes) -> Any:
    """Return the value at a path in a line of JSON; None if there is none."""
    event = _event(line.decode("utf-8", "replace"))
    return _search(path, event) if event else None


def stored_reports(session: bytes, paths: EventPaths | None) -> list[Progress]:
    """Return the running totals of cost that a session file holds, the oldest first."""
    if paths is None or not paths.tokens:
        return []
    counting = EventPaths(cost=paths.cost, tokens=paths.tokens, model=paths.model)
    reports = []
    progress = Progress()
    for line in session.splitlines():
        progress = progress_after(Progress(model=progress.model), line, counting)
        if any(progress.tokens):
            reports.append(progress)
    return reports


def last_stored_edit(session: bytes, paths: EventPaths) -> str:
    """Return the diff of the last edit that a session file holds."""
    edits = (search_line(paths.stored_edit, line) for line in reversed(session.splitlines()))
    diffs: list[str] = []
    for path, change in next((edit for edit in edits if isinstance(edit, dict)), {}).items():
        match change:
            case {"unified_diff": str(diff)}:
                diffs += (path, diff.rstrip("\n"))
            case {"type": kind, "content": str(text)}:
                diffs += (path, _diff_of(text, "") if kind == "delete" else _diff_of("", text))
    return _encodable("\n".join(diffs))


def _after_text(before: Progress, line: str) -> Progress:
    text = line.lstrip()
    if not (text or before.has_heading):
        return before
    heading = heading_in(text, is_output=True)
    answer = before.answer
    if answer:
        answer = _limited(f"{answer}\n{line}")
    elif heading and heading.section is Section.ANSWER:
        answer = _limited(text)
    output = f"{before.output}\n{text if heading else line}".lstrip("\n")
    has_heading = before.has_heading or heading is not None or bool(OUTCOME_FIELD.match(text))
    if not has_heading:
        output = "\n".join(output.split("\n")[-PLAIN_LINES:])
    # Only capitals count: commands may print the same words in small letters.
    is_marked = NOTHING_TO_DO in text or "REASON:" in text
    return msgspec.structs.replace(
        before,
        step=shorten(text, MAX_STEP_CHARS) or before.step,
        summary=_limited(text) if is_marked else before.summary,
        answer=answer,
        output=both_ends(output, MAX_ANSWER_CHARS),
        has_heading=has_heading,
        events=before.events + 1,
        printed=((EntryKind.OUTPUT, text),),
    )


def _after_event(before: Progress, event: dict[str, Any], paths: EventPaths) -> Progress:
    fields = {name: _search(path, event) for name, path in msgspec.structs.asdict(paths).items() if path}
    piece = _encodable(str(fields.get("piece") or ""))
    if not piece:
        whole = _text(fields.get("summary"))
    elif before.is_piece:
        whole = before.summary + piece
    else:
        whole = piece
    session = _text(fields.get("session"))
    tasks = fields.get("background")
    may_sleep = bool(paths.woken) and not fields["woken"]
    valid_session = session if _SESSION_ID.fullmatch(session) else before.session
    summary = _limited(whole) or before.summary
    said = _limited(whole or ("" if may_sleep else _text(fields.get("text")))) or before.said
    finished = []
    if before.has_ended and summary != before.summary and not before.is_piece:
        finished.append(before.summary)
    is_followed = said != before.said and not (piece and before.is_piece)
    if fields.get("sent_back") or (is_followed and _is_report(before.said)):
        finished.append(before.said)
    endings = tuple(dict.fromkeys((*before.endings, *finished)))[:MAX_ENDINGS]
    new = [text for text in finished if text not in before.endings] + ([summary] if whole else [])
    answer = next((text for text in new[::-1] if read_last_message(text).has(Section.ANSWER)), before.answer)
    background = tuple(map(_text, tasks)) if isinstance(tasks, list) else before.background
    has_subagents = bool(fields.get("subagents")) if isinstance(tasks, list) else before.has_subagents
    limit_ends = ends if isinstance(ends := fields.get("limit_ends"), int) and ends else before.limit_ends
    urgent = (*before.urgent, _limited(_text(fields.get("urgent"))))
    printed = () if piece else tuple(entry for entry in _printed(before, fields) if entry[1])
    return Progress(
        session=valid_session,
        step=shorten(_text(fields.get("step")), MAX_STEP_CHARS) or before.step,
        summary=summary,
        endings=endings,
        said=said,
        urgent=tuple(dict.fromkeys(filter(None, urgent)))[:MAX_ENDINGS],
        answer=answer,
        has_ended=before.has_ended or bool(fields.get("ended")),
        is_asleep=may_sleep and (before.is_asleep or bool(fields.get("ended"))),
        background=background,
        has_subagents=has_subagents,
        failure=_text(fields.get("failure"))[:MAX_SUMMARY_CHARS] or before.failure,
        denied=before.denied + tuple(map(_text, fields.get("denied") or ())),
        failed_servers=_text(fields.get("failed_servers"))[:MAX_STEP_CHARS] or before.failed_servers,
        cost_usd=_dollars(fields.get("cost")) or before.cost_usd,
        tokens=_tokens(fields.get("tokens")) or before.tokens,
        model=_text(fields.get("model"))[:MAX_STEP_CHARS] or before.model,
        limit_ends=limit_ends,
        events=before.events + 1,
        is_piece=bool(piece),
        printed=printed,
    )


def _is_report(text: str) -> bool:
    """Return whether a message in the middle of a turn has headings. A mere "Testing: …" is none."""
    return any(map(read_last_message(text, is_output=True).has, Section))


def _printed(before: Progress, fields: dict[str, Any]) -> Iterator[tuple[EntryKind, str]]:
    if before.is_piece:
        yield EntryKind.AGENT, before.summary
    yield EntryKind.AGENT, _text(fields.get("text", fields.get("summary")))
    yield EntryKind.TOOL, _text(fields.get("step"))
    match fields.get("edit"):
        case [str(old), str(new)]:
            yield EntryKind.EDIT, _diff_of(old, new)
        case True:
            yield EntryKind.EDIT, before.session  # the caller reads the diff from that session
        case _:
            yield EntryKind.OUTPUT, _text(fields.get("output")) or _text(fields.get("failure"))


def _diff_of(old: str, new: str) -> str:
    """Return the hunks of an edit. They have no line numbers, since the texts may be parts of a file."""
    before, after = (_encodable(text[:MAX_EDIT_CHARS]).splitlines() for text in (old, new))
    lines = list(difflib.unified_diff(before, after, lineterm=""))[2:]  # without the names of the files
    return "\n".join("@@" if line.startswith("@@") else line for line in lines)


def _limited(message: str) -> str:
    if len(message) <= MAX_ANSWER_CHARS:
        return message
    return message[:MAX_ANSWER_CHARS] + _CUT


def _event(text: str) -> dict[str, Any] | None:
    try:
        event = parse_limited(json.loads, text)  # any program in the sandbox can write an event
    except ValueError:
        return None
    return event if isinstance(event, dict) else None


def _search(path: str, event: dict[str, Any]) -> Any:
    try:
        return _compiled(path).search(event)
    except JMESPathTypeError:  # an event of another shape
        return None


@cache
def _compiled(path: str) -> ParsedResult:
    return jmespath.compile(path)


def _text(value: object) -> str:
    if isinstance(value, list):
        return " ".join(filter(None, map(_text, value)))
    if value is None or value is False:
        return ""
    if isinstance(value, str):
        return _encodable(value).strip()
    if isinstance(value, dict) and value.get("type") == "image":
        return "[picture]"
    return json.dumps(value)


def _encodable(text: str) -> str:
    """Return the text without lone surrogates, which JSON allows and UTF-8 does not."""
    return text.encode("utf-8", "replace").decode()


def _tokens(value: object) -> tuple[int, int, int] | None:
    match value:
        case [int(into), int(cached), int(out)] if all(
            0 <= count < MAX_TOKENS for count in (into, cached, out)
        ):
            if into:
                return into, cached, out
            return None
    return None


def _dollars(value: object) -> float:
    if isinstance(value, int | float) and 0 < value < MAX_DOLLARS:
        return float(value)
    return 0.0
