"""Decides whether a task's work, its worker or a service is to blame for a failure, and how long to wait.

That decides whether the task fails, moves to another worker, or waits. All functions here are pure.

`owners_of` decides by the type of an error. A failed command has no type. So `judge_download` first checks
the evidence of `InstallOutages` for an outage, and `owner_of_command` then decides by the exit status, and by
the programs that other workers have. `judge_wait` ends a wait, which `OutageLimit` times.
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
    """The party to blame for a task's failure: the work, the worker's machine, or an outside service."""

    WORK = auto()
    """The task's round ends."""
    WORKER = auto()
    """The task moves to another worker."""
    SERVICE = auto()
    """The task waits."""


class FailureOwners(NamedTuple):
    """Who is blamed for a failure at `first`, and who at `last`, if no other worker does better."""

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
    """Return whether the worker or the work is first blamed for a failed check, `prepare`, hook or finder.

    A run without the change can't clear the worker, since only the change may need the missing tool.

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
    """What a task does after a failure that may be an outage: fail, repeat, wait, or stop waiting."""

    FAILED = auto()
    """The failure counts."""
    REPEAT = auto()
    """Nothing shows an outage, but one may just have ended."""
    WAIT = auto()
    LASTING_OUTAGE = auto()
    """The wait is over. The failure is not held against the work."""


class OutageSign(NamedTuple):
    """Evidence of an outage: the install also fails at the base commit, or a connection fails."""

    description: str
    seconds: float
    """How long it has lasted."""
    is_known: bool
    """The command or the address is known to be right."""


def judge_download(sign: OutageSign | None, *, may_repeat: bool) -> FailureVerdict:
    """Decide whether a task waits, repeats or fails after a command that uses the network has failed.

    With a `sign` of an outage, the task waits for a limited time. Without one, the command is repeated if it
    `may_repeat`, and otherwise its failure counts.
    """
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
    """Decide whether a task keeps waiting for a service that has been failing with `error` for `seconds`.

    A task that must not pause fails at once.
    """
    if not may_pause:
        return FailureVerdict.FAILED
    patience = error.patience if isinstance(error, Outage) and error.is_known else Outage.SHORT_PATIENCE
    if seconds < patience:
        return FailureVerdict.WAIT
    return FailureVerdict.LASTING_OUTAGE
