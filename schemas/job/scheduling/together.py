"""Lands the tasks of a set as one change, because they only work together.

Suppose that A, B and C have the same `together`:

1. Each proposes its *part*. The workspace holds the part, and the task waits without an agent or a deadline.
2. When all three wait, a runner merges the parts into one *joint change*. It is proposed in the open round of
   A, the *carrier*. To reviewers, the gate and git it is an ordinary change, so it lands whole or not at all.
3. If it fails the check, it is in `list_failed_sets` until `return_set` sends members back. They work on top
   of the joint change, and what they add are further parts. Then step 2 follows again.
4. If C's part conflicts with the others, the joint change is held without it, and C works on top of that.

Only open tasks count as members. If C fails or is stopped, A and B are joined without it.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.job.branch.gate import check_feedback
from codeconvoy.schemas.job.branch.weakening import after_failed_check, asked_about_delay
from codeconvoy.schemas.job.escalation import escalate
from codeconvoy.schemas.job.reviews.stages import advance
from codeconvoy.schemas.job.state import JobState, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import SetMember, TaskSet
from codeconvoy.schemas.job.step import Dispatch, Step, task_for_worker
from codeconvoy.schemas.job_facts import JobStatus, RoundAnswered
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.paid_turns import TurnCause, TurnReason
from codeconvoy.schemas.parts.reasons import Conflicts, Reason
from codeconvoy.schemas.parts.reports import Section
from codeconvoy.schemas.results import Asked
from codeconvoy.schemas.tasks import EarlierProposal, EditWork, JoinWork

MAX_SETBACKS = 20
"""The most times that a set is joined again after a conflict or an error. These cost its members no round."""
MAX_ADVICE_CHARS = 8_000
"""The advice and the check's output have to fit into one feedback."""
_HOW_TO_MEND = (
    "Your copy now has the work of all these steps, so you can run the check. Mend only the failures whose "
    f"cause is in your own part. If there are none, change nothing, and say so under '{Section.ANSWER}'."
)


class FailedSet(NamedTuple):
    """A set whose joint change has failed the check, and whose members wait for `return_set`."""

    name: str
    task_ids: tuple[str, ...]
    output: str


def list_failed_sets(job: JobState | Step) -> list[FailedSet]:
    return [
        FailedSet(name, _ids(open_members(job, name)), task_set.failure.check_output)
        for name, task_set in _sets(job).items()
        if task_set.failure is not None
    ]


def return_set(step: Step, name: str, advice: Mapping[str, str]) -> None:
    """Send tasks back to their agents, because their set's joint change has failed the check.

    `advice` has a message for each task that is to repair the failure, by task id. If it is empty, or those
    tasks have no round left, all members are sent back. If no member has a round left, all fail.
    """
    task_set = step.job.sets.get(name)
    if task_set is None or (failure := task_set.failure) is None:
        return
    _put_set(step, name, failure=None)
    members = open_members(step, name)
    waiting = [member for member in members if member.waits_for_set]
    named = [member for member in waiting if member.task.task_id in advice]
    for asked in (named, waiting):
        started = [_ask_to_mend(step, one, failure, advice.get(one.task.task_id, "")) for one in asked]
        if any(started):
            return
    if len(waiting) == len(members):
        _fail_members(step, members, f"{_describe_failure(failure)}\n{failure.check_output[-500:]}")


def join_again(step: Step, name: str) -> None:
    """Clear a set's failed check without sending a task back, since a member is already adding more edits.

    The set's parts are merged and checked again once that member has finished.
    """
    _put_set(step, name, failure=None)


def join_set(step: Step, state: TaskState, name: str) -> TaskState:
    """Add a task that is not dispatched yet to the set `name`, whose tasks land as one. Return the task.

    In a job without a gate, the task joins no set.
    """
    task = state.task
    for other, task_set in step.job.sets.items():
        if task.task_id in task_set.members:  # a planner has rewritten the task
            _put_set(step, other, members=tuple(one for one in task_set.members if one != task.task_id))
    if not (name and task.terms.is_gated and state.status.is_open):
        return state
    _put_set(step, name, members=(*step.job.sets.get(name, TaskSet()).members, task.task_id))
    return replace(state, task=replace(task, terms=replace(task.terms, together=name)))


def open_members(job: JobState | Step, name: str) -> list[TaskState]:
    members = (job.tasks[task_id] for task_id in _sets(job).get(name, TaskSet()).members)
    return [member for member in members if member.status.is_open]


def find_carrier(job: JobState | Step, name: str) -> TaskState | None:
    """Return the task of set `name` in whose open round the set's joint change is proposed; else None."""
    return next((member for member in open_members(job, name) if member.joint.work), None)


