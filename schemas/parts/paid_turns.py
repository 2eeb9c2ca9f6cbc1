"""The reasons for which a coding agent gets a turn, and what turns cost."""

from collections import Counter
from collections.abc import Mapping
from enum import StrEnum

import msgspec

MAX_TURN_PATHS = 20
"""The most files that are named as the cause of one turn."""


class TurnReason(StrEnum):
    """Why a turn is needed."""

    FIRST = "first"
    """The agent begins its task."""
    CONFLICT = "conflict"
    """Others have changed its files, or it would undo their work."""
    CONFIRMATION = "confirmation"
    """It has to read what rules have merged."""
    CHECK = "check"
    """Its edits fail the check, or weaken it."""
    REVIEW = "review"
    """A reviewer or a tester has sent its edits back."""
    OBJECTION = "objection"
    """Its edits have another fault, such as a protected file or a refusal by a hook."""
    MESSAGE = "message"
    """Its user has sent a message or an answer, or it was interrupted for a notice."""
    RESTART = "restart"
    """Its program or worker has failed, or its round was stopped."""
    HELPER = "helper"
    """It plans, reviews or tests, and is no goal's author."""


class TurnCause(msgspec.Struct, frozen=True):
    """The reason for an agent's turn, with the files in which its edits have conflicted with others."""

    reason: TurnReason
    paths: tuple[str, ...] = ()


class TurnCosts(msgspec.Struct, frozen=True, kw_only=True):
    """The cost of a task's or a job's turns in billionths of a dollar, by `TurnReason`."""

    calls: Mapping[str, int] = {}
    expired_caches: Mapping[str, int] = {}
    """The part of `calls` that was paid because a cache had expired while the fleet waited."""

    def __add__(self, other: TurnCosts) -> TurnCosts:
        return TurnCosts(
            calls=dict(Counter(self.calls) + Counter(other.calls)),
            expired_caches=dict(Counter(self.expired_caches) + Counter(other.expired_caches)),
        )
