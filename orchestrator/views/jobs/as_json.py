"""Formats jobs and tasks as plain values, for programs. Times are in milliseconds since the epoch."""

from typing import Any

from msgspec.structs import asdict

from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.views.jobs.attempts import attempts_of
from codeconvoy.orchestrator.views.jobs.avoidable_cost import expired_caches_usd, further_turns_usd
from codeconvoy.orchestrator.views.jobs.campaign import CampaignView
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import plan_of
from codeconvoy.orchestrator.views.jobs.public_states import result_state_of
from codeconvoy.orchestrator.views.results.left_work import facts_of_ended
from codeconvoy.orchestrator.views.results.undone import UndoneFiles
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.titles import reason_for_programs
from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.cost import has_ledger
from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.next_step import continuing_commands
from codeconvoy.schemas.workspace.state import GateState
lazy from codeconvoy.orchestrator.views.results.inbox import BranchInbox


def job_json(view: JobView, now: int, inbox: BranchInbox | None = None) -> dict[str, Any]:
    job = view.job
    published = view.published
    facts_left = inbox.facts_left_by(job) if inbox else facts_of_ended(job)
    return {
        "job_id": job.job_id,
        "status": job.status,
        "undone": _undone_json(view.undone),
        "ended": job.ended,
        "reason": reason_for_programs(job),
        "goal": job.spec.goal if job.spec else "",
        "owner": job.owner,
        "pool": job.pool,
        "labels": job.spec.labels if job.spec else {},
        "repository": job.spec.repository if job.spec else "",
        "workspace": job.spec.workspace if job.spec else "",
        "directory": job.spec.directory if job.spec else "",
        "preflight": preflight_of(job),
        "last_check": last_check(job),
        "fresh_check": job.switches.has_fresh_check,
        "prepare_runs": job.prepare_runs,
        "start": job.imported.start if job.imported else "",
        "submitted_at": job.submitted_at,
        "updated_at": job.updated_at,
        "elapsed_seconds": view.elapsed_seconds(now),
        "units": view.unit_counts,
        "tasks": view.task_counts,
        "skipped": job.imported.skipped if job.imported else (),
        "conflicts": view.conflicts,
        "changed": {role: len(paths) for role, paths in view.files_changed.items()},
        "new_files": view.new_files,
        "dropped_output": view.dropped_output,
        "ignored_files": [
            {"task_id": task_id, "path": path}
            for task_id, result in view.worked.items()
            for path in result.ignored_files
        ],
        "tests": view.tests,
        "overlaps": [{"task_id": state.task.task_id, **asdict(overlap)} for state, overlap in view.overlaps],
        "troubles": view.troubles,
        "warnings": view.warnings,
        "answers": [
            {"task_id": task.state.task.task_id, "goal": task.state.task.goal, "answer": task.answer}
            for task in view.tasks
            if task.answer
        ],
        "reports": [
            {"goal_id": goal.goal_id, "title": goal.title, **asdict(report)}
            for goal in attempts_of(view)
            if (report := goal.report)
        ],
        "plan": job.planned.tasks if job.planned else None,
        "planning": plan_of(job),
        "questions": [
            {
                "task_id": task_id,
                "question": question.number,
                "text": question.text,
                "is_blocker": question.is_blocker,
            }
            for task_id, question in view.questions.items()
        ],
        "decisions": view.decisions,
        "retry_of": job.spec.retry.job if job.spec else "",
        "rules": job.rule_texts,
        "budget": job.spec.budget if job.spec else None,
        "spent": _spent_json(view),
        "tally": job.tally,
        "branch": published.branch if published else "",
        "commit": published.job_commit if published else "",
        "base_commit": published.base_commit if published else "",
        "commits": published.commits if published else 0,
        "red_branch": job.published.red_branch if job.published else "",
        "pull_request": view.pull_request,
        "pull_status": view.pull_status,
        "commands": continuing_commands(facts_left, current_audience()),
        "left_in_queue": [state.task.task_id for state in view.left_in_queue],
        "weakened": [
            {
                "task_id": state.task.task_id,
                "kind": finding.kind,
                "name": finding.name,
                "reason": finding.reason,
            }
            for state, findings in view.weakened
            for finding in findings
        ],
        "changed_tests": view.changed_tests,
        "campaign": _campaign_json(view.campaign),
        "facts": job.facts,
        "queued": job.is_queued,
        "paused": job.pause_reason(now),
        "paused_seconds": job.pauses.total_ms / 1000,
    }


