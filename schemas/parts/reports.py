"""An agent's report on its goal, and the sections of the last message from which it is taken."""

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from enum import StrEnum
from functools import partial

import msgspec

from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.text.excerpts import both_ends

MAX_TEXT_CHARS = 4_000
"""The length of `did`, of `tested`, and of each note and earlier report."""
MAX_TITLE_CHARS = 200
MAX_DESCRIPTION_CHARS = 8_000
MAX_CAVEAT_CHARS = 1_000
MAX_CAVEATS = 20
MAX_NOTES = 5
MAX_EARLIER = 5
MAX_PICTURES = 10
INDEX_NOTES = "notes.md"
"""The note with the lines that an agent has written into the index of its memory."""
MAX_MEMORY_NOTES = 10
MAX_ANSWERS_CHARS = 60_000
"""The length of all answers to one batch of comments."""
MAX_REPORTS_BYTES = 200_000
"""The room for the reports of all goals in the record that passes them to a later job."""
INCOMPLETE = "incomplete"
_LEAST_CHARS = 60
_FRONT_MATTER = re.compile(r"\A---\n.*?\n---\n(?=\s*\S)", re.DOTALL)
_BULLET = re.compile(r"^[ \t]*(?:[-*+•]|\d{1,2}[.)]) +", re.MULTILINE)
_LABEL_BEFORE_BULLET = re.compile(r"^(\w+:) (?=[-*•] )", re.MULTILINE)
_RULE_OR_FENCE = re.compile(r"^[ \t]*(?:\|[-:| ]+|```\w*)$", re.MULTILINE)
_TABLE_ROW = re.compile(r"^[ \t]*\|(.*)\|[ \t]*$", re.MULTILINE)
_CODE_OR_BOLD = re.compile(r"(`[^`]*`)|(?<![^\s(])\*\*(?=[\w`])([^*]+)(?<![\s/])\*\*(?!\w)")
"""Bold text begins and ends at a word, unlike `**kwargs` and `src/**`."""


class Section(StrEnum):
    """A section of an agent's last message. The value is the heading that agents are asked to write."""

    SUMMARY = "## Summary"
    TESTED = "## Tested"
    COMMIT = "## Commit"
    PR_TITLE = "## Pull request title"
    PR_DESCRIPTION = "## Pull request description"
    JUSTIFICATION = "## Justification"
    ANSWER = "## Answer"
    QUESTION = "## Question"
    BLOCKED = "## Blocked"

    @property
    def label(self) -> str:
        return self.removeprefix("## ")


