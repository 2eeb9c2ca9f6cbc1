"""Decides whose a task's failure is, by the type of its error. Pure."""

from enum import Enum, auto
from typing import NamedTuple

from codeconvoy.schemas.errors import (
    AgentError,
    BadInput,
    DiskFull,
    Exhausted,
    GitUnavailable,
    NoAccess,
    NotStarted,
    Outage,
    Unavailable,
)
from codeconvoy.schemas.job.work_kinds import WorkRules
from codeconvoy.workers.llm.provider import CallFailed, Failure


class FailureOwner(Enum):
    """The party that has to mend a failure."""

    WORK = auto()
    """The task's round ends."""
    WORKER = auto()
    """The task moves to another worker."""
    SERVICE = auto()
    """The task waits."""


class FailureOwners(NamedTuple):
    """The owner that is suspected first, and the one that remains if no other worker does better."""

    first: FailureOwner
    last: FailureOwner


def owners_of(error: Exception, kind: WorkRules) -> FailureOwners:
    # Such work has no round of its own to lose.
    lasting = FailureOwner.SERVICE if kind.continues_round or kind.is_shared else FailureOwner.WORK
    match error:
        case Outage() | DiskFull() | Exhausted():  # one host's broken network looks like an outage
            return FailureOwners(FailureOwner.WORKER, FailureOwner.SERVICE)
        case NotStarted() | GitUnavailable():
            return FailureOwners(FailureOwner.WORKER, lasting)
        case Unavailable():
            return FailureOwners(FailureOwner.SERVICE, FailureOwner.SERVICE)
        case OSError() | NoAccess() if kind.is_shared:
            return FailureOwners(FailureOwner.WORKER, FailureOwner.SERVICE)
        case OSError() | NoAccess():
            return FailureOwners(FailureOwner.WORKER, FailureOwner.WORK)
        case CallFailed() if error.failure is Failure.KEY or error.is_unreachable:
            return FailureOwners(FailureOwner.WORKER, FailureOwner.WORK)
        case AgentError() | BadInput() if kind.is_shared:
            return FailureOwners(FailureOwner.SERVICE, FailureOwner.SERVICE)
    return FailureOwners(FailureOwner.WORK, FailureOwner.WORK)
