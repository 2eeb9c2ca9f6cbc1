"""Lays out the live view's overview: a headline, a line for each goal, and the requests to the user."""

from collections.abc import Iterator, Sequence

from rich.cells import cell_len
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import clock
from codeconvoy.orchestrator.ui.cli.terminal.campaign import count_line, outlook
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, one_line
from codeconvoy.orchestrator.ui.cli.terminal.gate import describe_red
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import live_table
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import request_lines, requests_of
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import verdict_line
from codeconvoy.orchestrator.views.jobs.cost import spending
from codeconvoy.orchestrator.views.jobs.gate import describe_flaky, describe_passing
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView, progress
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import describe_revision, plan_of
from codeconvoy.orchestrator.views.pull_requests.pull_status import asks_for_ci
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, status_now
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.reasons import short_form

_LEAST_BRANCH_WIDTH = 12
# By the label of the work of a task that belongs to no goal.
_JOB_STEPS = {
    "import": "reading the repository",
    "preflight": "trying your commands before anything lands",
    "plan": "an agent splits the goal into smaller ones",
    "setup": "looking for settings",
    "check": "running the final check",
    "publish": "writing the branch",
}


def screen(
    view: JobView, goals: Sequence[GoalView], now: int, width: int, height: int, chosen: str = ""
) -> list[Text]:
    """Return the live view's overview of one job, in at most `height` lines.

    The goal whose id is `chosen` is marked, and never left out.
    """
    return _layout([headline(view, goals, now, width)], [view], goals, now, width, height, chosen)


def branch_screen(
    inbox: BranchInbox, summary: Summary, now: int, width: int, height: int, chosen: str
) -> list[Text]:
    """Return the live view's overview of all jobs of a branch, in at most `height` lines."""
    views = inbox.open_views
    if len(views) == 1 and all(job is views[0].job for goal in inbox.goals for job in goal.jobs):
        top = [headline(views[0], summary.goals, now, width, inbox.branch)]
    else:
        top = [verdict_line(summary, Text(one_line(inbox.branch), "bold"))]
        top += (Text(f"  {count_line(view.campaign)}") for view in views if view.campaign)
    if inbox.problem:
        top.append(Text(f"  {one_line(inbox.problem)}", "red"))
    return _layout(top, views, summary.goals, now, width, height, chosen)


def _layout(
    top: list[Text],
    views: Sequence[JobView],
    goals: Sequence[GoalView],
    now: int,
    width: int,
    height: int,
    chosen: str,
) -> list[Text]:
    # The jobs of a branch share a check and a vendor, so they often have the same line.
    top += {line.plain: line for view in views for line in _job_lines(view, now)}.values()
    room = height - len(top)
    open_requests = [request for view in views for request in requests_of(view)]
    requests = request_lines(open_requests, width, max(room - len(goals), room // 2))
    table = live_table(goals, width, room - len(requests), chosen)
    lines = [*top, *table, *requests][:height]
    for line in lines:
        line.truncate(width, overflow="ellipsis")
    return lines


def headline(view: JobView, goals: Sequence[GoalView], now: int, width: int, branch: str = "") -> Text:
    """Return the branch, progress, check, cost and time of a job. The branch is cut to fit `width`."""
    job = view.job
    gate = view.observed.gate
    parts = [] if job.status is JobStatus.RUNNING else [status_text(view)]
    if (campaign := view.campaign) is not None:
        parts.append(Text(count_line(campaign)))
    elif goals:
        parts.append(Text(progress(goals)))
    if failed := [goal for goal in goals if goal.status is GoalStatus.FAILED]:
        parts.append(Text(f"{len(failed)} failed", "red"))
    # The result passes without the work that has failed. Next to a failure, that reads as a contradiction.
    is_going_well = not failed and job.ends_as in (None, JobStatus.SUCCEEDED)
    if gate is not None and gate.red is not None:
        parts.append(Text(describe_passing(gate) or "check fails", "red"))
    elif gate is not None and gate.green is not None and is_going_well:
        passes = "local check passes" if asks_for_ci(job) else "check passes"
        is_warm = gate.is_warm_at(gate.green)
        parts.append(Text(f"{passes} with caches", "yellow") if is_warm else Text(passes, "green"))
    parts += (Text(part) for part in (spending(view), clock(view.elapsed_seconds(now))) if part)
    rest = Text(" · ").join(parts)
    branch = one_line(branch or view.branch)
    room = min(cell_len(branch), width - rest.cell_len - 3)
    if branch and room >= min(len(branch), _LEAST_BRANCH_WIDTH):
        return Text.assemble((fitted(branch, room), "bold"), " · ", rest)
    return rest


def status_text(view: JobView, inbox: BranchInbox | None = None) -> Text:
    status = status_now(view, inbox)
    if view.undone or status != view.job.status or not view.job.ended:
        return Text(status)
    return Text(status, "green" if status == JobStatus.SUCCEEDED else "red")


def _job_lines(view: JobView, now: int) -> Iterator[Text]:
    if (campaign := view.campaign) is not None and (parts := outlook(campaign)):
        yield Text(f"  {' · '.join(parts)}")
    if view.job.ended:
        return
    plan = plan_of(view.job)
    if plan and not view.job.waiting_planner and (plan.steps[1:] or plan.revisions):
        yield Text(f"  {one_line(plan.progress)}", "dim")
        yield from (Text(f"  {one_line(describe_revision(last))}", "dim") for last in plan.revisions[-1:])
    for state in view.job.tasks.values():
        if state.unit or state.waiting_plan or not state.status.is_open:
            continue
        step = _JOB_STEPS.get(kind_of(state.task.work).label)
        if (
            plan
            and plan.activity
            and (state.task.plan_scope or state.task.task_id == view.job.planning.check)
        ):
            step = plan.activity
        task = view.task(state)
        if step and task.activity and task.activity.step and not kind_of(state.task.work).role:
            step += f" · {one_line(task.activity.step)}"
        trouble = task.trouble
        # The branch is written after each landing, and a line that comes and goes would move all others.
        if step and (trouble or state.task.task_id != view.job.gate.publishing):
            delay = f"; delayed: {one_line(short_form(trouble))}" if trouble else ""
            yield Text(f"  {step}{delay}", "yellow" if trouble else "dim")
    if (gate := view.observed.gate) is not None and gate.red is not None:
        yield Text(f"  {one_line(describe_red(gate))}", "red")
    elif gate is not None and gate.flaky:
        yield Text(f"  {one_line(describe_flaky(gate))}", "yellow")
    if reason := view.job.pause_reason(now):
        yield Text(f"  paused: {one_line(short_form(reason))}", "yellow")
