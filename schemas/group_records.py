"""What users want of a group and its targets, as the logs of its jobs hold it."""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.job_spec import GroupSpec


class TargetRequest(StrEnum):
    """A user's request for a target. The next job serves it, unless it is `STOP` or `DROP`."""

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
    """The same, without a request: a merge has left problems."""
    RETRY = "retry"
    INSTRUCT = "instruct"
    """Take a rule or a changed goal to the authors of finished work."""
    APPLY = "apply"
    """Check and publish finished work with the present options. An agent works only if that fails."""
    UPDATE = "update"
    COUNT = "count"
    """Only run the finder on the base of a target that is done. Neither a check nor an agent runs."""


class WantedVersion(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Identifies the job that a repeated command wants for a target. The highest number applies."""

    number: int = 0
    """0 is the job as it was submitted."""
    goal_since: int = 0
    """The number with which the goal has last changed."""
    wants_pull: bool = False


class StatedCommand(msgspec.Struct, frozen=True, kw_only=True):
    """A `convoy run --each`, without its targets and limits. The highest number applies."""

    number: int = 0
    options: dict[str, str] = {}
    """The values as JSON, by flag. The goal is under `GOAL`."""


class FinishMark(msgspec.Struct, frozen=True, kw_only=True):
    """Marks a job of a finished ticket, whose cost is in the history of its group."""

    number: int
    """The `GroupHistory.number` that has listed the job."""
    state: str
    """The state under which its ticket is counted."""
    revision: str
    """The job is outside the group's working set while it has this revision."""


class GroupHistory(msgspec.Struct, frozen=True, kw_only=True):
    """What a group keeps of the tickets that have left its working set. The highest number applies."""

    number: int = 0
    counts: dict[str, int] = {}
    """The number of those tickets, by state."""
    spent: Amounts = Amounts()
    marks: dict[str, FinishMark] = {}
    """The marks of the jobs that leave with this number, by job."""
    group: GroupSpec | None = None
    """The group's limits at this time. Like the fields below, they may have come from a job that has left."""
    stated_at: int = 0
    command: StatedCommand | None = None
    told: tuple[str, ...] = ()
    is_approved: bool = False
