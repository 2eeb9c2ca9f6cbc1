"""Why a job was started. It is derived from the job's `retry`, and is never stored."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class JobPurpose:
    """The kind of a job; by default, new work. Kinds combine: the retry of an update is still an update."""

    is_retry: bool = False
    """The job finishes what one ended job has left."""
    is_follow_up: bool = False
    """The job goes on with finished work: after a message to its agents, or to update it."""
    is_update: bool = False
    """The job has no tasks of its own, and brings a result up to the tip of its ref."""
    is_upkeep: bool = False
    """The fleet has started the job, to look after a pull request."""
    is_resumption: bool = False
    """A user has taken up one target of a group again."""

    @property
    def is_continuation(self) -> bool:
        """Whether the job inherits the work, the owner and the settings of earlier jobs."""
        return self.is_retry or self.is_follow_up

    @property
    def is_restart(self) -> bool:
        """Whether a user has started a group's target afresh, without its earlier work."""
        return self.is_resumption and not self.is_continuation
