"""Splits an agent's last message into its sections. Pure.

Agents are asked for Markdown headings, but models also write bold labels, list items and code blocks, and
programs write markers such as `COMMIT:`. To add a section, add it to `Section`, and describe it in
`coding.wording.message_form`.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from textwrap import dedent

from codeconvoy.schemas.parts.reports import Section
from codeconvoy.workers.agents.prompt_parts import INTENDED

NOTHING_TO_DO = "NOTHING TO DO"
_REPORT_SECTIONS = (Section.SUMMARY, Section.TESTED)
_TEMPLATE_SECTIONS = (Section.SUMMARY, Section.TESTED, Section.PR_DESCRIPTION)
"""The headings that templates for pull requests have, too."""

_SECTIONS = {
    **{section.label.lower(): section for section in Section},
    "what i did": Section.SUMMARY,
    "testing": Section.TESTED,
    "commit message": Section.COMMIT,
    "pr title": Section.PR_TITLE,
    "pr description": Section.PR_DESCRIPTION,
    "REASON": Section.JUSTIFICATION,  # in small letters, it is a common label in any text
}
_LABEL = re.compile(
    r" {0,3}(?:(?P<hashes>#{1,6}) ?|(?P<bullet>[-*+]|\d\.) )?(?P<markup>[*_`]{0,3})(?:[^\w\0-\x7f]{1,2} )?"
    r"(?P<name>[A-Za-z][A-Za-z ]{0,24}?)(?P<closed>[*_`]{0,3})(?:(?::| [-\u2013\u2014] )(?P<rest>.*))?"
)
# The levels of labels, below the six of Markdown's headings.
_EMPHASIZED = 7
_BARE = 8
_LISTED = 9
_FENCE = "```"
_ANY_HEADING = re.compile(r"(?P<hashes>#{1,6}) .*|\*\*[^*]+\*\*:? *")
_AFTER_COMMIT = re.compile(rf"#{{1,6}} |[ *_`]*(?:{INTENDED}|{NOTHING_TO_DO})")
_COMMIT_ID = re.compile(r"`?(?=[a-f]*\d)[0-9a-f]{7,40}\b")
_NOTHING = (
    r"[-*_(\s]*(?:none|nothing|n/a|not applicable|not blocked|no(?: new)? (?:caveats|blockers|questions))"
    r"(?: new| known| needed| to report)?[*_)]*"
)
_EMPTY = re.compile(rf"{_NOTHING}[.*_)]*|[-\u2013\u2014]*", re.IGNORECASE)
_DENIAL = re.compile(rf"(?:{_NOTHING}|no)(?:$|[.,;:]| ?[(\u2013\u2014]| - )", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Heading:
    """A line that begins a section."""

    section: Section
    level: int
    is_marker: bool
    """The name is in capitals, as programs write it."""
    line: str
    rest: str
    """The text after the label."""


@dataclass(frozen=True, slots=True)
class _Passage:
    heading: Heading | None = None
    lines: list[str] = field(default_factory=list)
    is_unknown: bool = False
    """Its first line is a heading that names no section."""

    @property
    def section(self) -> Section | None:
        return self.heading.section if self.heading else None

    @property
    def text(self) -> str:
        first = self.heading.rest if self.heading else ""
        return "\n".join((first, dedent("\n".join(self.lines)))).strip().removesuffix("\n---").strip()


@dataclass(frozen=True, slots=True)
class LastMessage:
    """An agent's message at the end of a turn."""

    _passages: Sequence[_Passage]
    is_output: bool = False

    @property
    def summary(self) -> str:
        """The summary and the text without a heading."""
        known = [passage for passage in self._passages if not passage.is_unknown]
        return LastMessage(known).text(None, Section.SUMMARY)

    @property
    def unknown_sections(self) -> list[str]:
        """Each text under a heading that names no section, such as `Blockers: I lack a key`."""
        parts = (passage.text.partition("\n") for passage in self._passages if passage.is_unknown)
        return [f"{title.strip('#*: ')}: {text.strip()}".removesuffix(": ") for title, _, text in parts]

    def has(self, section: Section) -> bool:
        return any(passage.section is section for passage in self._passages)

    def text(self, *sections: Section | None) -> str:
        """Return the joined text under these headings, leaving out a section that only reads "None".

        Pass `None` for the text that is under no heading.
        """
        return "\n\n".join(self.texts(*sections))

    def last(self, section: Section) -> str:
        """Return the text under the last heading for `section`, since a message may repeat a heading."""
        return "".join(self.texts(section)[-1:])

    def request(self, section: Section) -> str:
        """Return the section with a blocker or a question; empty if it reads like "No, all is done"."""
        text = self.text(section)
        return "" if _DENIAL.match(text) else text

    def without(self, *sections: Section) -> str:
        """Return the message as it was written, except for these sections."""
        lines = []
        for passage in self._passages:
            if passage.section not in sections:
                lines += [passage.heading.line] if passage.heading else []
                lines += passage.lines
        return "\n".join(lines).strip()

    def texts(self, *sections: Section | None) -> list[str]:
        texts = (passage.text for passage in self._passages if passage.section in sections)
        return [text for text in texts if not _EMPTY.fullmatch(text)]


