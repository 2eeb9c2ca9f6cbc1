"""Stops single tasks, at a person's request or at their limit of cost. The job goes on without them.

A round that a worker may have is voided, so `proposals` decides a race with its landing: if the change has
landed first, the task is done. Otherwise it ends as cancelled, and its unit fails. Its draft stays.
"""

from msgspec.structs import replace

from codeconvoy.schemas.budget import NANO, Amounts, precise_dollars
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.reviews.before_landing import advance_held
from codeconvoy.schemas.job.reviews.stages import advance
from codeconvoy.schemas.job.scheduling.parallel import starts_agent
from codeconvoy.schemas.job.scheduling.together import withdraw_part
from codeconvoy.schemas.job.state import JobState, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus, RoleUnavailable, StopRequested, TaskDropped
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS

_NOT_DISPATCHED = (TaskStatus.WAITING, TaskStatus.HELD, TaskStatus.ASKING)
"""The statuses in which no worker or person has the task's open round, so it need not be voided."""


def author_of(job: JobState | Step, state: TaskState) -> TaskState:
    """Return the task that `convoy cancel` and `convoy retry` apply to, if they name the task `state`.

    For a reviewer or a tester, that is the author of the change. Otherwise it is the task itself.

    Raises:
        BadInput: the task is not part of an author's work.
    """
    author = job.tasks[state.author] if state.author else state
    if not kind_of(author.task.work).takes_messages:
        reason = f"task {state.task.task_id} of role {state.task.role} is not the author of a change"
        raise BadInput("task_id", reason, f"Name its job instead: {state.task.job_id}")
    return author


def on_stop_requested(step: Step, state: TaskState, request: StopRequested) -> None:
    """Stop an author, with the tester and the reviewers of its proposal. One that has ended stays as it is.

    Raises:
        BadInput: the task is not an author.
    """
    author = author_of(step, state)
    if not author.status.is_open or author.is_stopped:
        return
    explanation = f" ({request.reason})" if request.reason else ""
    reason = f"stopped by {request.by}{explanation}"[:MAX_REASON_CHARS]
    helpers = author.acceptance.tasks if author.acceptance else ()
    for task_id in (author.task.task_id, *helpers):  # the author first, or its review would go on
        if step.tasks[task_id].status.is_open:
            _stop(step, step.tasks[task_id], reason, is_requested=step.job.switches.cancels_if_stopped)


def _stop(step: Step, state: TaskState, reason: str, *, is_requested: bool = False) -> None:
    if state.waits_for_person:
        step.restart_deadline()
    state = _marked(state, reason, is_requested=is_requested)
    # A part may be landing right now. The answers to both voids show whether the request came in time.
    may_be_landing = withdraw_part(step, state)
    if state.status in _NOT_DISPATCHED and not may_be_landing:
        end_stopped(step, state)
    elif (voided := step.move(state, TaskEvent.GIVEN_UP, reason=reason)) is not None:
        step.void(voided)
    else:  # its round is being voided already
        step.put_task(state)


def _marked(state: TaskState, reason: str, *, is_requested: bool = False) -> TaskState:
    return replace(state, control=state.control.updated(stop_reason=reason, is_stop_requested=is_requested))


def end_stopped(step: Step, state: TaskState) -> None:
    reason = state.control.stop_reason
    task_id = state.task.task_id
    slots = step.job.slots
    step.move(state, TaskEvent.CANCELLED, reason=reason, queued=None, troubles=())
    if task_id in slots.queue:
        step.change(slots=slots.updated(queue=tuple(queued for queued in slots.queue if queued != task_id)))
    if kind_of(state.task.work).is_essential:
        step.ends(JobStatus.FAILED, reason)
    advance_held(step, state.author)
    advance(step, state.unit)


def on_dropped(step: Step, fact: TaskDropped) -> None:
    """Mark a task as given up. The task then no longer keeps its job from succeeding."""
    if fact.task_id == step.job.job_id:
        step.change(has_dropped_unstarted=True)
    state = step.tasks.get(fact.task_id)
    if state is None or state.status.is_open or state.task.round != fact.round:
        return
    if state.has_work_left or step.job.planner:  # a planner must not bring a landed step back either
        step.put_task(replace(state, control=state.control.updated(dropped_round=fact.round)))


def on_role_unavailable(step: Step, fact: RoleUnavailable) -> None:
    if step.job.ended:
        return
    following = step.job.following
    reason = f"role {fact.role} can't run: {fact.reason}"[:MAX_REASON_CHARS]
    roles = {**following.unavailable_roles, fact.role: reason}
    step.change(following=following.updated(unavailable_roles=roles))
    stop_unavailable_roles(step)


def stop_unavailable_roles(step: Step) -> None:
    """Stop the dispatched tasks of the roles for which the fleet can't start a worker."""
    following = step.job.following
    if not following.unavailable_roles or step.job.spec is None:
        return
    lacks_own_author = any(task.role in following.unavailable_roles for task in step.spec.tasks)
    if step.job.switches.stops_any_role or lacks_own_author:
        task_ids = tuple(sorted(state.task.task_id for state in step.tasks.values()))
    else:
        task_ids = following.wave
    for task_id in task_ids:
        state = step.tasks[task_id]
        reason = following.unavailable_roles.get(state.task.role)
        if reason and state.status is TaskStatus.DISPATCHED:
            _stop(step, state, reason)


# The limit of cost --------------------------------------------------------------------------------


def count_call(step: Step, task_id: str, spent: Amounts) -> None:
    """Add the cost of a model call to its task, if the job has a `--task-budget`."""
    if step.spec.budget.task_usd and not step.job.ended and (state := step.tasks.get(task_id)) is not None:
        control = state.control.updated(nano_usd=state.control.nano_usd + spent.nano_usd)
        step.put_task(replace(state, control=control))


def with_cost_stop(step: Step, state: TaskState) -> TaskState:
    """Return the task marked as stopped if it has cost `--task-budget` or more, and otherwise unchanged."""
    spent = state.control.nano_usd / NANO
    limit = step.spec.budget.task_usd
    if state.is_stopped or not 0 < limit <= spent:
        return state
    return _marked(
        state, f"stopped after {precise_dollars(spent)}, since a task may cost {precise_dollars(limit)}"
    )


def stop_if_over_limit(step: Step, task_id: str, round_: int) -> None:
    """Stop a task whose agent begins a model call although the task has used up `--task-budget`.

    The worker can't always notice that: it may not know what an earlier, killed worker has spent.
    """
    state = step.tasks.get(task_id)
    if state is None or (state.status, state.task.round) != (TaskStatus.DISPATCHED, round_):
        return
    if not step.job.ended and (marked := with_cost_stop(step, state)).is_stopped:
        _stop(step, marked, marked.control.stop_reason)


def stop_costly_rounds(step: Step) -> None:
    """End the tasks that this step would dispatch to an agent although they have reached their limit."""
    while step.spec.budget.task_usd and (
        task_ids := step.take_dispatched(
            lambda task: starts_agent(task) and with_cost_stop(step, step.tasks[task.task_id]).is_stopped
        )
    ):
        for task_id in task_ids:
            end_stopped(step, with_cost_stop(step, step.tasks[task_id]))
