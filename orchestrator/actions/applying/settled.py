"""Refuses to apply or push a result branch that does not yet reflect the user's drop or restore of a goal."""

from collections.abc import Iterable

from codeconvoy.orchestrator.views.titles import goal_title, quoted_titles
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.result.goals import authors_of_changes
from codeconvoy.workers.result.ledger import ResultLedger


def check_settled(ledger: ResultLedger, job_id: str, jobs: Iterable[JobState]) -> None:
    """Raise `BadInput` if a result branch still has a dropped goal, or lacks a restored one."""
    update = f"convoy update {job_id}"
    titles = {task_id: goal_title(author.task) for task_id, author in authors_of_changes(jobs).items()}
    if dropped := [titles.get(change.task_id, change.summary) for change in ledger.open_drops]:
        reason = f"it still has {quoted_titles(dropped)}, which you have dropped"
        raise BadInput("result", reason, f"Wait until the drop is checked. If that has ended, run `{update}`")
    if restored := [titles.get(change.task_id, change.summary) for change in ledger.unsettled]:
        raise BadInput("result", f"it still lacks {quoted_titles(restored)}", f"Run `{update}` first")