def read_last_message(text: str, *, is_output: bool = False) -> LastMessage:
    """Split a message. `is_output`: it is the output of a program, in which `Blocked: 3` is no heading."""
    return LastMessage(_split(text.replace("\r\n", "\n").split("\n"), is_output), is_output)


def heading_in(line: str, *, is_output: bool = False) -> Heading | None:
    if (found := _LABEL.fullmatch(line.rstrip())) is None:
        return None
    name = found["name"]
    section = _SECTIONS.get(name) or _SECTIONS.get(name.lower())
    level = _level_of(found)
    if section is None or (is_output and level > _EMPHASIZED):
        return None
    if level > _EMPHASIZED and (section is Section.QUESTION or name.islower()):
        return None  # a closing "Question: shall I also…?" must not hold finished work back
    if level == _LISTED and section not in _REPORT_SECTIONS:
        return None
    rest = found["rest"] or ""
    if not found["closed"]:  # the emphasis ends after the colon, or with the line
        rest = rest.replace(found["markup"], "", 1)
    if section is Section.COMMIT and _COMMIT_ID.match(rest.strip()):
        return None
    return Heading(section, level, name.isupper(), line, rest.strip())


def _level_of(label: re.Match[str]) -> int:
    if label["hashes"]:
        return len(label["hashes"])
    if label["bullet"]:
        return _LISTED
    if label["markup"] or label["name"].isupper():
        return _EMPHASIZED
    return _BARE


def _split(lines: Sequence[str], is_output: bool) -> list[_Passage]:
    passages = [_Passage()]
    for block in _blocks(lines):
        current = passages[-1]
        code = block[1:-1]
        heading = heading_in(block[0], is_output=is_output)
        if heading and _ends(current.heading, heading) and not _is_of_template(heading, passages):
            passages.append(_Passage(heading))
        elif _is_form(code) and current.section not in (Section.ANSWER, Section.PR_DESCRIPTION):
            passages += (*_split(code, is_output), _Passage())
        elif _begins_unknown(block[0], current, is_output):
            passages.append(_Passage(lines=list(block), is_unknown=True))
        elif current.section is not Section.COMMIT:
            current.lines.extend(block)
        elif code and not current.text:
            current.lines.extend(code)
            passages.append(_Passage())
        elif _AFTER_COMMIT.match(block[0]):
            passages.append(_Passage(lines=list(block)))
        else:
            current.lines.extend(block)
    return passages


def _begins_unknown(line: str, current: _Passage, is_output: bool) -> bool:
    """Return whether a line is a heading of the agent's own, which ends the current passage."""
    found = _ANY_HEADING.fullmatch(line)
    if found is None or (is_output and found["hashes"] == "#"):  # programs print comments
        return False
    if current.heading is None or current.section in _REPORT_SECTIONS:
        return True
    if not found["hashes"] or len(found["hashes"]) > current.heading.level:
        return False
    # The other sections are shown whole, and may have headings inside.
    return current.section in (Section.COMMIT, Section.JUSTIFICATION)


def _blocks(lines: Sequence[str]) -> Iterator[Sequence[str]]:
    """Yield each code block with its fences, and each other line by itself."""
    fences = [index for index, line in enumerate(lines) if line.lstrip().startswith(_FENCE)]
    ends = dict(zip(fences[::2], fences[1::2], strict=False))
    start = 0
    while start < len(lines):
        end = ends.get(start, start) + 1
        yield lines[start:end]
        start = end


def _is_form(code: Sequence[str]) -> bool:
    """Return whether a code block wraps sections, and is not code such as SQL's `COMMIT`."""
    heading = heading_in(code[0], is_output=True) if code else None
    return heading is not None and not heading.line.strip().isalpha()


def _is_of_template(heading: Heading, earlier: Sequence[_Passage]) -> bool:
    """Return whether a heading is a part of the description of a pull request."""
    if earlier[-1].section is not Section.PR_DESCRIPTION or heading.section is Section.ANSWER:
        return False
    is_repeated = any(passage.section is heading.section for passage in earlier)
    return is_repeated or heading.section in _TEMPLATE_SECTIONS


def _ends(current: Heading | None, heading: Heading) -> bool:
    """Return whether a heading ends the current section. Otherwise it is a part of its text."""
    if current is None:
        return True
    if current.section is Section.ANSWER and current.is_marker:
        return heading.is_marker and heading.section not in (Section.QUESTION, Section.BLOCKED)
    if heading.level <= current.level:
        return True
    if heading.level == _LISTED:
        return False
    if heading.is_marker or heading.section in (Section.COMMIT, Section.PR_TITLE, Section.PR_DESCRIPTION):
        return True
    return current.section in _REPORT_SECTIONS
