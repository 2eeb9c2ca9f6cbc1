"""All errors that codeconvoy raises on purpose.

Every error that codeconvoy raises on purpose is a `ConvoyError`. The command line maps them to
exit codes; the engines map them to "stop", "retry" or "dead letter".
"""

from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from codeconvoy.schemas.events import Usage


class ConvoyError(Exception):
    """Root of every error that codeconvoy raises on purpose."""


class BadInput(ConvoyError):
    """What a user handed in can't be used: names the field, the reason and the remedy."""

    def __init__(self, field: str, reason: str, remedy: str) -> None:
        super().__init__(f"{field}: {reason}. {remedy}")
        self.field, self.reason, self.remedy = field, reason, remedy


class Unavailable(ConvoyError):
    """A service (broker, Redis, model API, git remote) can't be reached or used now."""

    def __init__(self, service: str, reason: str, remedy: str, *, retry_within: float | None = None) -> None:
        super().__init__(f"{service}: {reason}. {remedy}")
        self.service, self.reason, self.remedy = service, reason, remedy
        self.retry_within = retry_within
        """Seconds within which another look is worth it; None: nobody knows."""


class Unlimited(Unavailable):
    """A sandbox can't set one of its limits here."""

    def __init__(self, limits: tuple[str, ...], remedy: str) -> None:
        super().__init__("Sandbox", f"no limit can be set here on: {', '.join(limits)}", remedy)
        self.limits = limits


class Exhausted(Unavailable):
    """The worker's machine has run out of disk space, files, memory or processes. Its tasks are retried."""

    def __init__(self, reason: str) -> None:
        super().__init__("worker's machine", reason, "Free some; the task is tried again")


class AccessDenied(Unavailable):
    """A git remote does not accept the worker's credentials."""

    def __init__(self, reason: str) -> None:
        super().__init__("git remote", reason, "Check git's credentials for it")


class CheckedOut(Unavailable):
    """A branch can't be moved while a work tree is on it. Publishing is retried."""

    def __init__(self, branch: str, place: str) -> None:
        reason = f"{branch!r} is checked out in {place}"
        super().__init__("publishing", reason, "Switch to another branch there", retry_within=3.0)


class Flaw(StrEnum):
    """Why bytes could not be decoded."""

    NO_MARKER = "no_marker"
    TRUNCATED = "truncated"
    TRAILING_BYTES = "trailing_bytes"
    OVERSIZE = "oversize"
    WRONG_TYPES = "wrong_types"
    UNKNOWN_SCHEMA = "unknown_schema"


class Undecodable(ConvoyError):
    """Bytes that are not one whole record of a schema that this version knows.

    Only `Flaw.UNKNOWN_SCHEMA` may be readable by a newer version: it stops the partition. All
    other flaws are garbage for every version: a dead letter.
    """

    def __init__(self, flaw: Flaw, detail: str) -> None:
        super().__init__(f"{flaw}: {detail}")
        self.flaw, self.detail = flaw, detail

    @property
    def is_garbage(self) -> bool:
        """True where no version of codeconvoy could ever read these bytes."""
        return self.flaw is not Flaw.UNKNOWN_SCHEMA


class BusError(ConvoyError):
    """Root of what a bus may raise."""


class Fenced(BusError):
    """Offsets were not committed: their partitions are not this member's any more, or soon may not be."""


class Refused(BusError):
    """The broker will never take a record as it is."""


class PartitionLost(BusError):
    """The stored state of a partition is not this process's own any more: give the partition up."""


class TornState(BusError):
    """The stored fields of a partition do not fit together: somebody else wrote there."""


class AgentError(ConvoyError):
    """An agent could not do its task. `retryable` says whether the same task may be tried again."""

    def __init__(self, reason: str, *, retryable: bool = False, is_answer: bool = False) -> None:
        super().__init__(reason)
        self.reason, self.retryable = reason, retryable
        self.is_answer = is_answer
        """What the agent was asked for was a decision, and this is it: nobody else is asked."""
        self.usage: Usage | None = None
        """What was spent all the same."""


class OverBudget(AgentError):
    """What is left of the job's budget is less than the next model call may cost, and stays so."""


class Unencodable(ConvoyError):
    """A record of our own that no reader would take: it was not written. Never garbage that was read."""


class TooLarge(Unencodable):
    """A record is over its cap, and was not sent."""
