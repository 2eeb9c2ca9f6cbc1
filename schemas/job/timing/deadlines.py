"""Handles the facts about waits: deadlines, delays of workers, and merges that begin."""

import msgspec

from codeconvoy.schemas.job.branch.gate import on_late_gate
from codeconvoy.schemas.job.change_times import with_agent_end
from codeconvoy.schemas.job.life_cycle.ending import ask_to_close, give_up
from codeconvoy.schemas.job.life_cycle.prepare_runs import on_preparing
from codeconvoy.schemas.job.scheduling.claiming import claim_files
from codeconvoy.schemas.job.state import RUNNER_ROLE, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job.state_parts.delay_causes import most_frequent
from codeconvoy.schemas.job.state_parts.features import NEVER
from codeconvoy.schemas.job.steering.conversations import on_late_answer
from codeconvoy.schemas.job.step import Dispatch, Propose, Step, more, task_for_worker
from codeconvoy.schemas.job.timing.long_checks import extend_while_checking
from codeconvoy.schemas.job.work_kinds import queue_of
from codeconvoy.schemas.job_facts import (
    DeadlinePassed,
    JobStatus,
    MergeBegun,
    TaskDelayed,
    TaskDispatched,
    TasksWaiting,
)
from codeconvoy.schemas.parts.votes import PERSON
from codeconvoy.schemas.proposals import Unmerged
from codeconvoy.schemas.queues import describe_queue
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS


def current(step: Step, task_id: str, round_: int) -> TaskState | None:
    """Return the state of a task if `round_` is its present round and is still open; else None."""
    state = step.tasks.get(task_id)
    if state is not None and state.task.round == round_ and state.status.is_open:
        return state
    return None


def on_dispatched(step: Step, fact: TaskDispatched) -> None:
    """Set the deadline of the rounds, or of the job, that a `TaskDispatched` fact names and that have none.

    A fact whose deadline has passed already is ignored: it may be repeated from an earlier wait.
    """
    job = step.job
    if fact.deadline <= job.passed:
        return
    if not fact.task_id:
        if fact.round == 0 and job.deadline < 0:
            step.change(deadline=fact.deadline)
        elif fact.round == job.closing.attempts and job.closing.deadline < 0:
            step.change(closing=job.closing.updated(deadline=fact.deadline))
    for task_id, round_ in (
        (fact.task_id, fact.round),
        *((other.task_id, other.round) for other in fact.also),
    ):
        state = current(step, task_id, round_)
        if state is not None and state.deadline < 0:
            wait = state.wait.updated(answered_before=job.answered.get(state.task.role, 0))
            step.put_task(msgspec.structs.replace(state, deadline=fact.deadline, wait=wait))


