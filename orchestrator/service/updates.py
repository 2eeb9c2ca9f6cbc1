"""Derives the updates for a job's submitter from the job's states before and after a fact.

They are outputs of the orchestrator's fold. So a crash repeats them with the same ids, and a rebuild, which
folds without outputs, announces nothing.
"""

from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from codeconvoy.orchestrator.views.jobs.attempts import attempts_of
from codeconvoy.orchestrator.views.jobs.goals import NOT_PUBLISHED, GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import has_plan
from codeconvoy.orchestrator.views.jobs.public_states import result_state_of
from codeconvoy.orchestrator.views.needs_person.person_requests import (
    PersonRequest,
    request_of_pilot,
    request_of_task,
)
from codeconvoy.schemas import ids
from codeconvoy.schemas.job.cost import job_cost
from codeconvoy.schemas.job.scheduling.plan_steps import MAX_DETAIL_CHARS, steps_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.job_updates import (
    GoalOutcome,
    GoalsListed,
    JobEnded,
    JobUpdate,
    PersonNeeded,
    PlanJudged,
    PlanRevised,
    PullChanged,
    PullOutcome,
    StepEnded,
    StepPlanned,
)
from codeconvoy.schemas.parts.pull_records import PullReport

MAX_GOALS_BYTES = 700_000
"""The size of the goals in one record, which stays below Kafka's default limit with the other fields."""
MAX_TEXT_CHARS = 30_000
MAX_LINE_CHARS = 500


def updates_between(before: JobState, after: JobState) -> Iterator[JobUpdate]:
    """Yield the changes of a plan, new requests to a person, the job's end, and changes of its pull request.

    A migrated job has no updates.
    """
    if before.spec is None or after.spec is None:
        return
    if before.ended:
        yield from _updates_of_pull_request(before.pull.report, after, after.spec)
        return
    if has_plan(after):
        yield from _updates_of_plan(before, after, after.spec)
    for request in _new_requests(before, after):
        yield PersonNeeded(
            **_common_fields(after, after.spec, request.key),
            kind=request.kind,
            goal_id=request.goal_id,
            text="\n\n".join(filter(None, (request.summary, *request.details)))[:MAX_TEXT_CHARS],
            replies=request.replies,
            commands=request.commands,
        )
    if after.ended:
        yield from _updates_of_end(after, after.spec)


def _common_fields(job: JobState, spec: JobSpec, subject: str) -> dict[str, Any]:
    return {
        "id": ids.derived("update", job.job_id, subject),
        "job_id": job.job_id,
        "owner": spec.owner,
        "labels": spec.labels,
        "timestamp": job.updated_at,
    }


def _new_requests(before: JobState, after: JobState) -> Iterator[PersonRequest]:
    if (request := request_of_pilot(after)) and not request_of_pilot(before):
        yield request
    for was, now in after.tasks.changed_since(before.tasks).values():
        if now is not None and (request := request_of_task(after, now)):
            earlier = request_of_task(after, was) if was else None
            if earlier is None or earlier.key != request.key:
                yield request


def _updates_of_plan(before: JobState, job: JobState, spec: JobSpec) -> Iterator[JobUpdate]:
    """Yield what one fact has changed. A step or a plan can end twice, so each id has the fact's number."""

    def fields(subject: str) -> dict[str, Any]:
        return _common_fields(job, spec, f"{subject}/{job.facts}")

    for revision in job.planning.revisions[len(before.planning.revisions) :]:
        yield PlanRevised(**fields(f"revision/{revision.number}"), revision=revision)
    changed = job.tasks.changed_since(before.tasks)
    known = {step.task_id: step for step in steps_of(before)} if changed else {}
    for step in (step for step in (steps_of(job) if changed else ()) if step.task_id in changed):
        was = known.get(step.task_id)
        names: dict[str, Any] = {"goal_id": step.task.task.goal_id, "task_id": step.task_id}
        if was is None or was.spec.goal != step.spec.goal or was.spec.needs != step.spec.needs:
            yield StepPlanned(**fields(f"planned/{step.task_id}"), **names, step=step.describe())
        if not step.state.is_open and (was is None or was.state is not step.state):
            yield StepEnded(**fields(f"ended/{step.task_id}"), **names, step=step.describe(MAX_DETAIL_CHARS))
    if (verdict := job.planning.verdict) is not None and before.planning.verdict is None:
        yield PlanJudged(**fields("verdict"), verdict=verdict)


