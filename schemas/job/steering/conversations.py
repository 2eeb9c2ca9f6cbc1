"""Passes users' messages to the agents of a job, and has tasks wait for the answers to their questions.

A running agent reads its messages from the projection, and its result names the last one that it has read. If
a later one is left when the task's unit ends, the task gets another round.

A proposal in the gate's queue is withdrawn if its agent has missed a message. Its round is voided, so
`proposals` decides a race with its landing: if the change has landed first, the rule above applies.

A question ends its round. The task is then suspended, and occupies no agent. The words of a blocked agent
count as a question for which no job waits: the user may need days to remove the cause.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.campaign.tasks import without_claims
from codeconvoy.schemas.job.reviews.stages import advance
from codeconvoy.schemas.job.state import Stage, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.resuming import resume_task
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.user_rules import check_rules, with_rules
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus, MessageSent, RuleAdded
from codeconvoy.schemas.parts.attachments import check_attachments, joined
from codeconvoy.schemas.parts.messages import (
    MAX_QUESTION_CHARS,
    MAX_QUESTIONS,
    MAX_UNREAD_BYTES,
    AgentQuestion,
    UserMessage,
    new_rule,
    size_of_comments,
)
from codeconvoy.schemas.parts.paid_turns import TurnCause, TurnReason
from codeconvoy.schemas.parts.reasons import AgentBlocked, UnansweredQuestion
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import EarlierProposal, EditWork

NO_ANSWER = "Nobody has answered. Decide yourself, and name your assumption in the commit message."
TRY_AGAIN = "Try again: what has blocked you may be gone."
FINISH = (
    "Finish the missing part\n\nYou have reported that a part of your goal is missing. Do that part now. "
    'Begin your final message with the line of JSON again, with the outcome "done" if nothing is missing.'
)
WITHDRAWN = "it has left the queue for a message"


def with_message(state: TaskState, sent: MessageSent) -> TaskState:
    """Return a task with one more message, which also answers its open question.

    Raises:
        BadInput: the task can't take the message.
    """
    _check_recipient(state, sent)
    size = len(sent.text.encode()) + size_of_comments(sent.comments)
    if sum(map(_size, state.unread)) + size > MAX_UNREAD_BYTES:
        reason = f"the messages of this round would have more than {MAX_UNREAD_BYTES:,} bytes"
        raise BadInput("text", reason, "Send it when the agent has finished")
    return _append(state, sent)


def with_result(state: TaskState, result: Worked | Asked) -> TaskState:
    """Return a task with its agent's report, and with the number of the last message that it has read."""
    state = state.with_delivered(result.delivered)
    work = state.task.work
    if result.report is None or not isinstance(work, EditWork):
        return state
    return replace(state, task=replace(state.task, work=replace(work, report=result.report)))


def without_answer(state: TaskState) -> TaskState:
    """Return the task with a standard message for its agent, in place of one from the user.

    After incomplete work, the message is to finish it. After a question, it is to decide alone. A blocked
    agent is asked to try again.
    """
    if state.is_incomplete and not state.unread:
        return _append(state, MessageSent(task_id=state.task.task_id, text=FINISH, by=""))
    if state.question:
        text = TRY_AGAIN if state.question.is_blocker else NO_ANSWER
        return _append(state, MessageSent(task_id=state.task.task_id, text=text, by=""))
    return state


def _check_recipient(state: TaskState, sent: MessageSent) -> None:
    task = state.task
    question = state.question
    if task.plan_scope and not state.waiting_plan:
        remedy = f'Send the message to its job: convoy tell {task.job_id} "…"'
        raise BadInput("task_id", "a planner takes a message only while its plan waits", remedy)
    if not (kind_of(task.work).takes_messages or state.waiting_plan):
        reason = f"task {task.task_id} of role {task.role} is not the author of a change"
        raise BadInput("task_id", reason, "Only authors take messages: `convoy tasks` lists them")
    if sent.question and (question is None or question.number != sent.question):
        reason = f"task {task.task_id} has no open question"
        if question is not None:
            reason += f" {sent.question}"
        raise BadInput("question", reason, "It may be answered already. `convoy tell` sends a message anyway")
    can_resume = state.is_stopped and not state.is_blocked
    if question is None and not can_resume and state.status in (TaskStatus.CANCELLED, TaskStatus.SKIPPED):
        remedy = f"Continue its job first: convoy retry {task.job_id}"
        raise BadInput("task_id", f"task {task.task_id} was {state.status}", remedy)


