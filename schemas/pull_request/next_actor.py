"""Decides who has to act next on a pull request, for its job and for its group."""

from enum import StrEnum

from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord


class PullActor(StrEnum):
    """Who has to act next on a pull request."""

    USER = "user"
    """The user, or a colleague who may push and merge."""
    REVIEWER = "reviewer"
    """A reviewer."""
    CI = "ci"
    """The checks on the forge."""
    FLEET = "fleet"
    """The fleet and its agents."""

    @property
    def phrase(self) -> str:
        return {PullActor.USER: "you", PullActor.CI: "CI"}.get(self, f"the {self}")


def decide_next_actor(record: PullRecord) -> PullActor | None:
    """Return who has to act next on a pull request; None if it has ended, or its state is unknown."""
    report = record.report
    if report.is_queued:
        return PullActor.FLEET
    match report.stage:
        case PullStage.MERGED | PullStage.CLOSED | PullStage.UNKNOWN if not report.is_refused:
            return None
        case PullStage.CI:
            return PullActor.CI
        case PullStage.FIX | PullStage.CONFLICT if record.running or record.upkeep:
            return PullActor.FLEET
        case PullStage.REVIEW if not (report.seen and report.seen.is_draft):
            return PullActor.REVIEWER
    return PullActor.USER
