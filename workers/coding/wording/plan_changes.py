"""A planner's further turn: the message about its running plan, and the validation of its answer."""

from collections.abc import Iterator, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.plan_outline import MAX_PLANNED_TASKS, digests_of
from codeconvoy.schemas.job.scheduling.task_graph import order_problems
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.messages import MAX_MESSAGE_BYTES
from codeconvoy.schemas.parts.plan_records import CheckState, PlanChanges, PlanProgress, StepState, StepStatus
from codeconvoy.schemas.results import Planned
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.plan_format import PlannedTask, check_parts, decode_answer

NO_CHANGES = '{"tasks": []}'

_RUNNING = """\
Your plan is being carried out, and has news for you below: a step with a problem or with "Further work", or \
a message from the user. Your copy of the project now has all steps that are merged. The other steps go \
on meanwhile, and you get another turn when all have ended."""
_FINAL = """\
No step of your plan is left, and your copy of the project now holds the result. Decide whether the goal is \
met. The user is waiting, so be quick: go through the goal's requirements, and look into the code only for \
one that neither a report nor a passing test covers. Add work only for what the goal asks for and the result \
lacks. Put ideas for polish into your final message instead."""
_FORMAT = """\
Change nothing in the project yourself. Your earlier answers are stored, and {path} is empty again. To \
change the plan, write JSON there, with only the keys that you need:

- "messages": {{"ID": "text"}} goes to a step's agent. One that has ended continues in its conversation, \
which is the quickest way to have its part mended or completed.
- "tasks": new steps, in the same form as before. The id of a waiting or skipped step rewrites that step.
- "withdraw": ["ID"] gives up steps that are waiting, skipped, failed or incomplete. A step that needs one \
of them then starts without it, unless you rewrite its `needs`.
- "contract": replaces the contract for later turns of the agents.
{verdict}
If {condition}, leave that file as it is. The user reads your final message: \
give your reason in one or two sentences.{width}"""
_WIDTH = " {} agents can work at once, so give independent failures to different agents."
_VERDICTS = """\
- "met": true, if the goal is met although a step has failed or is incomplete.
- "missing": "text", if you give up: what is missing, and why.
"""
_STATES = {
    StepState.RUNNING: "started, but not merged yet",
    StepState.ASKING: "waits for an answer from the user",
    StepState.INCOMPLETE: "merged, but incomplete",
    StepState.SKIPPED: "skipped, since a step that it needs is not done",
    StepState.DECLINED: "removed by the user. Its work is no longer part of the goal: never plan it again",
}


class _Answer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    tasks: tuple[PlannedTask, ...] = ()
    contract: str = ""
    withdraw: tuple[str, ...] = ()
    messages: dict[str, str] = {}
    met: bool = False
    missing: str = ""


def progress_message(progress: PlanProgress, path: str, width: int) -> str:
    """Return the message that reports the state of a running plan to its planner, and asks for changes.

    The planner writes those to the file `path`. `width` agents can work at once.
    """
    has_undone = any(step.state.is_undone for step in progress.steps)
    is_settled = progress.is_final and not has_undone and all(check.passed for check in progress.checks)
    answer_format = _FORMAT.format(
        path=path,
        verdict=_VERDICTS if progress.is_final else "",
        width=_WIDTH.format(width) if width > 1 else "",
        condition="the goal is met" if is_settled else "you have nothing to add",
    )
    return paragraphs(
        _FINAL if progress.is_final else _RUNNING,
        "\n".join(("The steps:", *map(_describe_step, progress.steps))),
        *map(_describe_check, progress.checks),
        *progress.notes,
        answer_format,
    )


def _describe_step(step: StepStatus) -> str:
    state = _STATES.get(step.state, step.state.value)
    origin = " (in an earlier job)" if step.is_earlier and step.state is not StepState.DECLINED else ""
    detail = "".join(f"\n    {line}" for line in step.detail.splitlines() if line.strip())
    return f"* {step.id} “{step.title}”: {state}{origin}{detail}"


