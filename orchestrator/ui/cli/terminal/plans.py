"""Formats the plan of a job: before it starts, and as the planner revises it."""

from collections.abc import Iterator

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.views.jobs.plan import PlanView, describe_revision, plan_of
from codeconvoy.schemas.job.state import JobState

_CONTRACT_LINES = 10


def overview_lines(plan: PlanView, source: str) -> Iterator[str]:
    """Yield the order of the steps, the start of the contract, and the planner's doubts.

    `source` names the command or file that has the whole contract.
    """
    yield from map(plain, plan.order)
    if lines := [line for line in plan.contract.splitlines() if line.strip()]:
        yield "Every step gets this contract:"
        yield from (f"  {plain(line)}" for line in lines[:_CONTRACT_LINES])
        if rest := lines[_CONTRACT_LINES:]:
            yield f"  … {counted(len(rest), 'more line')}: {plain(source)}"
    if plan.doubts:
        yield "The planner writes:"
        yield from (f"  {plain(line)}" for line in plan.doubts.splitlines())


def plan_notices(before: JobState | None, job: JobState) -> Iterator[str]:
    """Yield the lines on what is new in a job's plan since the state `before`.

    A new plan gets an overview, unless it waits for the user's approval, which shows it anyway. Each new
    revision gets a line.
    """
    if job.spec is None or job.spec.plan_only or (plan := plan_of(job)) is None:
        return
    earlier = plan_of(before) if before else None
    if earlier is None and not job.waiting_planner:
        source = f"convoy plan --job {job.job_id[:SHORT_ID]}" if job.planned else "see the job file"
        yield from overview_lines(plan, source)
    for revision in plan.revisions[len(earlier.revisions) if earlier else 0 :]:
        yield plain(describe_revision(revision))
