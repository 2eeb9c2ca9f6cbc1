"""An agent's own assessment of its goal. It is JSON, so that no prose has to be interpreted.

Agents are asked to put it into their last message, which costs no call.
"""

import re
from contextlib import suppress
from enum import StrEnum

import msgspec

from codeconvoy.schemas.text.decoding import from_json

_IN_MESSAGE = re.compile(
    r'^(?:```\w*\n)?[ `]*(?P<json>\{\s*"(?:outcome|caveats|further_work)"\s*:.*?\})[ `]*$(?:\n```$)?',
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


OUTCOME_FIELD = re.compile(rf'`*(?:\{{.*)?"outcome"\s*:\s*"(?:{"|".join(AssessedOutcome)})"')
"""Matches the line of an assessment that has its outcome, but not the example in a prompt that is printed."""


class Assessment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The line of JSON in which an agent reports its outcome and caveats, as in `{"outcome": "done"}`.

    It covers the whole goal, and replaces the assessments of earlier turns.
    """

    outcome: AssessedOutcome
    caveats: tuple[str, ...] = ()
    further_work: tuple[str, ...] | None = None
    """Work that no step of the plan covers; None: as before. Only the agents of steps are told about it."""


def split_assessment(message: str) -> tuple[Assessment | None, str]:
    """Return the last valid JSON assessment in an agent's message, and the message without any valid one."""
    last = None
    rest = message
    for found in _IN_MESSAGE.finditer(message):
        with suppress(msgspec.DecodeError):
            last = from_json(found["json"], type=Assessment)
            rest = rest.replace(found[0], "", 1).strip()
    return last, rest
