"""What users want of a group and its targets, as the logs of its jobs hold it."""

from enum import StrEnum

import msgspec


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
