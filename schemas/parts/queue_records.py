"""The part of a pull request's record from which the merge queue of its base is derived."""

from enum import StrEnum

import msgspec


class _QueueRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Base of these records: immutable, by keyword only."""


class PullAcceptance(_QueueRecord, frozen=True, kw_only=True):
    """An approval, a bare `/convoy merge` or a `convoy pr merge`, by a person with write access."""

    key: str
    """Differs from one review, comment or command to the next."""
    by: str
    head: str = ""
    """The commit that the person has seen; empty if the forge does not record that."""
    is_command: bool = False


class MergeWish(_QueueRecord, frozen=True, kw_only=True):
    """A running `convoy pr merge`, which asks the merge queue to merge a pull request."""

    acceptance: PullAcceptance
    base: str
    """The name of the base branch that the user has seen."""
    until: int
    """The command renews this time while it waits, so one that was killed holds up nobody for long."""


class RefusalKind(StrEnum):
    """The cause for which a forge refuses a merge."""

    UNKNOWN = "unknown"
    UNDECIDED = "undecided"
    """The forge is still processing a push or another merge."""
    METHOD = "method"
    OUTDATED = "outdated"
    APPROVAL = "approval"
    THREADS = "threads"
    SIGNATURES = "signatures"
    RIGHTS = "rights"


class MergeAttempt(_QueueRecord, frozen=True, kw_only=True):
    """The fleet's tries to have the forge merge or enqueue a pull request, with the forge's refusal, if any.

    It covers the present head, since its latest acceptance.
    """

    first_at: int
    last_at: int
    refusal: str = ""
    """Empty if the forge has added it to its own queue."""
    kind: RefusalKind = RefusalKind.UNKNOWN
    is_reply: bool = False
    """Only the reply to the merge has shown the refusal, so no poll shows its end."""
    circumstances: int = 0
    """A checksum of the checks, the reviews and the wanted method at the time of the refusal."""


class ForgeQueue(_QueueRecord, frozen=True, kw_only=True):
    """The forge's own merge queue or merge train on the base of a pull request."""

    has_pull: bool = False
    removal: str = ""
    """The reason why the forge has last removed the pull request, if it gives one."""


class QueuedHead(_QueueRecord, frozen=True, kw_only=True):
    """A pull request that is to be merged before another one."""

    number: int
    head: str


class QueueNeed(StrEnum):
    """What a pull request needs from the merge queue next: a test, an update, its merge, or nothing."""

    NOTHING = "nothing"
    """It waits for a person, an agent or CI."""
    TEST = "test"
    """People merge it, and want a verdict on the base alone."""
    UPDATE = "update"
    MERGE = "merge"
    ENQUEUE = "enqueue"
    """The forge's own queue tests and merges it."""


class PullEntry(_QueueRecord, frozen=True, kw_only=True):
    """A pull request's entry in the merge queue of its base. A time is 0 if its event does not apply."""

    number: int
    base: str = ""
    """The name of its base branch."""
    head: str = ""
    ended_jobs: int = 0
    """The number of its jobs that had ended. Any further job outdates the need."""
    need: QueueNeed = QueueNeed.NOTHING
    is_ready: bool = False
    """It is finished and green, so only people and the queue are left."""
    files: tuple[int, ...] = ()
    """The checksums of the paths that it changes."""
    is_related_to_all: bool = False
    """Any merge outdates it, or it changes too many files to list them."""
    fits: tuple[str, ...] = ()
    """The heads of related pull requests with which git merges it cleanly."""
    failed_behind: tuple[int, ...] = ()
    """The pull requests that were ahead of it in a retest that it has not passed."""
    accepted_at: int = 0
    """Its first acceptance, if it is accepted now or was until its update."""
    asked_at: int = 0
    """The latest `/convoy merge` or `convoy pr merge`."""
    updated_at: int = 0
    """The start of the update with which it waits."""
    joined_at: int = 0
    """The time when it joined the chain."""
    conflict_at: int = 0
    """Since when it has needed an update before its review, with `--merge`."""
