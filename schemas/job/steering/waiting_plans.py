"""Has a plan wait for its user.

The planner's task asks a question, and keeps the plan as its result meanwhile. An answer starts another
round, in which the planner revises the plan. The job gets a plan only when the user accepts one.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.life_cycle.beginning import on_planned
from codeconvoy.schemas.job.plan_outline import digests_of
from codeconvoy.schemas.job.state import TaskEvent, TaskState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import PilotApproved
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.messages import AgentQuestion
from codeconvoy.schemas.parts.plan_records import StepState, StepStatus
from codeconvoy.schemas.results import Planned
from codeconvoy.schemas.text.titles import title_of


def must_wait(step: Step, plan: Planned) -> bool:
    """Return whether a plan waits for its user. A revision of a running plan never does."""
    return step.job.switches.shares_plans and step.spec.plan_waits and plan.changes is None


def hold_plan(step: Step, state: TaskState, plan: Planned) -> None:
    answers = state.task.last_message
    question = AgentQuestion(number=answers + 1, text="Do you accept this plan?", preamble=plan.summary)
    conversation = state.conversation.updated(question=question, delivered=answers)
    step.suspend(state.with_free_round(), TaskEvent.ASKED, conversation=conversation, result=plan, reason="")
    step.change(inbox=step.job.inbox.updated(has_questions=True))


def accept_plan(step: Step, accepted: PilotApproved) -> None:
    """Begin the steps of a plan as the user has left it, or raise `BadInput`."""
    state = step.job.waiting_planner
    plan = state.waiting_plan if state else None
    if state is None or plan is None or accepted.question not in (0, state.task.last_message + 1):
        remedy = f"It was accepted, answered or cancelled. See: convoy watch {step.job.job_id}"
        raise BadInput("plan", "it no longer waits", remedy)
    roles = step.spec.pipeline.generate
    for i, task in enumerate(accepted.tasks):
        if task.path or not task.goal.strip() or task.role not in roles:
            remedy = f"Give it a goal, no path, and one of these roles: {', '.join(roles)}"
            raise BadInput(f"tasks[{i}]", "it is no step for the agents of this job", remedy)
    edited = tuple(map(_fix_own_choices, accepted.tasks)) or plan.tasks
    _remember_edits(step, plan, edited)
    contract = plan.contract if accepted.contract is None else accepted.contract
    plan = replace(plan, tasks=edited, contract=contract)
    step.change(spec=replace(step.spec, goal=accepted.goal or step.spec.goal))
    step.move(state, TaskEvent.LANDED, result=plan, conversation=state.conversation.updated(question=None))
    step.restart_deadline()
    on_planned(step, plan)


def _remember_edits(step: Step, plan: Planned, edited: Sequence[TaskSpec]) -> None:
    """Keep the planner's further turns from bringing back what the user has removed or rewritten."""
    kept = {task.id or task.goal for task in edited}
    removed = tuple(
        StepStatus(id=task.id, title=title_of(task.goal), state=StepState.DECLINED, is_earlier=True)
        for task in plan.tasks
        if (task.id or task.goal) not in kept
    )
    written = digests_of(plan.tasks, plan.contract)
    step.change(planning=step.job.planning.updated(earlier_steps=removed, written=written))


def _fix_own_choices(task: TaskSpec) -> TaskSpec:
    """Keep a retry from replacing a step's own model or effort with that of convoy.toml."""
    return replace(task, fixed=tuple(name for name in ("model", "effort") if getattr(task, name) is not None))