class CommentAnswer(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An agent's answer to one comment of a review."""

    number: int
    """The comment's number in the message that has started the follow-up."""
    text: str
    """The answer, in Markdown."""


class AgentReport(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An agent's current report on its whole goal."""

    did: str = ""
    """What the agent did."""
    tested: str = ""
    """How the agent tested its work."""
    caveats: tuple[str, ...] = ()
    """What the agent guessed or left undone, and has not resolved since."""
    notes: tuple[str, ...] = ()
    """The words that fit no other field, the oldest first. Any sentence may be a caveat."""
    pr_title: str = ""
    """The latest title that the agent has written for the pull request."""
    pr_description: str = ""
    """The latest description that the agent has written for the pull request, in Markdown."""
    answers: tuple[CommentAnswer, ...] = ()
    """The answers to the comments of the latest follow-up."""
    is_incomplete: bool = False
    """The agent has declared that a part of the goal is missing."""
    earlier: tuple[str, ...] = ()
    """The texts that later ones have replaced, in Markdown: one entry for each turn, the newest first."""
    pictures: tuple[Attachment, ...] = ()
    """The pictures that the agent has shown since the latest follow-up began, each named by its path."""
    memory: frozendict[str, str] = frozendict()
    """The files that the agent has written to its memory, by name. Others get them once it is applied."""
    further_work: tuple[str, ...] = ()
    """Work that the plan's goal needs and that no step covers, as found by the agent of a step."""

    def followed_by(self, later: AgentReport) -> AgentReport:
        """Return this report combined with the agent's `later` one. The texts of both are kept."""
        return AgentReport(
            did=_continued(self.did, later.did),
            tested=_continued(self.tested, later.tested),
            pictures=tuple({one.name: one for one in (*self.pictures, *later.pictures)}.values()),
            pr_title=later.pr_title or self.pr_title,
            pr_description=later.pr_description or self.pr_description,
            caveats=tuple(dict.fromkeys((*self.caveats, *later.caveats))),
            notes=tuple(dict.fromkeys((*self.notes, *later.notes))),
            answers=tuple({answer.number: answer for answer in (*self.answers, *later.answers)}.values()),
            is_incomplete=self.is_incomplete or later.is_incomplete,
            earlier=(*later.earlier, *self.earlier),
            memory=self.memory | later.memory,
            further_work=tuple(dict.fromkeys((*self.further_work, *later.further_work))),
        )

    def without(self, resolved: Collection[str]) -> AgentReport:
        """Return the report without the caveats and notes in `resolved`."""
        caveats = tuple(caveat for caveat in self.caveats if caveat not in resolved)
        notes = tuple(note for note in self.notes if note not in resolved)
        return msgspec.structs.replace(self, caveats=caveats, notes=notes)

    def for_record(self, clean: Callable[[str], str]) -> AgentReport:
        """Return the report with secrets removed by `clean`, and with its texts cut to fit into a record.

        The texts are cleaned first, since half of a secret would not be recognized.
        """
        return AgentReport(
            did=both_ends(clean(self.did), MAX_TEXT_CHARS),
            tested=both_ends(clean(self.tested), MAX_TEXT_CHARS),
            pictures=tuple(msgspec.structs.replace(one, name=clean(one.name)) for one in self.pictures),
            pr_title=clean(self.pr_title)[:MAX_TITLE_CHARS],
            pr_description=both_ends(clean(self.pr_description), MAX_DESCRIPTION_CHARS),
            caveats=_bounded(map(clean, self.caveats), MAX_CAVEATS, MAX_CAVEAT_CHARS),
            notes=_bounded(map(clean, self.notes), MAX_NOTES, MAX_TEXT_CHARS),
            answers=_bounded_answers(self.answers, clean),
            is_incomplete=self.is_incomplete,
            earlier=_bounded(map(clean, self.earlier), MAX_EARLIER, MAX_TEXT_CHARS),
            memory=frozendict({clean(name): clean(text) for name, text in self.memory.items()}),
            further_work=_bounded(map(clean, self.further_work), MAX_CAVEATS, MAX_CAVEAT_CHARS),
        )

    @property
    def rows(self) -> list[tuple[str, str]]:
        """The report's texts for display, each with a label such as `caveat` or `did`, the caveats first."""
        rows = [("outcome", INCOMPLETE)] if self.is_incomplete else []
        rows += [("caveat", caveat) for caveat in self.caveats]
        rows += [("further work", work) for work in self.further_work]
        rows += [("report", note) for note in self.notes]
        rows += [("did", self.did), ("tested", self.tested)]
        rows += [("memory", _FRONT_MATTER.sub("", text).strip()) for text in self.memory.values()]
        return [(label, text) for label, text in rows if text]

    def __str__(self) -> str:
        """Return the report as other agents get it."""
        return "\n".join(f"{label.capitalize()}: {text}" for label, text in self.rows)


def fit_reports(reports: Sequence[AgentReport | None]) -> Sequence[AgentReport | None]:
    """Cut the longest texts until the reports of many goals fit into one record. No caveat is dropped."""
    fitted = reports
    chars = MAX_TEXT_CHARS // 2
    while chars >= _LEAST_CHARS and len(msgspec.json.encode(fitted)) > MAX_REPORTS_BYTES:
        fitted = [report and report.for_record(partial(both_ends, limit=chars)) for report in reports]
        # The earlier job still has the pictures.
        fitted = [report and msgspec.structs.replace(report, pictures=()) for report in fitted]
        chars //= 2
    return fitted


def as_prose(markdown: str) -> str:
    """Return an agent's text as one line: lists and tables become enumerations, and bold text plain."""
    markdown = _LABEL_BEFORE_BULLET.sub(r"\1\n", _RULE_OR_FENCE.sub("", markdown))
    markdown = _TABLE_ROW.sub(lambda row: "- " + ", ".join(map(str.strip, row[1].split("|"))), markdown)
    line = ""
    for item in _BULLET.split(markdown):
        if line and line[-1] not in ".,:;!?":
            line += ";"
        words = _CODE_OR_BOLD.sub(r"\1\2", " ".join(item.split()))
        line = f"{line} {words}".strip()
    return line


def _continued(earlier: str, later: str) -> str:
    if earlier in later:
        return later
    if later in earlier:
        return earlier
    return f"{earlier}\n\n{later}"


def _bounded_answers(
    answers: Sequence[CommentAnswer], clean: Callable[[str], str]
) -> tuple[CommentAnswer, ...]:
    chars = min(MAX_TEXT_CHARS, MAX_ANSWERS_CHARS // max(1, len(answers)))
    return tuple(CommentAnswer(number=one.number, text=both_ends(clean(one.text), chars)) for one in answers)


def _bounded(texts: Iterable[str], count: int, chars: int) -> tuple[str, ...]:
    """Return at most `count` texts. The last one holds the surplus."""
    kept = list(texts)
    if len(kept) > count:
        kept[count - 1 :] = ["\n".join(kept[count - 1 :])]
    return tuple(both_ends(text, chars) for text in kept)
