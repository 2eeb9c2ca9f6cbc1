"""The state of a plan that is being carried out. The rules are in `job.planning`."""

from collections.abc import Mapping

from codeconvoy.schemas.job.state_parts.features import Part
from codeconvoy.schemas.parts.plan_records import PlanRevision, PlanVerdict, StepStatus


class ProgressMark(Part, frozen=True, kw_only=True):
    """A job's progress at the start of a planner's turn. It shows later whether a revision has helped."""

    changes: int = 0
    """The number of the job's landed changes."""
    rules: int = 0
    """The number of the user's messages to the job. A new one may open a new way."""
    passing: int | None = None
    """The number of passing tests, if the check was failing and has counted them."""

    def is_ahead_of(self, earlier: ProgressMark) -> bool:
        if self.rules > earlier.rules:
            return True
        if self.passing is not None and earlier.passing is not None:
            return self.passing > earlier.passing
        return self.changes > earlier.changes


class Planning(Part, frozen=True, kw_only=True):
    """The state of a running plan: the planner's turns, what it was shown, its revisions and its verdict."""

    turns: tuple[str, ...] = ()
    """The ids of the planner's tasks, also those of earlier jobs, the latest first."""
    turn_count: int = 0
    """The number of turns after the first plan, in this job."""
    is_final: bool = False
    """The latest turn began when no step was left, and no work has begun since."""
    turn_mark: ProgressMark = ProgressMark()
    """The job's progress at the start of the latest turn."""
    marks: tuple[ProgressMark, ...] = ()
    """The `turn_mark` of each revision that has given an agent work."""
    seen_rounds: Mapping[str, int] = {}
    """The steps whose end the planner was shown, by task id, each with its last round."""
    seen_rules: int = 0
    """The number of the user's messages to the job that the planner was shown."""
    seen_sets: tuple[str, ...] = ()
    """The sets whose failed check the planner was shown in its latest turn, until they are sent back."""
    check: str = ""
    """The id of the latest task that checks the result for the planner."""
    written: tuple[str, ...] = ()
    """Digests of the steps and contracts that the planner has written.

    A program that plans only once writes the same plan in each turn. That must not undo the user's edits.
    """
    earlier_steps: tuple[StepStatus, ...] = ()
    """The steps without a task in this job: those that the user has removed, and those of earlier jobs."""
    revisions: tuple[PlanRevision, ...] = ()
    verdict: PlanVerdict | None = None
    """Set when the plan has ended."""
