"""The plan that a coding agent writes: the instructions for it, and its validation."""

from collections.abc import Sequence

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.plan_outline import MAX_CONTRACT_CHARS, MAX_PLANNED_TASKS
from codeconvoy.schemas.job.scheduling.task_graph import order_problems
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.results import Checked, Planned
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.globs import compile_globs
from codeconvoy.workers.coding.wording.first_message import Briefing, paragraphs, project_notes
from codeconvoy.workers.coding.wording.messages import listed

MAX_PLAN_BYTES = 250_000
"""The size limit of a plan: half that of a job file, which must hold the plan."""

_REQUEST = """\
Plan the goal below, and do not carry it out: split it into steps for other coding agents. Your own edits of \
the project are discarded."""
_WIDE = """\
{width} agents can work at the same time, and the user waits for the longest chain of steps. Plan for the \
shortest time:

- A goal that needs fewer than about 200 new or changed lines is one step. Write that plan at once.
- Split a larger goal into at most {width} steps that all start at once. The largest one sets the time, so \
estimate the lines of each, and move work until they differ by a quarter at most. Give each step its own \
files. Settle their interfaces in `contract`, so that none waits for another.
- Plan no step to integrate, review or test the whole. You get further turns: when a step fails, and when \
all have ended. You then see the check's result, and can add steps.
- No agent starts before you end. So read only what you need for the split, such as the sizes and imports of \
files. Leave the inside of each step to its agent, and keep the plan short."""
_NARROW = """\
Only one agent can work at a time, and each step costs money, so use few steps. One is enough unless the \
goal is too large for one conversation. You get a further turn if a step fails, and can add steps then."""
_FORMAT = """\
Write the plan as JSON to {path}, in this form:

{{"contract": "storage.py has save(order: Order) -> int, which ...",
 "tasks": [
  {{"id": "storage", "goal": "Store orders in a table\\n\\nWrite storage.py ..."}},
  {{"id": "api", "goal": "Add an endpoint for orders\\n\\nWrite api.py ..."}}
]}}

Every step's agent gets the whole goal, the contract and the first line of each step, so repeat none of these.

- `contract` is optional. It holds what several steps must agree on, and what neither the goal nor the code \
settles: new modules, signatures, data formats, and which step writes a shared helper. List only what \
crosses from one step to another, and no rules on how to work: the agents have their own.
- `id` is a short, unique name without spaces.
- `goal` begins with a line that could be a commit subject. Then name the step's files, and the existing \
tests that cover them. Ask for new tests only if the goal does.
- `needs` is optional: the ids of the steps that must be merged before this one starts. It makes the user \
wait, so use it only if a contract can't replace it.
- `together` is optional: a name, such as "async". Each step is merged only if it breaks no test that passes \
so far, and if its new tests pass. Steps that need each other's code for that get the same name, and are \
checked and merged as one.
- `writes` is optional: globs of the only files that the step may edit.{roles}

The user reads your final message beside the plan, and no agent does. Write only your doubts there, briefly: \
what you have assumed or decided that the user may want otherwise, or else "No doubts.\""""
REVISE = """\
The user has answered your plan, which is in {path}. Revise that file as far as the answer calls for it, and \
carry nothing out. No other agent sees the answer. End with your reply, and the doubts that remain."""


class PlannedTask(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A step, as a planner writes it."""

    goal: str
    id: str = ""
    needs: tuple[str, ...] = ()
    role: str = ""
    writes: tuple[str, ...] = ()
    together: str = ""


class _Plan(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    tasks: tuple[PlannedTask, ...]
    contract: str = ""


def plan_message(
    task: Task, roles: Sequence[str], briefing: Briefing, path: str, width: int, preflight: Checked | None
) -> str:
    """Return a planner's task. `preflight` is the check's run on the unchanged project, if that has ended."""
    choice = f"\n- `role` is optional, and chooses the step's agent: {', '.join(roles)}." if roles[1:] else ""
    protected = task.terms.protect
    if protected:
        protection_note = f"No step may create, change or delete files that match {listed(protected)}."
    else:
        protection_note = ""
    return paragraphs(
        _REQUEST,
        f"The goal:\n{task.goal}",
        protection_note,
        project_notes(task, briefing, _describe_preflight(preflight)),
        _WIDE.format(width=width) if width > 1 else _NARROW,
        _FORMAT.format(path=path, roles=choice),
    )


def _describe_preflight(preflight: Checked | None) -> str:
    if preflight is None or not (preflight.passed or preflight.is_red):
        return "It is not known yet whether the check passes."
    counts = f" Its tests: {preflight.counts}." if preflight.counts else ""
    return f"The check {'passes' if preflight.passed else 'fails'} so far.{counts}"


def encode_plan(plan: Planned) -> str:
    tasks = decoding.convert(plan.tasks, tuple[PlannedTask, ...], from_attributes=True)
    return msgspec.json.format(msgspec.json.encode(_Plan(tasks, plan.contract))).decode()


def parse_plan(content: bytes, roles: Sequence[str]) -> Planned:
    """Return a planner's first plan.

    Raises:
        BadInput, msgspec.DecodeError: the plan is not valid.
    """
    plan = decode_answer(content, _Plan)
    if not 1 <= len(plan.tasks) <= MAX_PLANNED_TASKS:
        raise BadInput("tasks", f"the plan has {len(plan.tasks)} steps", f"Plan 1 to {MAX_PLANNED_TASKS}")
    planned = check_parts(plan.tasks, plan.contract, roles)
    for problem in order_problems(planned.tasks):
        raise problem
    return planned


def decode_answer[T](content: bytes, kind: type[T]) -> T:
    if len(content) > MAX_PLAN_BYTES:
        raise BadInput("tasks", f"the plan has more than {MAX_PLAN_BYTES:,} bytes", "Shorten the goals")
    answer = decoding.from_json(content, type=kind)
    if b"\\u0000" in msgspec.json.encode(answer).replace(b"\\\\", b""):
        raise BadInput("tasks", "a text holds a zero byte", "Leave it out")
    return answer


def check_parts(planned: Sequence[PlannedTask], contract: str, roles: Sequence[str]) -> Planned:
    """Validate a plan's contract and each step by itself, and return them as `Planned`. Raises `BadInput`.

    The contract is the text on which all steps must agree. Steps that name no role get one of `roles`, in
    turn.
    """
    if len(contract) > MAX_CONTRACT_CHARS:
        raise BadInput("contract", f"it has more than {MAX_CONTRACT_CHARS:,} characters", "Shorten it")
    tasks = []
    for i, task in enumerate(planned):
        role = task.role or roles[i % len(roles)]
        if role not in roles:
            raise BadInput(f"tasks[{i}].role", f"unknown role {role!r}", f"Use one of: {', '.join(roles)}")
        if not task.goal.strip():
            raise BadInput(f"tasks[{i}].goal", "it is empty", "Write what the agent should do")
        compile_globs(task.writes, f"tasks[{i}].writes")
        tasks.append(TaskSpec(**msgspec.structs.asdict(msgspec.structs.replace(task, role=role))))
    return Planned(tasks=tuple(tasks), contract=contract)