def _describe_check(check: CheckState) -> str:
    counts = f" ({check.counts})" if check.counts else ""
    if check.passed:
        return f"The check has just passed on the result{counts}, so you need not run it."
    if not check.steps:
        return f"The check fails on the result{counts}, so the goal is not met yet:\n{check.output}"
    return (
        f"The steps {', '.join(check.steps)} fail the check together{counts}. They are not merged, so your "
        "copy lacks them. Send a message to each step that has to mend something: its agent then gets this "
        f"output and all the parts. If you send none, all of them are asked.\n{check.output}"
    )


def parse_changes(content: bytes, progress: PlanProgress, roles: Sequence[str]) -> Planned:
    """Parse the JSON with which a planner changes its running plan: new steps, withdrawals and messages.

    Steps and a contract that the planner has written in an earlier turn are left out.

    Raises:
        BadInput, msgspec.DecodeError: the answer is not valid.
    """
    answer = decode_answer(content, _Answer)
    planned = check_parts(answer.tasks, answer.contract, roles)
    is_contract_known = set(digests_of((), answer.contract)) <= set(progress.written)
    tasks = tuple(task for task in planned.tasks if digests_of([task])[0] not in progress.written)
    changes = PlanChanges(
        withdrawn=answer.withdraw, messages=answer.messages, is_met=answer.met, missing=answer.missing
    )
    for problem in _find_problems(tasks, changes, {step.id: step for step in progress.steps}):
        raise problem
    return Planned(tasks=tasks, contract="" if is_contract_known else answer.contract, changes=changes)


def _find_problems(
    tasks: Sequence[TaskSpec], changes: PlanChanges, steps: Mapping[str, StepStatus]
) -> Iterator[BadInput]:
    def refuse_unless(field: str, name: str, is_allowed: bool, remedy: str) -> Iterator[BadInput]:
        if name not in steps:
            yield BadInput(field, f"there is no step {name!r}", f"Use one of: {', '.join(steps)}")
        elif steps[name].is_earlier:
            yield BadInput(field, f"step {name!r} is not part of this job", "Add a step with a new id")
        elif not is_allowed:
            yield BadInput(field, f"step {name!r} is {steps[name].state}", remedy)

    states = {name: step.state for name, step in steps.items()}
    for name in (task.id for task in tasks if task.id and task.id in steps):
        yield from refuse_unless(
            "tasks", name, states[name].can_be_rewritten, "Send a message, or use a new id"
        )
    for name in changes.withdrawn:
        is_allowed = name in states and states[name].can_be_withdrawn
        yield from refuse_unless("withdraw", name, is_allowed, "Leave it out")
    for name, text in changes.messages.items():
        yield from refuse_unless(
            "messages", name, name in states and states[name].takes_messages, "Leave it out"
        )
        if not 0 < len(text.strip().encode()) <= MAX_MESSAGE_BYTES:
            yield BadInput(
                f"messages.{name}", "it is empty or too long", f"Write 1 to {MAX_MESSAGE_BYTES:,} bytes"
            )
    rewritten = {task.id for task in tasks}
    kept = [_as_task(step) for step in steps.values() if step.id not in rewritten]
    if len(kept) + len(tasks) > MAX_PLANNED_TASKS:
        yield BadInput("tasks", f"the plan would have more than {MAX_PLANNED_TASKS} steps", "Add fewer")
    # The new steps come first, so that a problem names their positions in the answer.
    yield from order_problems([*tasks, *kept])


def _as_task(step: StepStatus) -> TaskSpec:
    """Return a step as far as it restricts the order of new ones. A step that has started waits for none."""
    task = TaskSpec(role="", id="" if step.id.startswith("#") else step.id)
    if step.is_earlier or step.state not in (StepState.WAITING, StepState.SKIPPED, StepState.RUNNING):
        return task
    return replace(task, needs=step.needs, together=step.together)