def _append(state: TaskState, sent: MessageSent) -> TaskState:
    question = state.question.text if state.question else ""
    new = UserMessage(
        number=state.task.last_message + 1,
        text=sent.text,
        by=sent.by,
        question=question,
        is_follow_up=state.status is TaskStatus.DONE,
        attachments=sent.attachments,
        comments=sent.comments,
        interrupts=sent.interrupts,
    )
    messages = (*state.task.messages, new)
    # Read messages stay while there is room, for reviewers and for agents without a conversation.
    while messages[0].number <= state.delivered and sum(map(_size, messages)) > MAX_UNREAD_BYTES:
        messages = messages[1:]
    work = replace(state.task.work, messages=messages)
    conversation = state.conversation.updated(question=None)
    return replace(state, task=replace(state.task, work=work), conversation=conversation)


def _size(message: UserMessage) -> int:
    names = "".join(file.name + file.sha256 for file in message.attachments)
    return len(f"{message}{message.by}{names}".encode()) + size_of_comments(message.comments)


def on_message(step: Step, state: TaskState, sent: MessageSent) -> None:
    """Give a message to a task of a running job.

    Raises:
        BadInput: the task can't take it.
    """
    state = with_message(state, sent)
    if state.is_stopped:
        resume_task(step, state)
    elif state.status is TaskStatus.ASKING:
        step.put_task(state)
        end_wait(step, state)
    else:
        _address(step, state)


def send_planners_message(step: Step, state: TaskState, text: str) -> None:
    """Give a step a message from its planner. A failed step continues, and so do the steps that need it.

    Raises:
        BadInput: the task can't take the message.
    """
    state = replace(state, conversation=state.conversation.updated(question=None))  # only the user answers
    state = with_message(state, MessageSent(task_id=state.task.task_id, text=text, by=""))
    *earlier, message = state.task.messages
    work = replace(state.task.work, messages=(*earlier, replace(message, is_from_planner=True)))
    state = replace(state, task=replace(state.task, work=work))
    if state.status is TaskStatus.FAILED:
        resume_task(step, state)
        _mark_delivered(step, [state.task.task_id])  # if the step fails again, its planner decides
    else:
        _address(step, state)


def _address(step: Step, state: TaskState) -> None:
    """Store a task with a new message, which gets another round if its agent misses that."""
    step.put_task(state)
    inbox = step.job.inbox
    if state.task.task_id not in inbox.addressed:
        step.change(inbox=inbox.updated(addressed=(*inbox.addressed, state.task.task_id)))


def on_rule(step: Step, added: RuleAdded) -> None:
    """Add a rule for all agents. Those of dispatched rounds find it among their messages.

    Raises:
        BadInput: the job's rules would be too long.
    """
    rule = replace(new_rule(added.text, added.by), attachments=added.attachments)
    check_rules((*step.job.rules, rule))
    if added.attachments:  # reviewers and retries get only the text of a rule
        shared = joined(step.spec.attachments, added.attachments)
        check_attachments(shared)
        step.change(spec=replace(step.spec, attachments=shared))
    step.change(inbox=step.job.inbox.updated(rules=(*step.job.inbox.rules, rule)))
    for state in list(step.tasks.values()):
        if state.status is TaskStatus.DISPATCHED and kind_of(state.task.work).takes_messages:
            step.put_task(with_rules(state, step.job.rules))


def note_missed_rules(step: Step, state: TaskState) -> None:
    """If a task's agent has not read one of the user's rules, mark the task for another round.

    The same happens for any other message that an agent has missed.
    """
    task_id = state.task.task_id
    inbox = step.job.inbox
    if any(message.is_rule for message in state.unread) and task_id not in inbox.addressed:
        step.change(inbox=inbox.updated(addressed=(*inbox.addressed, task_id)))


def withdraw_proposals(step: Step) -> None:
    """Take a proposal out of the gate's queue, by voiding its round, if its agent has missed a message."""
    for task_id in step.job.inbox.addressed:
        state = step.tasks[task_id]
        if state.status is TaskStatus.QUEUED and is_outdated(step, state):
            voided = step.move(state, TaskEvent.GIVEN_UP, reason=WITHDRAWN)
            assert voided is not None, "a queued round can be given up"
            step.void(voided)


def is_outdated(step: Step, state: TaskState) -> bool:
    """Return whether a queued proposal's agent has missed a user's message, and can get another round."""
    if state.queued is None or state.queued.delivered is None or step.job.ends_as is not None:
        return False
    is_by_person = state.suspended_by is TaskEvent.NEEDS_PERSON  # the agent's draft lacks that resolution
    return bool(state.unread) and not is_by_person


