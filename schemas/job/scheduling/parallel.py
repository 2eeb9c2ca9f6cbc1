"""Limits how many agents work for a job at once.

A round over the limit is not dispatched: its task waits, without a deadline of its own, until another agent
is done. A task that waits for a merge or for a person occupies no agent. Nor does one in the gate's queue,
unless the limit is one: then each agent builds on the work of the one before it.

A budget in dollars limits the goals as well: see `pacing`. To pause a goal, the job lists its round as
unpaid. Its worker lets the reply in flight end, and voids the round in place of the next model call. The next
round does not count against `max_rounds`, and continues the draft and the conversation. In old logs, the job
voids the round itself.
"""

from bisect import insort
from collections.abc import Sequence
from functools import partial

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.budget import Amounts, cap_of
from codeconvoy.schemas.job.scheduling.pacing import (
    FEW_GOALS,
    LEAST_REMAINING,
    affordable_goals,
    goals_to_run,
)
from codeconvoy.schemas.job.state import SERVICE_ROLES, JobState, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import GoalCosts
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.tasks import MergeWork, Task

_AT_WORK = (TaskStatus.DISPATCHED, TaskStatus.LAST_CALL, TaskStatus.VOIDED)
PAUSED = "paused, so that the budget finishes the goals that are further along"


def limit_agents(step: Step) -> None:
    """Queue the rounds that this step would dispatch to agents, and dispatch as many as the job allows."""
    parallel = step.spec.parallel
    is_paced = step.job.switches.paces_goals
    if not (parallel or is_paced):
        return
    queue = list(step.job.slots.queue)
    for task_id in step.take_dispatched(starts_agent if parallel else _starts_goal):
        step.suspend(step.tasks[task_id], TaskEvent.BLOCKED)
        insort(queue, task_id, key=lambda queued: _rank(step, queued))
    at_work = (*_AT_WORK, TaskStatus.QUEUED) if parallel == 1 else _AT_WORK
    working = [task_id for task_id in step.job.slots.working if step.tasks[task_id].status in at_work]
    if step.job.ends_as is not None:
        for task_id in tuple(queue):
            if not step.starts_rounds(is_confirmation=step.tasks[task_id].task.is_confirmation):
                step.abandon(task_id)
                queue.remove(task_id)
    free = max(0, parallel - len(working)) if parallel else len(queue)
    # Only the head of the queue is looked at, so that a fact costs no more in a large job.
    head: list[str] = []
    while queue and len(head) < free + (FEW_GOALS if is_paced else 0):
        if step.tasks[task_id := queue.pop(0)].status is TaskStatus.WAITING:
            head.append(task_id)
    unpaid = _pace(step, working, head) if is_paced and step.job.ends_as is None else frozenset()
    starting = [task_id for task_id in head if task_id not in unpaid][:free]
    for task_id in starting:
        step.resume(step.tasks[task_id])
        if is_paced and not _is_free(step, task_id):
            _add_cost(step, step.tasks[task_id], 0)
    slots = step.job.slots.updated(
        queue=(*(task_id for task_id in head if step.tasks[task_id].status is TaskStatus.WAITING), *queue),
        working=(*working, *starting),
        lacks_money=bool(unpaid) and len(starting) < free,
    )
    step.change(slots=slots)


def starts_agent(task: Task) -> bool:
    return not (task.role in SERVICE_ROLES or task.is_last_call or isinstance(task.work, MergeWork))


def _starts_goal(task: Task) -> bool:
    return starts_agent(task) and not task.path and kind_of(task.work).takes_messages


def _rank(step: Step, task_id: str) -> tuple[int, int]:
    """Order tasks by their priority, and then by how far along their goals are."""
    return -step.tasks[task_id].priority, -_spent(step, task_id)


# Goals and money ----------------------------------------------------------------------------------


def waits_for_money(job: JobState, state: TaskState) -> bool:
    """Return whether a task waits because the remaining budget is kept for other goals, not for an agent."""
    return job.slots.lacks_money and state.task.task_id in job.slots.queue


def count_goal_cost(step: Step, task_id: str, spent: Amounts) -> None:
    """Add the cost of a model call to its goal, and start or pause goals according to the budget left."""
    if step.job.switches.paces_goals and not step.job.ended and step.job.ends_as is None:
        if (state := step.tasks.get(task_id)) is not None:
            _add_cost(step, state, spent.nano_usd)
        limit_agents(step)


def _add_cost(step: Step, state: TaskState, nano_usd: int) -> None:
    unit = step.units.get(state.unit)
    slots = step.job.slots
    if unit is not None and not unit.path and not unit.stage.ended:
        costs = {**slots.costs.open, state.unit: slots.costs.open.get(state.unit, 0) + nano_usd}
        step.change(slots=slots.updated(costs=slots.costs.updated(open=costs)))


def _spent(step: Step, task_id: str) -> int:
    return step.job.slots.costs.open.get(step.tasks[task_id].unit, 0)