def goal_json(goal: GoalView) -> dict[str, Any]:
    return {
        "id": goal.goal_id,
        "title": goal.title,
        "state": result_state_of(goal),
        "detail": goal.phrase,
        "report": goal.report,
        "blocker": goal.blocker,
    }


def _undone_json(undone: UndoneFiles | None) -> dict[str, Any] | None:
    if undone is None:
        return None
    return {"status": undone.status, "files": undone.paths, "left": undone.left, "tasks": undone.tasks}


def _campaign_json(campaign: CampaignView | None) -> dict[str, Any] | None:
    if campaign is None:
        return None
    return {
        "until": campaign.finder,
        "start": campaign.start if campaign.is_counted else None,
        "left": campaign.left if campaign.is_counted else None,
        "revealed": campaign.revealed,
        "curve": [asdict(point) for point in campaign.curve],
        "usd_per_problem": campaign.usd_per_problem,
        "forecast": campaign.forecast,
        "pilot": campaign.pilot,
        "resisting": campaign.resisting,
        "resisted": campaign.resisted,
        "miscount": campaign.miscount and asdict(campaign.miscount),
        "accepted": campaign.accepted,
        "silenced": [
            {"task_id": silenced.task_id, **asdict(silenced.finding)} for silenced in campaign.silenced
        ],
    }


def _spent_json(view: JobView) -> dict[str, Any] | None:
    """Return the ledger in the units of a budget, without the reservations for calls in flight."""
    job = view.job
    if not (has_ledger(job) or job.ledger.spent.usd):
        return None
    shown = job.ledger.shown(has_ended=job.ended)
    return {
        "usd": view.usd,
        "tokens": shown.tokens,
        "seconds": shown.ms / 1000,
        "calls": job.ledger.calls,
        "assumed_usd": sum(job.ledger.assumed.values()) / NANO,
        "turns_usd": {reason: nano_usd / NANO for reason, nano_usd in job.turn_costs.calls.items()},
        "further_turns_usd": further_turns_usd(job.turn_costs),
        "expired_caches_usd": expired_caches_usd(job.turn_costs),
    }


def task_json(view: TaskView) -> dict[str, Any]:
    job = view.job
    state = view.state
    task = view.state.task
    return {
        "task_id": task.task_id,
        "goal_id": task.goal_id,
        "job_id": task.job_id,
        "workspace": task.workspace,
        "job_status": job.status,
        "role": task.role,
        "model": view.who.model,
        "effort": view.who.effort,
        "path": task.path,
        "goal": task.goal,
        "id": state.name,
        "needs": view.needs,
        "priority": task.priority,
        "round": task.round,
        "status": state.status,
        "undone": view.undone_status,
        "reason": state.reason,
        "is_stopped": state.is_stopped,
        "escalated_from": state.control.escalated_from,
        "trouble": view.trouble,
        "changed": state.changed,
        "answer": view.answer,
        "report": task.report,
        "question": state.open_question,
        "messages": task.messages,
        "delivered": state.delivered,
        "deadline": max(0, state.deadline),
    }


def gate_json(gate: GateState | None) -> dict[str, Any] | None:
    if gate is None:
        return None
    return {
        "queue": [asdict(entry) for entry in gate.queue],
        "running": [{"head": run.head, "tasks": run.tasks, "since": run.since} for run in gate.running],
        "green": gate.green,
        "red": gate.red,
        "red_counts": gate.red_counts,
        "runs": gate.runs,
        "flaky": gate.flaky,
        "flaky_tests": gate.flaky_tests,
        "is_warm": gate.is_warm_at(gate.green or 0),
    }


def inbox_json(inbox: BranchInbox) -> dict[str, Any]:
    return {
        "repository": inbox.repository,
        "branch": inbox.branch,
        "owner": inbox.owner,
        "result_branch": inbox.result_branch,
        "goals": [goal_json(goal) | {"job_id": goal.jobs[-1].job_id} for goal in inbox.goals],
        "pull_requests": inbox.pulls,
        "problem": inbox.problem,
        "left_out": inbox.left_out,
        "next": inbox.next_step.command,
        "before_next": inbox.next_step.before,
        "next_step": inbox.next_step,
    }