def on_withdrawn(step: Step, state: TaskState) -> None:
    """Start a free round for an agent whose proposal has left the gate's queue because of a new message."""
    assert state.queued is not None, "the proposal was queued"
    _mark_delivered(step, [state.task.task_id])
    former = EarlierProposal(proposal=state.queued.proposal, has_landed=False)
    paid_turns = state.paid_turns.updated(next_cause=TurnCause(TurnReason.MESSAGE))
    step.send_again(replace(state.with_free_round(), former=former, paid_turns=paid_turns), why=None)


def deliver_messages(step: Step) -> None:
    """Start another round of each task that has ended before its agent read the user's latest message."""
    ended = [
        task_id for task_id in step.job.inbox.addressed if step.units[step.tasks[task_id].unit].stage.ended
    ]
    if not ended or step.job.ends_as is not None:
        return
    _mark_delivered(step, ended)
    for task_id in ended:
        state = step.tasks[task_id]
        if state.unread and state.status in (TaskStatus.DONE, TaskStatus.FAILED):
            unit = step.units[state.unit]
            # A follow-up is new work, so it has all of its rounds again.
            extra_rounds = state.extra_rounds.updated(free=state.task.round)
            next_state = without_claims(state) if state.changed else state
            step.send_again(replace(next_state, extra_rounds=extra_rounds), why=None)
            step.put_unit(unit, stage=Stage.GENERATE, tasks=unit.authors, visits=unit.visits + 1, reason="")


def _mark_delivered(step: Step, task_ids: Sequence[str]) -> None:
    inbox = step.job.inbox
    step.change(
        inbox=inbox.updated(
            addressed=tuple(task_id for task_id in inbox.addressed if task_id not in task_ids)
        )
    )


def on_asked(step: Step, state: TaskState, asked: Asked) -> None:
    task = state.task
    work = state.task.work
    assert isinstance(work, EditWork), "only authors ask"
    question = AgentQuestion(
        number=work.questions + 1,
        text=asked.question[:MAX_QUESTION_CHARS],
        preamble=asked.preamble[-MAX_QUESTION_CHARS:],
        is_blocker=asked.is_blocker,
    )
    state = replace(state.with_free_round(), troubles=(), reason="", coded_reason=None)
    asking = replace(state, conversation=state.conversation.updated(question=question))
    blocks_campaign = asked.is_blocker and bool(step.spec.until)  # an open task would keep its share
    if state.unread and task.task_id in step.job.inbox.addressed and step.job.ends_as is None:
        _mark_delivered(step, [task.task_id])
        step.send_again(state, why=None)  # the message may settle the question
    elif step.job.ends_as is not None or question.number > MAX_QUESTIONS or blocks_campaign:
        _leave_unanswered(step, asking)
    else:
        task = replace(task, work=replace(work, questions=question.number))
        step.suspend(replace(asking, task=task), TaskEvent.ASKED, conflict=state.conflict.cleared())
        step.change(inbox=step.job.inbox.updated(has_questions=True))


def on_late_answer(step: Step, state: TaskState) -> None:
    """Handle a question that nobody has answered by its deadline: the agent is told to decide by itself.

    A blocked agent's task fails instead, since the agent would only be paid to repeat itself. If a plan waits
    for acceptance, the job times out.
    """
    if state.waiting_plan:  # `give_up_questions` then ends the task
        step.ends(
            JobStatus.TIMED_OUT, f"nobody accepted the plan within {step.spec.human.deadline_seconds} s"
        )
    elif state.blocker:
        _leave_unanswered(step, state)
    else:
        end_wait(step, without_answer(state))


def end_wait(step: Step, state: TaskState) -> None:
    step.restart_deadline()
    step.resume(state)


def give_up_questions(step: Step) -> None:
    """Fail the tasks that wait for the user's answer, if the job no longer waits for it.

    That is so if the job is ending, or if it has no other work and is not set to wait for answers.
    """
    if not step.job.inbox.has_questions:
        return
    if step.job.ends_as is None and _keeps_questions_open(step):
        return
    for state in list(step.tasks.values()):
        if state.status is TaskStatus.ASKING:
            _leave_unanswered(step, state)
    step.change(inbox=step.job.inbox.updated(has_questions=False))


def _keeps_questions_open(step: Step) -> bool:
    has_blocker = False
    for state in step.tasks.values():
        if state.is_blocked or state.waits_for_set or not state.status.is_open:
            continue
        if state.blocker:
            has_blocker = True
        elif state.question is None or step.spec.human.waits:
            return True
    return step.spec.human.waits and not has_blocker


def _leave_unanswered(step: Step, state: TaskState) -> None:
    assert state.question is not None, "the task has asked"
    text = state.question.text
    reason = AgentBlocked(text) if state.question.is_blocker else UnansweredQuestion(text)
    step.move(state, TaskEvent.FAILED, reason=reason)
    advance(step, state.unit)
