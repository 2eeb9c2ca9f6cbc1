"""The record of a group, and what users want of its targets. The rules are in `schemas.group`."""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.job_spec import GroupSpec


class TargetRequest(StrEnum):
    """A user's request for a group's target. Except for `STOP` and `DROP`, its next job fulfils it."""

    NONE = "none"
    LOOK = "look"
    """Run the finder on the base again, if the target is done."""
    RETRY = "retry"
    """Continue unfinished work, or else `LOOK`."""
    UPDATE = "update"
    """Merge the base into the work, or else `LOOK`."""
    SERVED = "served"
    """The request has needed no job."""
    STOP = "stop"
    """Start nothing until the next request."""
    DROP = "drop"
    """Start and push nothing until a person submits a job for this very target."""


class StartCause(StrEnum):
    """The reason why the fleet starts a job for a target."""

    AFRESH = "afresh"
    """Begin at the base, in a new workspace."""
    AFTER_MERGE = "after_merge"
    """Like `AFRESH`, but without a user's request: a merge has left problems."""
    RETRY = "retry"
    INSTRUCT = "instruct"
    """Take a rule or a changed goal to the authors of finished work."""
    APPLY = "apply"
    """Check and publish finished work with the present options. An agent works only if that fails."""
    UPDATE = "update"
    COUNT = "count"
    """Only run the finder on the base of a target that is done. Neither a check nor an agent runs."""


class WantedVersion(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The version of a target's options, which rises when a repeated `convoy run --each` changes them.

    Among the target's jobs, the highest `number` applies.
    """

    number: int = 0
    """0 is the job as it was submitted."""
    goal_since: int = 0
    """The number with which the goal has last changed."""
    wants_pull: bool = False


class StatedCommand(msgspec.Struct, frozen=True, kw_only=True):
    """The goal and the options of a group's `convoy run --each`, without its targets and limits.

    Of several such records, the one with the highest `number` applies.
    """

    number: int = 0
    options: dict[str, str] = {}
    """The values as JSON, by flag. The goal is under `GOAL`."""


class FinishMark(msgspec.Struct, frozen=True, kw_only=True):
    """Marks a job whose cost was added to its group's totals, so that it is not counted twice."""

    number: int
    """The `GroupTotals.number` that has listed the job."""
    state: str
    """The state under which its ticket is counted."""
    revision: str
    """The job is outside the group's working set while it has this revision."""
    submitted_at: int | None = None
    """Set if the job is being erased, since a later job can get the same id."""


class GroupTotals(msgspec.Struct, frozen=True, kw_only=True):
    """The cost of a group's finished tickets and erased jobs, and the number of these tickets by state.

    Of several such records, the one with the highest `number` applies.
    """

    number: int = 0
    spent: Amounts = Amounts()
    counts: dict[str, int] = {}
    """The number of tickets, by state."""
    marks: dict[str, FinishMark] = {}
    """The counted jobs whose own logs don't show that, by id."""
    has_tickets: bool = False
    piloted: tuple[str, ...] = ()
    """Digests of the erased targets that had work while the pilot was not approved."""


class UnusableTargets(msgspec.Struct, frozen=True, kw_only=True):
    """The targets of a group for which a command could submit no job, with the reasons.

    Of several such records, the one with the highest `number` applies.
    """

    number: int = 0
    reasons: dict[str, str] = {}


class GroupRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The facts about a group that belong to none of its jobs. `schemas.group.fold` explains them."""

    limits: GroupSpec | None = None
    stated_at: int = 0
    """The version of `limits`: a submission's time, or one more than the version that a user has changed."""
    told: tuple[str, ...] = ()
    """The rules that finished work has to follow, too."""
    command: StatedCommand | None = None
    """None if a producer or an earlier version has made the group."""
    is_approved: bool = False
    """A person has approved the pilot."""
    unusable: UnusableTargets = UnusableTargets()
    totals: GroupTotals = GroupTotals()
    settled: str = ""
    """The revision of the record for which the fleet has found nothing to do."""


class GroupHistory(msgspec.Struct, frozen=True, kw_only=True):
    """A group's totals and limits, as one of its jobs holds them. Only logs from before 0.8.0 have it."""

    number: int = 0
    counts: dict[str, int] = {}
    spent: Amounts = Amounts()
    marks: dict[str, FinishMark] = {}
    group: GroupSpec | None = None
    stated_at: int = 0
    command: StatedCommand | None = None
    told: tuple[str, ...] = ()
    is_approved: bool = False
