"""All errors that codeconvoy raises on purpose.

The command line maps them to exit codes; the engines map them to "stop", "retry" or "dead letter".
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

lazy from codeconvoy.schemas.events import Usage


class ConvoyError(Exception):
    """Root of every error that codeconvoy raises on purpose."""


class BadInput(ConvoyError):
    """A user's input can't be used. Names the field, the reason and the remedy."""

    def __init__(self, field: str, reason: str, remedy: str, *, on_board: str = "") -> None:
        super().__init__(f"{field}: {reason}. {remedy}")
        self.field = field
        self.reason = reason
        self.remedy = remedy
        self.on_board = on_board
        """Replaces `remedy` on the board, which has buttons instead of flags."""


class NeedsField(BadInput):
    """A field of a job works only together with another one, which is not set."""

    def __init__(self, field: str, reason: str, *, needed: str) -> None:
        super().__init__(field, reason, f"Set {needed}, too")
        self.needed = needed


class NoAccess(BadInput):
    """A git host or a forge refuses this worker, or the worker has no token. Others may have access."""


class DoubtfulRefusal(NoAccess):
    """A git host refuses access, but perhaps only because it is restarting or has a full disk."""


class SetupProblem(NamedTuple):
    """A mistake in a machine's setup that is reported as a warning, and stops nothing."""

    cause: str
    remedy: str

    def __str__(self) -> str:
        return f"{self.cause}. {self.remedy}"


class Unavailable(ConvoyError):
    """A service (broker, Redis, model API, git remote) can't be reached or used now."""

    def __init__(self, service: str, reason: str, remedy: str, *, retry_within: float | None = None) -> None:
        super().__init__(f"{service}: {reason}. {remedy}")
        self.service = service
        self.reason = reason
        self.remedy = remedy
        self.retry_within = retry_within
        """Seconds within which a retry may succeed; None if unknown."""
        self.retry_after: float | None = None
        """Seconds that the service has asked to wait; None if it gave no time."""


class Forbidden(Unavailable):
    """The broker's ACLs or policies forbid a request, so repeating it does not help."""


class TooManyJobs(Unavailable):
    """The fleet can't start a job by itself yet, because the owner has reached CONVOY_MAX_OPEN_JOBS."""

    def __init__(self, owner: str) -> None:
        super().__init__("fleet", f"{owner!r} has reached CONVOY_MAX_OPEN_JOBS", "See: convoy jobs")


class NotStarted(Unavailable):
    """Work could not start on this worker. Another worker shows whether the fault is this one's."""


class GitUnavailable(Unavailable):
    """git, a repository or a forge has failed in a way that may be permanent."""


class Relocated(Unavailable):
    """A task leaves this worker, so that another one repeats a step that has failed."""

    def __init__(self, step: str, reason: str) -> None:
        super().__init__(step, reason, "It is tried on another worker")


class CacheEmptied(Unavailable):
    """Files that a running task uses were removed from the worker's cache."""

    def __init__(self) -> None:
        super().__init__("cache", "it was emptied during the task", "The task is tried again")


class NoSandbox(NotStarted):
    """This machine can't make a sandbox."""

    def __init__(self, reason: str, remedy: str) -> None:
        super().__init__("Sandbox", reason, remedy)


class Unlimited(NoSandbox):
    """A sandbox can't set one of its limits here."""

    def __init__(self, limits: tuple[str, ...], remedy: str) -> None:
        super().__init__(f"no limit can be set here on: {', '.join(limits)}", remedy)
        self.limits = limits


class ServiceFailed(NotStarted):
    """One of a job's services has not started in a sandbox, or has ended there. No agent is at fault."""

    def __init__(self, name: str, what: str, log: str = "") -> None:
        self.cause = f"service {name!r} {what}"
        """The reason without the log."""
        remedy = f"Correct services.{name}, or install its server; `convoy shell` starts it the same way"
        reason = f"{self.cause}. Its log:\n{log}" if log else self.cause
        super().__init__("Sandbox", reason, remedy)


class Exhausted(Unavailable):
    """The worker's machine has run out of disk space, files, memory or processes. Its tasks are retried."""

    def __init__(self, reason: str) -> None:
        super().__init__("worker's machine", reason, "Free some; the task is tried again")


class Paused(Unavailable):
    """A task has to wait for something that may take hours, such as free disk space.

    The wait counts against no deadline.
    """

    seconds: float = float("inf")
    """The seconds until the pause ends, if that is known."""


class Outage(Paused):
    """A git host, a forge or a package index is unavailable. The work waits for it, and holds no slot."""

    SHORT_PATIENCE = 45.0
    """The `patience` with an address or a command that has never worked, and may be mistyped."""
    patience = 3600.0
    """The seconds after which a waiting task fails."""
    is_known = True
    """False if no job has reached the address yet."""

    def __init__(self, service: str, reason: str, remedy: str, *, retry_within: float | None = 15.0) -> None:
        super().__init__(service, reason, remedy, retry_within=retry_within)