def _pace(step: Step, working: Sequence[str], queue: Sequence[str]) -> frozenset[str]:
    """Pause the running goals that the budget is unlikely to cover. Return the unaffordable queued goals."""
    slots = step.job.slots
    tasks = step.tasks
    running = [task_id for task_id in working if tasks[task_id].status is TaskStatus.DISPATCHED]
    rank = partial(_rank, step)
    running = sorted(_goals(step, running), key=rank)
    # The reply that an unpaid round still gets must not make it overtake, or no goal would ever pause.
    behind = [task_id for task_id in running if task_id in slots.unpaid_rounds]
    active = [task_id for task_id in running if task_id not in behind]
    waiting = _goals(step, queue)
    costs = _without_ended(step, slots.costs)
    # A goal that was sent back competes with those that work. A paused one does not, or two would alternate.
    ahead = [goal for goal in waiting if active and tasks[goal].reason and rank(goal) < rank(active[-1])]
    leading = [*sorted((*active, *ahead), key=rank), *behind]
    waiting = [goal for goal in waiting if goal not in ahead]
    in_line = sum(_spent(step, task_id) for task_id in step.job.claims.tasks if tasks[task_id].waits_for_turn)
    count_goals = goals_to_run if step.job.switches.pauses_late else affordable_goals
    count = count_goals(
        cap_of(step.spec.budget).nano_usd - step.job.ledger.spent.nano_usd - int(LEAST_REMAINING * in_line),
        costs,
        [_spent(step, task_id) for task_id in leading],
        [_spent(step, task_id) for task_id in waiting],
    )
    has_holder = any(tasks[task_id].holds_turn for task_id in waiting)
    if not count and (running or has_holder or not any(_is_landing(step, unit_id) for unit_id in costs.open)):
        count = 1
    unpaid = frozenset((*leading, *waiting)[count:])
    paused = [task_id for task_id in running if task_id in unpaid]
    if step.job.switches.pauses_late:
        # A worker may already have read a request that is withdrawn now.
        asked = tuple(task_id for task_id in running if task_id in unpaid or task_id in slots.pausing)
        rounds = {task_id: tasks[task_id].task.round for task_id in paused}
        step.change(slots=slots.updated(costs=costs, pausing=asked, unpaid_rounds=rounds))
        return unpaid.difference(paused)
    pausing = [task_id for task_id in slots.pausing if tasks[task_id].status is TaskStatus.VOIDED]
    for task_id in paused:
        voided = step.move(tasks[task_id], TaskEvent.GIVEN_UP, reason=PAUSED)
        assert voided is not None, "a dispatched round can be given up"
        step.void(voided)
    step.change(slots=slots.updated(costs=costs, pausing=(*pausing, *paused)))
    # A goal that is still pausing is further along than those in the queue.
    held_back = waiting if pausing else ()
    return unpaid.union(held_back).difference(paused)


def _is_landing(step: Step, unit_id: str) -> bool:
    """Return whether a goal is being landed or waits for a claim, and so may need more money soon."""
    for author in (step.tasks[task_id] for task_id in step.units[unit_id].authors):
        if author.status in (TaskStatus.MERGING, TaskStatus.QUEUED) or author.waits_for_turn:
            return True
        if author.status is TaskStatus.HELD and author.acceptance is not None:
            helpers = (step.tasks[task_id] for task_id in author.acceptance.tasks)
            if any(helper.status.is_open and not helper.waits_for_person for helper in helpers):
                return True
    return False


def _goals(step: Step, task_ids: Sequence[str]) -> list[str]:
    """Return the authors of goals. Reviewers and testers never wait for money: they finish paid work."""
    authors = (task_id for task_id in task_ids if _starts_goal(step.tasks[task_id].task))
    return [task_id for task_id in authors if not _is_free(step, task_id)]


def _is_free(step: Step, task_id: str) -> bool:
    """Return whether a task calls no model. A cost shows that its worker has another roles file."""
    state = step.tasks[task_id]
    return state.task.role in step.job.switches.free_roles and not state.cost.usd


def _without_ended(step: Step, costs: GoalCosts) -> GoalCosts:
    ended = [nano_usd for unit_id, nano_usd in costs.open.items() if step.units[unit_id].stage.ended]
    if not ended:
        return costs
    return GoalCosts(
        open={unit_id: spent for unit_id, spent in costs.open.items() if not step.units[unit_id].stage.ended},
        ended=costs.ended + len(ended),
        ended_nano_usd=costs.ended_nano_usd + sum(ended),
    )


def is_paused(step: Step, state: TaskState, answer: Answer) -> bool:
    """Return whether `answer` voids a round that the job has paused to save money for other goals."""
    is_void = answer.kind is AnswerKind.VOID and not answer.is_over_budget
    return is_void and state.task.task_id in step.job.slots.pausing and step.job.ends_as is None


def queue_paused(step: Step, state: TaskState) -> None:
    """Begin the next round of a goal that was paused to save money. The round does not count as an attempt.

    `limit_agents` then holds that round back until the budget covers it.
    """
    stopped = step.move(state.with_free_round(), TaskEvent.CANCELLED)
    assert stopped is not None, "an open task can be cancelled"
    step.send_again(stopped, None, state.strategy)
