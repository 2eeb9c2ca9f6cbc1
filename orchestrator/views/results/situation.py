"""Reduces a `BranchResult` to the `ResultFacts` from which `decide_step` picks the next command. Pure."""

import shlex
from collections.abc import Iterable
from dataclasses import replace

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.needs_person.conflicts import awaits_resolution
from codeconvoy.orchestrator.views.results.branch_result import BranchResult
from codeconvoy.orchestrator.views.results.left_work import facts_of_ended
from codeconvoy.orchestrator.views.tasks.waiting import absent_in_pool
from codeconvoy.orchestrator.views.titles import short_goal
from codeconvoy.schemas.job.branch.carrying import lacking_goals
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.branch.red_ref import control_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.next_step import ResultFacts
from codeconvoy.schemas.text.advice import qualify_group


def facts_of(result: BranchResult) -> ResultFacts:
    facts = _with_finished_work(_with_open_work(_stopped_work(result), result), result)
    titles = {goal.goal_id[:SHORT_ID]: short_goal(goal.title) for goal in result.goals}
    return replace(
        facts,
        titles=titles | _name_stopped_job(facts.stopped_job, result),
        is_current=not result.needs_id,
        is_local=result.is_local,
        other_worktree=shlex.quote(str(result.other_worktree)) if result.other_worktree else "",
        other_branch=shlex.quote(result.branch) if result.needs_switch else "",
    )


def _name_stopped_job(short_id: str, result: BranchResult) -> dict[str, str]:
    """Name a job by its first stopped goal, if the summaries of other jobs also advise its retry."""
    own = [goal for goal in result.goals if goal.job.job_id[:SHORT_ID] == short_id]
    stopped = next((goal for goal in own if goal.status.is_stuck), None)
    return {short_id: short_goal(stopped.title)} if stopped and len(own) < len(result.goals) else {}


def _with_open_work(facts: ResultFacts, result: BranchResult) -> ResultFacts:
    next_job = _stopped_job(result) or result.job
    waiting = (goal for goal in result.goals if goal.status is GoalStatus.NEEDS_YOU)
    goals = (goal for goal in waiting if not goal.job.ended or goal.job is next_job)
    authors = [task.state for goal in goals for task in goal.authors]
    jobs = [view.job for view in result.open_views]
    group = jobs[-1].membership.group if jobs and jobs[-1].waits_for_group else None
    for view in result.open_views:
        if queues := absent_in_pool(view.observed):
            commands = " and ".join(f"`convoy worker {queue}`" for queue in queues)
            facts = replace(facts, absent_in_pool=commands, stalled_job=view.job.job_id[:SHORT_ID])
        elif absent := set(view.observed.absent_roles).intersection(view.observed.coding_roles):
            facts = replace(facts, absent_agent=min(absent), stalled_job=view.job.job_id[:SHORT_ID])
    return replace(
        facts,
        asking_goal=_first(one.task.goal_id for one in authors if one.open_question and not one.blocker),
        blocked_goal=_first(state.task.goal_id for state in authors if state.blocker),
        conflicting_goal=_first(state.task.goal_id for state in authors if awaits_resolution(state)),
        disputed_task=_first(decision.task_id for view in result.open_views for decision in view.decisions),
        piloted_job=_first(job.job_id for job in jobs if job.campaign.pilot is Pilot.WAITING),
        open_job=_first(job.job_id for job in reversed(jobs)),
        holding_group=qualify_group(jobs[-1].owner, group.name) if group else "",
        is_idle=result.is_idle,
    )


def _stopped_work(result: BranchResult) -> ResultFacts:
    if (job := _stopped_job(result)) is None:
        return ResultFacts()
    facts = left_in_result(job, result)
    if facts.has_work_left:
        return facts
    if lacking_goals(job):
        return replace(facts, lacks_carried_goals=True)
    return replace(facts, is_unpublished=True)  # if the job has finished, only its branch can lack work


def left_in_result(job: JobState, result: BranchResult) -> ResultFacts:
    facts = facts_of_ended(result.without_settled(job), result.continued_tasks(job))
    if not facts.has_work_left:
        return facts
    has_unstarted = any(goal.job.job_id == job.job_id and not goal.goal_id for goal in result.goals)
    # An update would neither start those goals, nor raise a budget that it shares with this job.
    is_shared_budget_spent = job.membership.group is not None and job.status is JobStatus.BUDGET_EXHAUSTED
    return replace(
        facts,
        is_branch_red=_has_met_red_branch(job, result.head),
        lacks_carried_goals=bool(lacking_goals(job)) and not (has_unstarted or is_shared_budget_spent),
    )


def _has_met_red_branch(job: JobState, head: str | None) -> bool:
    """Return whether an update has failed since the user's present commit fails the check by itself."""
    if not job.purpose.is_update or job.status is not JobStatus.FAILED or control_of(job) != head:
        return False
    checked = last_check(job)
    return checked is not None and checked.is_ref_red


def _stopped_job(result: BranchResult) -> JobState | None:
    if result.open_views:
        return None
    stopped = [goal for goal in result.goals if goal.status.is_stuck]
    asking = [goal for goal in stopped if goal.status is GoalStatus.NEEDS_YOU and goal.is_carried]
    begun = next((view.job for view in reversed(result.views) if view.job.refusal is None), result.job)
    if asking and begun.published and begun.published.awaits_update:
        return asking[-1].job  # its branch gets no later work before that answer
    has_stopped = bool(result.problem) or any(goal.job is result.job for goal in stopped)
    if has_stopped and result.job.refusal is None:  # a refused job has left nothing to continue
        return result.job
    # A goal that has stopped or asked in an earlier job does not hold back the work that came after it.
    has_later_work = result.to_update or (result.to_apply and result.pull_request is None)
    if stopped and not has_later_work:
        return stopped[-1].job
    return None


def _with_finished_work(facts: ResultFacts, result: BranchResult) -> ResultFacts:
    if not result.to_apply:
        return facts
    view = next(view for view in result.views if view.job is result.result_job)
    refusal = result.refusal
    return replace(
        facts,
        ready_job=view.job.job_id[:SHORT_ID],
        first_ready_job=_first(goal.jobs[-1].job_id for goal in result.to_apply),
        refused_goal=_first(goal.goal_id for goal in reversed(result.refused_goals)),
        has_other_refused_goals=len(result.refused_goals) > 1,
        outdated_job=_first(goal.jobs[-1].job_id for goal in result.to_update),
        sync_command=result.divergence.command if result.needs_sync else "",
        catch_up_command=result.divergence.catch_up,
        manual_merge=result.divergence.manual_merge,
        has_conflict=any(goal.has_conflict for goal in result.to_apply),
        has_pull_request=result.pull_request is not None,
        awaits_ci=_awaits_ci(view),
        refused_for=refusal.cause if refusal else None,
        refusal=refusal.reason if refusal else "",
    )


def _awaits_ci(view: JobView) -> bool:
    if view.pull_status is None:
        return bool(view.ci_note)
    return view.pull_status.ci is PullOutcome.WAITING_FOR_CI


def _first(ids: Iterable[str]) -> str:
    return next(iter(ids), "")[:SHORT_ID]