class Unreachable(Outage):
    """A git host or a forge can't be reached. A wrong address looks the same."""


class NoAnswer(Unreachable):
    """A request to a git host or a forge has timed out."""


class RateLimited(GitUnavailable):
    """A forge has asked for a wait of some seconds."""

    def __init__(self, service: str, reason: str, seconds: float) -> None:
        super().__init__(service, reason, f"Wait {seconds:.0f} s", retry_within=seconds)
        self.seconds = seconds


class GateQueueFull(Unavailable):
    """A task that may not start yet leaves its slot to another job."""

    def __init__(self) -> None:
        super().__init__("gate", "the job's changes fill its queue", "Other jobs go first", retry_within=0.0)


class DiskFull(Paused):
    """A disk that the fleet writes to is full, or nearly so."""

    def __init__(self, reason: str) -> None:
        super().__init__("Disk", reason, "No agent starts until you make room", retry_within=5.0)


class CeilingReached(Paused):
    """A model call would exceed one of the operator's daily limits on spending.

    The task waits and keeps checking, since the operator may raise the limit.
    """

    def __init__(self, reason: str, remedy: str, seconds: float) -> None:
        super().__init__("ceiling", reason, remedy, retry_within=min(seconds, 15.0))
        self.seconds = seconds


class AccessDenied(GitUnavailable):
    """A git remote does not accept the worker's credentials."""

    def __init__(self, reason: str) -> None:
        super().__init__("git remote", reason, "Check git's credentials for it")


class CheckedOut(Unavailable):
    """A branch can't be moved while a work tree is on it. Publishing is retried."""

    def __init__(self, branch: str, place: str) -> None:
        reason = f"{branch!r} is checked out in {place}"
        super().__init__("publishing", reason, "Switch to another branch there", retry_within=3.0)


class Flaw(StrEnum):
    """The reason why bytes could not be decoded."""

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
        self.flaw = flaw
        self.detail = detail

    @property
    def is_garbage(self) -> bool:
        """Whether no version of codeconvoy could read these bytes."""
        return self.flaw is not Flaw.UNKNOWN_SCHEMA


class BusError(ConvoyError):
    """Root of the errors that a bus raises."""


class Fenced(BusError):
    """Offsets were not committed, because this member has lost their partitions or may soon lose them."""


class Refused(BusError):
    """The Kafka broker rejects a record permanently, so sending the same record again can't help."""


class ReadDenied(BusError):
    """The broker's ACLs do not let this process read a topic."""


class PartitionLost(BusError):
    """Another process owns the stored state of a partition now. This process must release the partition."""


class TornState(BusError):
    """The stored fields of a partition are inconsistent, because another client has written to them."""


class AgentError(ConvoyError):
    """An agent could not do its task. If `retryable` is true, the task may be tried again."""

    def __init__(self, reason: str, *, retryable: bool = False, is_answer: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.retryable = retryable
        self.is_answer = is_answer
        """The error is the agent's decision, so no other provider is asked."""
        self.usage: Usage | None = None
        """The cost of the model calls before the error."""
        self.failed_turns = 0
        """The turns before the error after which the check has sent the edits back."""


class CheckStillFails(AgentError):
    """An agent has used up its turns, and the check fails with its edits."""

    def __init__(self, reason: str, cause: str, failed_tests: Sequence[str]) -> None:
        super().__init__(reason, retryable=True)
        self.cause = cause
        self.failed_tests = failed_tests


class FilesNotMerged(AgentError):
    """A strategy can't merge some files. Each of the `failures` is a path and a reason."""

    def __init__(self, *failures: tuple[str, str]) -> None:
        super().__init__("; ".join(f"{path}: {reason}" for path, reason in failures))
        self.paths = tuple(dict(failures))


class MergeNotConfirmed(FilesNotMerged):
    """The files merge, but both sides have changed the same functions, so the author must read the merge."""


class OverBudget(AgentError):
    """The rest of the job's budget can never cover the next model call."""

    def __init__(
        self,
        reason: str,
        *,
        retryable: bool = False,
        is_answer: bool = False,
        ceiling: str = "",
        group_usd: float = 0.0,
    ) -> None:
        super().__init__(reason, retryable=retryable, is_answer=is_answer)
        self.ceiling = ceiling
        """The operator's setting that has refused the call; empty if a budget has."""
        self.group_usd = group_usd
        """The amount of the group's budget, if that has refused the call."""


class Unencodable(ConvoyError):
    """A record was not written, because no reader would accept it."""


class TooLarge(Unencodable):
    """A record is over its cap, and was not sent."""


class InvalidReport(ConvoyError):
    """A file is not a JUnit report, or exceeds a limit."""


class UnreadableFinder(ConvoyError):
    """A campaign's finder has crashed, or its output can't be read. Its problems are unknown."""

    def __init__(self, reason: str, remedy: str = "Try the command with `convoy shell`") -> None:
        super().__init__(f"{reason}. {remedy}")
        self.reason = reason
        self.remedy = remedy
