"""Puts agents' text into a pull request as text, and keeps people's edits to what codeconvoy wrote."""

import re
from collections.abc import Mapping

from codeconvoy.schemas.ids import sha256
from codeconvoy.workers.git.references import defuse, defuse_quick_actions
from codeconvoy.workers.git.trailers import one_line
from codeconvoy.workers.redact import PATTERN_REDACTOR

_MARKUP = re.compile(r"[\\`*_\[\]<>&|~$]")
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]")


def inline(text: str, limit: int) -> str:
    """Return a text as one line of Markdown without markup, mentions, references or secrets."""
    return _MARKUP.sub(r"\\\g<0>", defuse(one_line(PATTERN_REDACTOR(text), limit)))


def block(text: str, limit: int) -> str:
    """Return a text as a code block that it can't end, without mentions, references, markers or secrets."""
    text = _CONTROL.sub("", PATTERN_REDACTOR(text)).strip("\n")
    shortened = text[:limit] + "…" if len(text) > limit else text
    text = defuse(shortened).replace("<!--", "<!\N{ZERO WIDTH SPACE}--")
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"{fence}text\n{text}\n{fence}"


def user_text(text: str) -> str:
    """Return a user's own Markdown. It may mention people, but not end a section or make GitLab merge."""
    text = defuse_quick_actions(_CONTROL.sub("", text).strip())
    return text.replace("<!-- convoy:", "<!-- convoy\N{ZERO WIDTH SPACE}:")


def marker(*words: str) -> str:
    """Return a comment that a forge does not show."""
    return f"<!-- convoy:{' '.join(words)} -->"


def new_body(sections: Mapping[str, str]) -> str:
    """Join named sections. Each is marked with a hash of its text, by which a later edit is recognised."""
    return "\n\n".join(_marked(name, text) for name, text in sections.items())


def updated_body(body: str, sections: Mapping[str, str]) -> tuple[str, list[str]]:
    """Replace the sections that no person has edited. Return the text, and the outdated sections that
    stay."""
    kept = []
    for name, text in sections.items():
        pattern = rf"<!-- convoy:begin {name} (\w+) -->(.*?)<!-- convoy:end {name} -->"
        match = re.search(pattern, body, re.DOTALL)
        if match is not None and match[1] == _digest(text):
            continue
        if match is not None and match[1] == _digest(match[2]):
            body = body[: match.start()] + _marked(name, text) + body[match.end() :]
        elif text:
            kept.append(name)
    return body, kept


def has_sections(body: str, name: str = "") -> bool:
    return f"<!-- convoy:begin {name}" in body


def _marked(name: str, text: str) -> str:
    return "\n\n".join(filter(None, (marker("begin", name, _digest(text)), text, marker("end", name))))


def _digest(text: str) -> str:
    # A browser changes the line ends of the whole text when a person edits any part of it.
    return sha256(" ".join(text.split()).encode())[:12]
