"""The rules that users give to all agents of a job.

An author gets a rule as a message: at once if its round is dispatched, and otherwise with its next round.
If its agent has missed the rule, it gets another round. Other agents get the rules with their goal.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.plan_outline import is_in_outline
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.messages import MAX_RULES_BYTES, UserMessage, new_rule
from codeconvoy.schemas.tasks import EditWork


def check_rules(rules: Iterable[UserMessage]) -> None:
    """Refuse rules that would not fit into the records of tasks.

    Raises:
        BadInput: they are too long together.
    """
    if sum(len(f"{rule}{rule.by}".encode()) for rule in rules) > MAX_RULES_BYTES:
        reason = f"the rules of the job would have more than {MAX_RULES_BYTES:,} bytes"
        raise BadInput("text", reason, "Shorten it, or put it in a file of the repository and name that")


def with_instructions(job: JobState, state: TaskState) -> TaskState:
    """Return a task with the job's rules and, if it is a step, with the user's messages to other steps."""
    task = state.task
    relayed = [
        replace(new_rule(str(note), note.by), is_relayed=True)
        for note in job.notes.of_users
        if note.goal_id != task.goal_id
    ]
    # Judges get these messages with the plan.
    is_step = relayed and job.spec and isinstance(task.work, EditWork) and is_in_outline(job.spec, task)
    return with_rules(state, (*job.rules, *relayed) if is_step else job.rules)


def with_rules(state: TaskState, rules: Sequence[UserMessage]) -> TaskState:
    task = state.task
    work = state.task.work
    if not rules or kind_of(work).agent_kind is None:
        return state
    if not isinstance(work, EditWork):
        goal = "\n\n".join((task.goal, *(str(rule) for rule in rules if str(rule) not in task.goal)))
        return replace(state, task=replace(task, goal=goal))
    known = {message.text for message in work.messages}
    new = (rule for rule in rules if rule.text not in known)
    numbered = (replace(rule, number=number) for number, rule in enumerate(new, task.last_message + 1))
    return replace(state, task=replace(task, work=replace(work, messages=(*work.messages, *numbered))))
