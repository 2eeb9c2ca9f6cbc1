"""Decides what to do if a forge refuses to merge a pull request, and when to try the merge again.

A forge shows most refusals beforehand, so each poll reads whether one still applies. For example, an open
review thread blocks #7. After 45 seconds, #7 leaves the merge queue's chain, and its reviewer is asked to
resolve the thread. The first poll after the thread is resolved clears the refusal, and #7 joins the chain
again.

Other refusals come only in reply to the request to merge. They apply until the head, the checks or the
reviews change, or until a person asks for another try.
"""

import zlib
from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.pull_records import PullObservation
from codeconvoy.schemas.parts.queue_records import MergeAttempt, RefusalKind

REFUSAL_MS = 45_000
"""A forge may lag behind a status or a merge, so a refused one keeps its place for this long."""
_RETRY_MS = 5_000
_LATE_RETRY_MS = 300_000


class RemedyStep(Enum):
    """What the fleet does if a forge refuses to merge a pull request."""

    REPEAT = auto()
    REPEAT_ONCE = auto()
    OTHER_METHOD = auto()
    UPDATE = auto()
    ASK_REVIEWERS = auto()
    ASK_PERSON = auto()


class MergeRemedy(NamedTuple):
    """What the fleet does if a forge refuses a merge, and the advice to a person if that is not enough."""

    step: RemedyStep
    advice: str


REMEDIES: Mapping[RefusalKind, MergeRemedy] = {
    RefusalKind.UNDECIDED: MergeRemedy(RemedyStep.REPEAT, "Wait until the forge is ready"),
    RefusalKind.METHOD: MergeRemedy(RemedyStep.OTHER_METHOD, "Allow that method, or change --merge-method"),
    RefusalKind.OUTDATED: MergeRemedy(RemedyStep.UPDATE, "Merge the base into its branch"),
    RefusalKind.APPROVAL: MergeRemedy(RemedyStep.ASK_REVIEWERS, "Have its latest commit approved"),
    RefusalKind.THREADS: MergeRemedy(RemedyStep.ASK_PERSON, "Resolve the open threads"),
    RefusalKind.SIGNATURES: MergeRemedy(RemedyStep.ASK_PERSON, "Have the rule on signed commits lifted"),
    RefusalKind.RIGHTS: MergeRemedy(RemedyStep.ASK_PERSON, "Let the token merge, or have a person do it"),
    RefusalKind.UNKNOWN: MergeRemedy(RemedyStep.REPEAT_ONCE, "Supply what its page shows as missing"),
}


class MergeRefusal(BadInput):
    """A forge refuses to merge a pull request.

    If `is_reply`, the forge has shown that only in its reply to the request to merge, and not in a poll.
    """

    def __init__(self, kind: RefusalKind, reason: str, *, is_reply: bool = False) -> None:
        super().__init__("pull_request", reason, REMEDIES[kind].advice)
        self.kind = kind
        self.is_reply = is_reply
        self.explanation = f"{reason.rstrip('.')}. {self.remedy}"


def note_attempt(
    earlier: MergeAttempt | None, refusal: MergeRefusal, seen: PullObservation, method: str, now: int
) -> MergeAttempt:
    """Return the record of a refused request to merge."""
    return MergeAttempt(
        first_at=earlier.first_at if earlier else now,
        last_at=now,
        refusal=refusal.reason,
        kind=refusal.kind,
        is_reply=refusal.is_reply,
        circumstances=_digest(seen, method),
    )


def review_attempt(
    attempt: MergeAttempt, shown: MergeRefusal | None, seen: PullObservation, method: str
) -> MergeAttempt | None:
    """Return a refused try to merge, updated by the latest poll; None if the merge may be tried again.

    `shown` is the obstacle to the merge that this poll has found, if any.
    """
    if attempt.circumstances != _digest(seen, method):
        return None
    if shown is None:
        return attempt if attempt.is_reply else None
    # A forge is undecided after each commit of the base.
    if shown.kind is RefusalKind.UNDECIDED:
        return attempt
    is_same_kind = shown.kind is attempt.kind and shown.kind is not RefusalKind.UNKNOWN
    if is_same_kind or shown.reason == attempt.refusal:
        return replace(attempt, refusal=shown.reason, is_reply=False)
    return None  # the new obstacle may be the retest's status, which only a permit to test removes


def is_repeat_due(attempt: MergeAttempt, now: int) -> bool:
    """Return whether it is time to repeat a refused request to merge, although no poll has shown a change."""
    if not attempt.is_reply:
        return False
    lag_end = attempt.first_at + REFUSAL_MS
    step = REMEDIES[attempt.kind].step
    if step is RemedyStep.REPEAT:
        return now >= attempt.last_at + (_RETRY_MS if attempt.last_at < lag_end else _LATE_RETRY_MS)
    return step is RemedyStep.REPEAT_ONCE and attempt.last_at < lag_end <= now


def _digest(seen: PullObservation, method: str) -> int:
    facts = (seen.checks, seen.required, seen.review, seen.rejecters, seen.is_draft, method)
    return zlib.crc32(ascii(facts).encode())
