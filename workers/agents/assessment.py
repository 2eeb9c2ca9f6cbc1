"""An agent's own assessment of its goal. It is JSON, so that no prose has to be interpreted.

Agents are asked to put it into their last message, which costs no call. They may also write it to a file.
"""

import re
from enum import StrEnum

import msgspec

from codeconvoy.schemas.decoding import from_json

ASSESSMENT_NOUN = "outcome"
ASSESSMENT_PATH = f"~/convoy-{ASSESSMENT_NOUN}.json"
_IN_MESSAGE = re.compile(
    r'^(?:```\w*\n)?[ `]*(?P<json>\{\s*"(?:outcome|caveats)"\s*:.*?\})[ `]*$(?:\n```$)?',
    re.DOTALL | re.MULTILINE,
)
"""Matches an assessment on lines of its own, also as code."""


class AssessedOutcome(StrEnum):
    """How far an agent has got."""

    DONE = "done"
    INCOMPLETE = "incomplete"
    """Its edits can be merged, but a part of the goal is missing."""
    BLOCKED = "blocked"
    QUESTION = "question"


OUTCOME_FIELD = re.compile(rf'"outcome"\s*:\s*"(?:{"|".join(AssessedOutcome)})"')
"""Matches the line of an assessment that has its outcome."""


class Assessment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The state of the whole goal, which replaces that of earlier turns."""

    outcome: AssessedOutcome
    caveats: tuple[str, ...] = ()


def parse_assessment(content: bytes) -> Assessment | str:
    """Return the assessment. If it is invalid, return a note that quotes it, which costs no further turn."""
    text = content.decode(errors="replace").strip()
    try:
        return from_json(text, type=Assessment)
    except msgspec.DecodeError as error:
        return f"{ASSESSMENT_PATH} is not valid ({error}): {text}"


def split_assessment(message: str) -> tuple[Assessment | None, str]:
    """Return the last assessment in a message, and the text around them. An invalid one stays in it."""
    last = None
    rest = message
    for found in _IN_MESSAGE.finditer(message):
        if isinstance(assessment := parse_assessment(found["json"].encode()), Assessment):
            last = assessment
            rest = rest.replace(found[0], "", 1).strip()
    return last, rest