def follow_sets(step: Step) -> None:
    """Have a set's parts merged once all its tasks wait, and void the joint changes that are out of date.

    A joint change is out of date if a member has got a message, or if the set's members have changed.
    """
    for name in step.job.sets if step.job.status is JobStatus.RUNNING else ():
        members = open_members(step, name)
        addressed = [member for member in members if _has_new_message(step, member)]
        if not members:  # a member may be continued after its job has moved to another workspace
            _set_base(step, name, (), ())
            _put_set(step, name, failure=None, setbacks=0)
        elif carrier := find_carrier(step, name):
            if addressed or carrier.joint.task_ids != _ids(members):
                _withdraw(step, carrier)
        elif addressed:
            for member in addressed:
                _deliver_message(step, member)
        elif step.job.sets[name].failure is not None:
            if step.job.ends_as is not None:  # nobody will give advice any more
                return_set(step, name, {})
        elif all(member.waits_for_set for member in members):
            _start_join(step, members)


def withdraw_part(step: Step, state: TaskState) -> bool:
    """Void the joint change that contains a waiting task's edits. Return whether there is such a change."""
    carrier = find_carrier(step, state.task.terms.together) if state.waits_for_set else None
    if carrier is not None:
        _withdraw(step, carrier)
    return carrier is not None


# Answers ------------------------------------------------------------------------------------------


def with_joint_base(step: Step, state: TaskState, fact: RoundAnswered) -> TaskState:
    """If a set's joint change was held or has failed the check, let the members' next rounds build on it.

    `state` is the task whose round `fact` answers. Return that task with its new `stacked_on`.
    """
    answer = fact.answer
    is_held = answer.kind is AnswerKind.HELD
    is_refused = answer.kind is AnswerKind.SENT_BACK and bool(answer.check_output or answer.weakened)
    if state.joint.work is None or not (is_held or is_refused):
        return state
    # A repeated answer does not name the proposal.
    offset = answer.held if is_held else max(fact.proposal, state.queued.proposal if state.queued else -1)
    base = (offset,) if offset >= 0 else ()
    _set_base(step, state.task.terms.together, state.joint.task_ids, base)
    return _with_work(state, stacked_on=base)


def on_member_answered(step: Step, state: TaskState, fact: RoundAnswered) -> bool:
    """Handle the end of a round of a task in a set. Return False if the ordinary rules apply instead."""
    answer = fact.answer
    if not state.task.terms.together or step.job.status is not JobStatus.RUNNING:
        return False
    if state.joint.work is not None:
        return _on_joint_answered(step, state, answer)
    if answer.kind is AnswerKind.HELD:
        _wait(step, replace(state, result=fact.result, joint=SetMember(part=answer.held)))
        return True
    has_added_nothing = answer.kind is AnswerKind.LANDED and not isinstance(fact.result, Asked)
    if has_added_nothing and state.joint.part is not None:
        _wait(step, state)
        return True
    return False


def _on_joint_answered(step: Step, carrier: TaskState, answer: Answer) -> bool:
    name = carrier.task.terms.together
    if answer.kind is AnswerKind.LANDED or answer.is_head_red:
        return False
    if answer.weakened or (answer.kind is AnswerKind.HELD and not answer.misfits):
        return False  # the carrier's agent answers the question about weakened tests, and the reviewers
    _wait(step, carrier)
    if answer.check_output:
        step.count(failed_checks=1)
        _put_set(step, name, failure=answer)
    elif carrier.status is not TaskStatus.VOIDED:
        _on_setback(step, name, answer)
    return True


def _on_setback(step: Step, name: str, answer: Answer) -> None:
    """Send back the members whose parts don't merge. If there are none, `follow_sets` joins the set again."""
    setbacks = step.job.sets[name].setbacks + 1
    _put_set(step, name, setbacks=setbacks)
    if setbacks > MAX_SETBACKS or answer.kind is AnswerKind.REFUSED:
        reason = answer.misfits[0].reason if answer.misfits else answer.reason
        _fail_members(step, open_members(step, name), f"the parts of {name!r} can't land as one: {reason}")
        return
    for misfit in answer.misfits:
        member = step.tasks[misfit.task_id]
        if member.waits_for_set:
            step.count(conflicts=1)
            member = _with_cause(member.with_free_round(), TurnReason.CONFLICT)
            if not _send_back(step, member, Conflicts(misfit.reason, "")):
                _fail_members(step, [member], misfit.reason)


def end_set(step: Step, carrier: TaskState) -> tuple[TaskState, list[TaskState]]:
    """Take the tasks out of a set whose joint change has landed.

    Return the carrier, in whose round the change has landed, and the other members, which are done now.
    """
    if carrier.joint.work is None:
        return carrier, []
    name = carrier.task.terms.together
    carrier_id = carrier.task.task_id
    landed = [step.tasks[task_id] for task_id in carrier.joint.task_ids]
    # The carrier's agent mends the whole change if that has to be carried onto new commits.
    scopes = [member.task.writes for member in landed]
    writes = tuple(dict.fromkeys(glob for scope in scopes for glob in scope)) if all(scopes) else ()
    step.put_task(_with_work(carrier, writes=writes))
    _set_base(step, name, (), ())
    late = tuple(one for one in step.job.sets[name].members if one not in carrier.joint.task_ids)
    _put_set(step, name, members=late, setbacks=0)
    for task_id in carrier.joint.task_ids:
        member = step.tasks[task_id]
        landed_as = SetMember(landed_in="" if task_id == carrier_id else carrier.task.goal_id)
        task = replace(member.task, terms=replace(member.task.terms, together=""))
        step.put_task(replace(member, task=task, suspended_by=None, joint=landed_as))
    others = (step.tasks[task_id] for task_id in carrier.joint.task_ids if task_id != carrier_id)
    return step.tasks[carrier_id], [member for member in others if member.status.is_open]


