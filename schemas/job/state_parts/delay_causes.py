"""Causes that keep tasks from being done, and which of them is the most frequent.

Two reasons have one cause if they differ only in figures that change from one time to the next, such as
the seconds until the next attempt.
"""

import re
from collections import Counter
from collections.abc import Iterable

import msgspec

MAX_TROUBLES = 5
"""The number of latest causes of delay that are kept for a task."""

_TIMESTAMP = r"\d{4}-\d\d-\d\d(?:[T ][\d:.,]+(?:Z|[+-]\d\d:?\d\d)?)?|\b\d\d:\d\d:\d\d(?:[.,]\d+)?"
_ID = r"\b[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}\b|\b(?=\w*\d)[0-9a-f]{12,}\b|\b0x[0-9a-f]+\b"
_REQUEST = r"\b(?:req|request|chatcmpl|msg|trace|run)[-_](?=\w*\d)[\w-]{6,}"
_NUMBER = r"(?<![\w.:/@'\"-])\d[\d,]*(?:\.\d+)?"
_UNIT = r"\s?(?:%|(?:ms|µs|us|ns|s|secs?|seconds?|m|mins?|minutes?|h|hours?|[kKMG]i?B|bytes"
_UNIT += r"|times|failures|rounds|tries|attempts|calls|requests|tokens|tasks)\b)"
_STATUS = re.compile(r"[1-5]\d\d")
_VARIES = re.compile(rf"{_TIMESTAMP}|{_ID}|{_REQUEST}|(?P<number>{_NUMBER})(?P<unit>{_UNIT})?(?![\w:])")


class Trouble(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """One cause that kept a task from being done."""

    reason: str
    """The text of the latest report."""
    round: int
    """The last round that had this cause."""
    rounds: int = 1
    """The number of rounds that had this cause."""


def cause_of(reason: str) -> str:
    """Return a reason without the figures that vary, so that equal causes give equal texts.

    A number of three digits without a unit stays: it may be an HTTP status.
    """
    return " ".join(_VARIES.sub(_constant, reason).split())


def _constant(found: re.Match[str]) -> str:
    number = found["number"]
    is_status = number is not None and found["unit"] is None and _STATUS.fullmatch(number)
    if is_status:
        return found[0]
    return "#"


def noted(troubles: tuple[Trouble, ...], reason: str, round_: int) -> tuple[Trouble, ...]:
    """Return a task's causes of delay with `reason` added as the latest one.

    A cause counts once in each round, so a repeated report changes nothing.
    """
    cause = cause_of(reason)
    known = next((trouble for trouble in troubles if cause_of(trouble.reason) == cause), None)
    if known is not None and known.round >= round_:
        return troubles
    others = tuple(trouble for trouble in troubles if trouble is not known)
    if len(others) >= MAX_TROUBLES:
        if others[0].round >= round_:
            return troubles
        others = others[1:]
    return (*others, Trouble(reason=reason, round=round_, rounds=known.rounds + 1 if known else 1))


def most_frequent(reasons: Iterable[str]) -> tuple[str, int]:
    """Return the first reason with the most frequent cause, and its count; ("", 0) if there is none."""
    counted = Counter[str]()
    examples = dict[str, str]()
    for reason in reasons:
        cause = cause_of(reason)
        counted[cause] += 1
        examples.setdefault(cause, reason)
    for cause, count in counted.most_common(1):
        return examples[cause], count
    return "", 0
