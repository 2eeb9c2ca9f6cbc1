"""Records when and why a job's `prepare` command runs."""

from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.job.state import PrepareRun
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import TaskDelayed

KEPT_RUNS = 20


def on_preparing(step: Step, fact: TaskDelayed) -> None:
    """Add a run to the job. A repeated fact counts once."""
    runs, reason = step.job.prepare_runs, fact.reason[:MAX_CAUSE_CHARS]
    if not any((run.task_id, run.round, run.reason) == (fact.task_id, fact.round, reason) for run in runs):
        number = runs[-1].number + 1 if runs else 1
        run = PrepareRun(number=number, task_id=fact.task_id, round=fact.round, reason=reason)
        step.change(prepare_runs=(*runs, run)[-KEPT_RUNS:])
