"""Decides who has to act next on a pull request, for its job and for its group."""

from enum import StrEnum

from codeconvoy.schemas.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord


class PullTurn(StrEnum):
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
        return {PullTurn.USER: "yours", PullTurn.CI: "CI's"}.get(self, f"the {self}'s")


def decide_turn(record: PullRecord) -> PullTurn | None:
    """Return None if the pull request has ended, or its state is unknown."""
    report = record.report
    if report.is_queued:
        return PullTurn.FLEET
    match report.stage:
        case PullStage.MERGED | PullStage.CLOSED | PullStage.UNKNOWN if not report.is_refused:
            return None
        case PullStage.CI:
            return PullTurn.CI
        case PullStage.FIX | PullStage.CONFLICT if record.running or record.upkeep:
            return PullTurn.FLEET
        case PullStage.REVIEW if not (report.seen and report.seen.is_draft):
            return PullTurn.REVIEWER
    return PullTurn.USER