# Steps of the rules above -------------------------------------------------------------------------


def _wait(step: Step, member: TaskState) -> None:
    part = member.joint.part
    assert part is not None, "only a member with a part waits"
    step.suspend(
        _with_work(member, feedback=()),  # its agent has dealt with that
        TaskEvent.HELD,
        joint=SetMember(part=part),
        former=EarlierProposal(proposal=part),
        acceptance=None,
        conflict=member.conflict.cleared(),
        queued=None,
        reason="",
        troubles=(),
    )


def _start_join(step: Step, members: Sequence[TaskState]) -> None:
    """Have the first member carry the joint change, in a round that does not count against `max_rounds`."""
    carrier = members[0]
    work = JoinWork(parts=tuple(member.joint.part for member in members if member.joint.part is not None))
    joint = carrier.joint.updated(work=work, task_ids=_ids(members))
    wait = carrier.wait.updated(reminders=0)
    joining = step.move(carrier.with_free_round(), TaskEvent.ACCEPTED, joint=joint, wait=wait)
    assert joining is not None, "the member's part is held"
    step.commands.append(Dispatch(task_for_worker(joining)))


def _withdraw(step: Step, carrier: TaskState) -> None:
    if voided := step.move(carrier, TaskEvent.GIVEN_UP, reason="its set has changed"):
        step.void(voided)


def _has_new_message(step: Step, member: TaskState) -> bool:
    is_addressed = member.task.task_id in step.job.inbox.addressed and bool(member.unread)
    has_proposed = member.waits_for_set or member.joint.work is not None
    return is_addressed and has_proposed and step.job.ends_as is None


def _deliver_message(step: Step, member: TaskState) -> None:
    inbox = step.job.inbox
    addressed = tuple(task_id for task_id in inbox.addressed if task_id != member.task.task_id)
    step.change(inbox=inbox.updated(addressed=addressed))
    step.resume(_with_cause(member.with_free_round(), TurnReason.MESSAGE))


def _ask_to_mend(step: Step, member: TaskState, failure: Answer, advice: str) -> bool:
    output = failure.check_output
    member = _with_cause(after_failed_check(member), TurnReason.CHECK)
    if failure.is_overdue:
        output = str(check_feedback(failure, is_final=False))
        member = asked_about_delay(member)
    elif failure.is_free:
        member = member.with_free_round()
    feedback = f"{_describe_failure(failure)}\n{output}\n\n{_HOW_TO_MEND}"
    if advice:
        feedback += f"\n\n{UserMessage(number=0, text=advice[:MAX_ADVICE_CHARS], is_from_planner=True)}"
    return _send_back(step, member, feedback)


def _describe_failure(failure: Answer) -> str:
    return f"the steps that are merged together fail the check: {failure.check_cause}".removesuffix(": ")


def _send_back(step: Step, member: TaskState, feedback: Reason) -> bool:
    """Dispatch the open round of a waiting member. Return False if it has no round left."""
    if member.task.round > step.last_round(member):
        return escalate(step, member, feedback)
    step.resume(member, feedback)
    return True


def _fail_members(step: Step, members: Sequence[TaskState], reason: str) -> None:
    """End the waiting members. Their open rounds were never dispatched, so they need no void."""
    event = TaskEvent.FAILED if step.job.ends_as is None else TaskEvent.CANCELLED
    for member in members:
        if member.waits_for_set:
            step.move(member, event, reason=reason)
            advance(step, member.unit)


def _set_base(step: Step, name: str, task_ids: Sequence[str], base: tuple[int, ...]) -> None:
    """Let the next rounds of some members begin on a joint change, and those of the others on the head."""
    for member in (step.tasks[task_id] for task_id in step.job.sets[name].members):
        stacked_on = base if member.task.task_id in task_ids else ()
        if member.task.stacked_on != stacked_on:
            step.put_task(_with_work(member, stacked_on=stacked_on))


def _with_work(state: TaskState, **fields: object) -> TaskState:
    assert isinstance(state.task.work, EditWork), "only authors are members"
    return replace(state, task=replace(state.task, work=replace(state.task.work, **fields)))


def _with_cause(state: TaskState, reason: TurnReason) -> TaskState:
    return replace(state, paid_turns=state.paid_turns.updated(next_cause=TurnCause(reason)))


def _put_set(step: Step, name: str, **fields: object) -> None:
    sets = step.job.sets
    step.change(sets={**sets, name: sets.get(name, TaskSet()).updated(**fields)})


def _sets(job: JobState | Step) -> Mapping[str, TaskSet]:
    return job.job.sets if isinstance(job, Step) else job.sets


def _ids(members: Sequence[TaskState]) -> tuple[str, ...]:
    return tuple(member.task.task_id for member in members)
