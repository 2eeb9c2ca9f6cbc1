"""Decides whose a failure is, and how long a task waits for a service. Pure.

`owners_of` decides by the type of an error. A failed command has no type, so `judge_download` first decides
by the evidence of `InstallOutages`. `judge_wait` ends a wait, which `OutageLimit` times.
`owner_of_command` then decides by its exit status, and by the programs that other workers have.
"""

from enum import Enum, auto
from typing import NamedTuple

from codeconvoy.schemas.errors import (
    AgentError,
    BadInput,
    DiskFull,
    DoubtfulRefusal,
    Exhausted,
    GitUnavailable,
    NoAccess,
    NotStarted,
    Outage,
    Unavailable,
)
from codeconvoy.schemas.job.work_kinds import WorkRules
from codeconvoy.workers.llm.provider import CallFailed, Failure

DOWNLOAD_PATIENCE = 1800.0
"""The longest wait. It is shorter than for a host, since a withdrawn package looks like an outage."""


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
        case CallFailed() if lacks_model_access(error):
            return FailureOwners(FailureOwner.WORKER, FailureOwner.WORK)
        case AgentError() | BadInput() if kind.is_shared:
            return FailureOwners(FailureOwner.SERVICE, FailureOwner.SERVICE)
    return FailureOwners(FailureOwner.WORK, FailureOwner.WORK)


def owner_of_command(*, is_unstarted: bool, lacks_programs: bool) -> FailureOwner:
    """Return the first suspect for a failed check, `prepare`, hook or finder.

    A control run can't clear the worker, since only the change may need a tool.

    Args:
        is_unstarted: the exit status or a stand-in shows that a program could not start.
        lacks_programs: a worker that can still be tried has a program that this one lacks.
    """
    if is_unstarted or lacks_programs:
        return FailureOwner.WORKER
    return FailureOwner.WORK


def lacks_model_access(error: Exception) -> bool:
    """Return whether a call has failed for want of a key or a connection, which another worker may have."""
    return isinstance(error, CallFailed) and (error.failure is Failure.KEY or error.is_unreachable)


class FailureVerdict(Enum):
    """The consequence of a failure that may be a service's."""

    FAILED = auto()
    """The failure counts."""
    REPEAT = auto()
    """Nothing shows an outage, but one may just have ended."""
    WAIT = auto()
    LASTING_OUTAGE = auto()
    """The wait is over. The failure is not held against the work."""


class OutageSign(NamedTuple):
    """A failure that the work does not explain: of the base commit's install, or of a connection."""

    description: str
    seconds: float
    """How long it has lasted."""
    is_known: bool
    """The command or the address is known to be right."""


def judge_download(sign: OutageSign | None, *, may_repeat: bool) -> FailureVerdict:
    """Judge a failed command that has used the network."""
    if sign is not None:
        patience = DOWNLOAD_PATIENCE if sign.is_known else Outage.SHORT_PATIENCE
        if sign.seconds < patience:
            return FailureVerdict.WAIT
        if sign.is_known:
            return FailureVerdict.LASTING_OUTAGE
    if may_repeat:
        return FailureVerdict.REPEAT
    return FailureVerdict.FAILED


def judge_wait(error: Outage | DoubtfulRefusal, seconds: float, *, may_pause: bool) -> FailureVerdict:
    """Judge an error that a task has met for some seconds."""
    if not may_pause:
        return FailureVerdict.FAILED
    patience = error.patience if isinstance(error, Outage) and error.is_known else Outage.SHORT_PATIENCE
    if seconds < patience:
        return FailureVerdict.WAIT
    return FailureVerdict.LASTING_OUTAGE