def _updates_of_end(job: JobState, spec: JobSpec) -> Iterator[JobUpdate]:
    view = JobView(job)
    goals = attempts_of(view)
    *earlier, last = _pages(_outcome(job, goal) for goal in goals)
    for number, page in enumerate(earlier):
        yield GoalsListed(**_common_fields(job, spec, f"goals/{number}"), goals=page)
    branch = view.published.branch if view.published else ""
    commit = view.published.job_commit if view.published else ""
    pull_request_url = view.pull_request.url if view.pull_request else ""
    yield JobEnded(
        **_common_fields(job, spec, "ended"),
        status=job.status,
        reason=job.reason[:MAX_TEXT_CHARS],
        workspace=spec.workspace,
        branch=branch,
        commit=commit,
        pull_request=pull_request_url,
        cost_usd=job_cost(job),
        retry_of=spec.retry.job,
        goal_count=len(goals),
        goals=last,
    )


def _updates_of_pull_request(earlier: PullReport | None, job: JobState, spec: JobSpec) -> Iterator[JobUpdate]:
    report = job.pull.report
    if report is None or not (spec.pull_request and spec.pull_request.ci) or spec.purpose.is_follow_up:
        return
    state = PullOutcome.of(report)
    is_known = earlier is not None and _news_in(earlier) == _news_in(report)
    if state is not None and not is_known:
        fields = _common_fields(job, spec, f"pull/{report.number}")
        fields["timestamp"] = report.at
        remarks = report.remarks if report.stage.is_with_reviewers else ()
        detail = "; ".join(filter(None, (report.detail, *remarks)))
        yield PullChanged(**fields, state=state, commit=report.memory.head, detail=detail)


def _news_in(report: PullReport) -> tuple[PullOutcome | None, str, str]:
    """Return the parts whose change is announced. A person who has removed one cause must hear the next."""
    state = PullOutcome.of(report)
    return state, report.memory.head, report.detail if state is PullOutcome.NEEDS_PERSON else ""


def _outcome(job: JobState, goal: GoalView) -> GoalOutcome:
    if goal.status is GoalStatus.READY and not _is_published(job, goal):
        goal = goal.with_status(GoalStatus.STOPPED, NOT_PUBLISHED)
    name = goal.authors[0].state.name if goal.authors else ""
    return GoalOutcome(
        id=goal.goal_id,
        task_id=goal.task_id,
        name=name,
        title=goal.title[:MAX_LINE_CHARS],
        state=result_state_of(goal),
        detail=goal.phrase[:MAX_LINE_CHARS],
        report=goal.report,
        blocker=goal.blocker,
    )


def _is_published(job: JobState, goal: GoalView) -> bool:
    if job.spec is None or job.published is None:
        return False
    # Changes are numbered by workspace, and the job may have left the one in which the goal landed first.
    states = (task.state for task in (*goal.authors, *goal.helpers) if task.state.changed)
    return all(
        one.change <= job.published.change for one in states if one.task.workspace == job.spec.workspace
    )


def _pages(goals: Iterable[GoalOutcome]) -> Iterator[tuple[GoalOutcome, ...]]:
    """Split goals into one or more parts, each of which fits into a record."""
    page: list[GoalOutcome] = []
    size = 0
    for goal in goals:
        if size >= MAX_GOALS_BYTES:
            yield tuple(page)
            page = []
            size = 0
        page.append(goal)
        size += len(msgspec.json.encode(goal))
    yield tuple(page)