def on_waiting(step: Step, fact: TasksWaiting) -> None:
    """Handle a worker's report that tasks of the job wait for a slot, while the worker's queue is moving.

    The waiting rounds then don't time out, and the job's deadline moves by the time that it has waited for
    other jobs. An author's round may also be waiting in the queue of a merge worker.
    """
    dispatched = [state for state in step.tasks.values() if state.status is TaskStatus.DISPATCHED]
    roles = {state.task.role for state in dispatched if task_for_worker(state).role == fact.role}
    for role in sorted(roles):
        step.change(answered=more(step.job.answered, role))
    if fact.waited_ms and roles and 0 < step.job.deadline < NEVER:
        # Each worker reports its own tasks. If all tasks wait, the shares add up to the time that has passed.
        step.change(deadline=step.job.deadline + fact.waited_ms // len(dispatched))
    elif fact.waited_ms and fact.role == RUNNER_ROLE:  # its queued changes wait for the checks of other jobs
        extend_while_checking(step)


def on_deadline(step: Step, fact: DeadlinePassed, timestamp: int) -> None:
    """End a wait whose deadline has passed, unless the deadline has since moved beyond `timestamp`."""
    job = step.job
    if not fact.task_id:
        if fact.round == 0 and job.status is JobStatus.RUNNING and 0 <= job.deadline <= timestamp:
            _on_late_job(step)
        elif fact.round == job.closing.attempts and 0 <= job.closing.deadline <= timestamp:
            step.change(passed=max(job.passed, job.closing.deadline))
            ask_to_close(step)
        return
    state = current(step, fact.task_id, fact.round)
    if state is None or not 0 <= state.deadline <= timestamp:
        return
    step.change(passed=max(job.passed, state.deadline))
    if state.status is TaskStatus.ASKING:
        on_late_answer(step, state)
        return
    if state.status is TaskStatus.MERGING:
        _on_late_merge(step, state)
        return
    if state.status is TaskStatus.QUEUED:
        on_late_gate(step, state)
        return
    is_dispatched = state.status is TaskStatus.DISPATCHED
    if is_dispatched and state.task.awaits_preflight and step.is_beside_preflight:  # that has a deadline too
        step.put_task(msgspec.structs.replace(state, deadline=step.no_deadline_yet))
        return
    role = state.task.role
    if is_dispatched and not any(trouble.round == fact.round for trouble in state.troubles):
        if (
            job.answered.get(role, 0) > state.wait.answered_before
        ):  # its queue moves: it may not have been started yet
            step.put_task(msgspec.structs.replace(state, deadline=step.no_deadline_yet))
            return
        queue = queue_of(state.task, job.pool)
        state = step.trouble(
            state, f"no worker of {describe_queue(queue)} has answered; is `convoy worker {queue}` running?"
        )
    reason = state.reason if state.status is TaskStatus.VOIDED else _why_late(step, state)
    late = step.move(state, TaskEvent.LATE, reason=reason)
    assert late is not None, "every wait has a deadline"
    if late.status is TaskStatus.LAST_CALL:
        step.commands.append(Dispatch(msgspec.structs.replace(task_for_worker(state), is_last_call=True)))
    else:
        step.void(late)


def _on_late_job(step: Step) -> None:
    job = step.job
    spec = step.spec
    if job.campaign.pilot is Pilot.WAITING:
        give_up(step, JobStatus.PARTIAL, f"nobody approved the pilot within {spec.human.deadline_seconds} s")
    elif _waits_for_people(step):
        step.change(passed=max(job.passed, job.deadline), deadline=step.no_deadline_yet)
    else:
        give_up(step, JobStatus.TIMED_OUT, f"not done after {spec.deadline_seconds} s{_delays(step)}")


def _waits_for_people(step: Step) -> bool:
    """Return whether the job waits only for people. Those waits have deadlines of their own."""
    waiting = [state for state in step.tasks.values() if state.status.is_open and not state.is_blocked]
    return bool(waiting) and all(
        state.waits_for_person or state.status is TaskStatus.HELD for state in waiting
    )


def _on_late_merge(step: Step, state: TaskState) -> None:
    """Go on waiting for a merge: its author has done its part, and is not asked again for a long queue.

    The merge is dispatched once more, in case it was lost. One that a worker could not make in all that time
    is given up, for the next strategy.
    """
    begun = state.merge
    merge = task_for_worker(state)
    late = step.move(state, TaskEvent.LATE, wait=state.wait.reminded())
    assert late is not None, "a merge is waited for until it is answered"
    if state.waits_for_turn:  # it was not dispatched yet
        return
    if begun is not None and state.wait.is_delayed:
        unmerged = Unmerged(merge=begun.merge, reason=_why_late(step, state)[:MAX_REASON_CHARS])
        step.commands.append(Propose(state.task.task_id, state.task.round, unmerged))
    else:
        step.trouble(late, f"its merge waits for role {merge.role}; is `convoy worker {merge.role}` running?")
        step.commands.append(Dispatch(merge))


def _why_late(step: Step, state: TaskState) -> str:
    spec = step.spec
    if state.task.role == PERSON:
        return f"nobody decided within {spec.human.deadline_seconds} s"
    if state.waits_for_person:
        return f"no person resolved the conflict within {spec.human.deadline_seconds} s"
    last = state.troubles[-1]
    often = f", in {last.rounds} rounds" if last.rounds > 1 else ""
    return f"not done within {spec.round_seconds} s{often}: {last.reason}"


def _delays(step: Step) -> str:
    """Describe the most frequent delay of the open tasks, as a suffix for the job's reason."""
    waiting = [state for state in step.tasks.values() if state.status.is_open]
    last = (f"{state.task.role}: {state.troubles[-1].reason}" for state in waiting if state.troubles)
    reason, count = most_frequent(last)
    if count:
        return f"; {count} of {len(waiting)} open tasks were delayed: {reason}"
    return ""


def on_delayed(step: Step, fact: TaskDelayed) -> None:
    """Record a worker's report that a task's round is delayed, for example by an outage.

    A delayed merge has at least reached a worker, so its deadline starts again.
    """
    if fact.is_preparing:
        on_preparing(step, fact)
        return
    state = current(step, fact.task_id, fact.round)
    if state is None:
        return
    begun = state.merge
    state = step.trouble(state, fact.reason)
    if state.status is TaskStatus.QUEUED:
        step.put_task(msgspec.structs.replace(state, wait=state.wait.updated(gate_delay=fact.reason)))
    is_merge = state.status is TaskStatus.MERGING and begun is not None and begun.merge.number == fact.merge
    if is_merge and not state.wait.is_delayed:
        wait = state.wait.updated(is_delayed=True, reminders=0)
        step.put_task(msgspec.structs.replace(state, wait=wait, deadline=step.no_deadline_yet))


def on_merge_begun(step: Step, fact: MergeBegun, timestamp: int) -> None:
    """Mark a task as merging, since its proposal conflicts with changes that have landed.

    The fact is ignored if it is late, or if the job is closed.
    """
    state = current(step, fact.task_id, fact.round)
    if state is None or step.job.is_closed:
        return
    if state.merge is not None and fact.merge.number <= state.merge.merge.number:
        return
    if state.queued is not None and fact.merge.number <= state.queued.merges:
        return
    fact = msgspec.structs.replace(fact, failed_turns=fact.failed_turns or state.failed_turns)
    proposed_at = state.conflict.proposed_at if state.merge is not None else timestamp
    begun = step.move(
        with_agent_end(state, fact.agent_ended_at).with_delivered(fact.delivered),
        TaskEvent.MERGE_BEGUN,
        conflict=state.conflict.updated(merge=fact, proposed_at=proposed_at),
        wait=state.wait.updated(is_delayed=False, reminders=0),
    )
    if begun is not None and state.merge is None:
        step.count(conflicts=1)
    if begun is not None and fact.is_deferred:
        claim_files(step, begun)
