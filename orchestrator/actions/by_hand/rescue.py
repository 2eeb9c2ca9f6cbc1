"""Submits the unfinished edits of a failed or cancelled task for landing, in the name of the user."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import msgspec

from codeconvoy.orchestrator.actions.by_hand.resolve import ANSWER_SECONDS
from codeconvoy.orchestrator.actions.publishing.own_rounds import has_gate, wait_for_answer
from codeconvoy.orchestrator.actions.publishing.publish import publish
from codeconvoy.orchestrator.fleet.addresses import is_users_machine
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.views.tasks.drafts import conflicted_paths, protected_edits, read_draft
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.parts.votes import PERSON
from codeconvoy.schemas.proposals import GIT_HEAD, Proposed, Terms, select_patches
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.roles import has_personal_setup
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.agents.size_limits import excess_of, patch_hint
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.runtime.projection.task_records import latest_draft
lazy from codeconvoy.workers.checkouts.checkouts import Checkouts  # needs Linux
lazy from codeconvoy.workers.coding.rounds.agent_hooks import check_draft  # needs Linux
lazy from codeconvoy.workers.coding.rounds.stacked_drafts import unstack_draft
lazy from codeconvoy.workers.roles.sandboxes import preparations_of


@dataclass(frozen=True, slots=True)
class Rescued:
    """What became of a failed task's draft that the user has submitted for landing with `rescue`."""

    task_id: str
    """The task id of the person's proposal, which belongs to no job."""
    answer: Answer
    published: str
    """Where the result is, or why it is not published; empty if the draft has not landed."""
    missing: Mapping[str, str] = field(default_factory=dict)
    """Files that the agent has edited and the proposal lacks, with the reason."""


async def rescue(fleet: Fleet, state: TaskState, settings: Settings) -> Rescued:
    """Propose the draft of a task that has failed or was cancelled, in the name of the user.

    Raises:
        BadInput: the task has not failed, or its draft can't be proposed.
        Unavailable: there is no answer in time.
    """
    task = state.task
    if state.status not in (TaskStatus.FAILED, TaskStatus.CANCELLED):
        remedy = "`convoy task show TASK --diff` shows its draft"
        raise BadInput("TASK", f"task {task.task_id} is {state.status}, not failed or cancelled", remedy)
    draft, left_out = await read_draft(fleet, state)
    if draft.stacked_on:
        draft = await _read_unstacked(fleet, task) or draft
    if excess := excess_of(draft):
        raise BadInput("TASK", f"its edits are too large: {excess}", patch_hint(task.task_id))
    if not draft.edits and (patches := select_patches(left_out)):
        named = first_names([f"{file.path} ({file.reason})" for file in patches], 10)
        remedy = f"Give them back to its agent with `convoy retry`. {patch_hint(task.task_id)}"
        raise BadInput("TASK", f"none of its edits can land as it is: {named}", remedy)
    if not draft.edits:
        raise BadInput("TASK", f"task {task.task_id} has left no edits", "Run it again with `convoy retry`")
    if paths := protected_edits(task, draft):
        reason = f"its edits change {first_names(paths, 10)}, which its job protects"
        raise BadInput("TASK", reason, patch_hint(task.task_id))
    if undecided := conflicted_paths(draft):
        remedy = f"Let its agent resolve them with `convoy retry`. {patch_hint(task.task_id)}"
        raise BadInput("TASK", f"its edits have open conflicts in {first_names(undecided, 10)}", remedy)
    if any(file.path == GIT_HEAD for file in left_out):
        reason = "its edits were made on an older commit or a base branch, and would undo later work"
        raise BadInput("TASK", reason, patch_hint(task.task_id))
    role = fleet.roles.get(task.role)
    if is_users_machine(settings) and (role is None or has_personal_setup(role)):
        await check_draft(task, draft, fleet.files(), preparations_of(fleet.settings))
    user = user_name()
    writer = fleet.writer(f"client/{user_name()}")
    overlaps = draft.result.overlaps if isinstance(draft.result, Worked) else ()
    proposed = msgspec.structs.replace(
        draft,
        reads=(),
        earlier=(),
        terms=Terms(
            may_be_slow=True,
            strategies=(Strategy.THREE_WAY,),
            goal=task.goal,
            is_gated=await has_gate(fleet, task.workspace),
            protect=task.terms.protect,
        ),
        result=Worked(overlaps=overlaps),
        agent_id=user,
        role=PERSON,
        summary=f"{draft.summary or subject_from(task.goal)} (rescued by {user})",
        usage=None,
    )
    # Its job may have ended, so it belongs to none.
    task_id = task.rescue_id
    known = await fleet.workspaces().round(task.workspace, task_id)
    # A draft that has failed the check may pass on a later head.
    round_ = max(1, known.number)
    if known.answer and known.answer.check_output:
        round_ = max(1, known.number + 1)
    await writer.append(writer.of_round(task.workspace, "", task_id, round_, proposed))
    answer = await wait_for_answer(fleet, task.workspace, task_id, round_, ANSWER_SECONDS)
    if answer is None:
        reason = f"no answer after {ANSWER_SECONDS:.0f} s"
        raise Unavailable("detector", reason, "The proposal is on the log: see `convoy log FILE`")
    landed = answer.kind is AnswerKind.LANDED
    published = (await publish(fleet, task.workspace, answer.change)).phrase if landed else ""
    return Rescued(task_id, answer, published, {file.path: file.reason for file in left_out})


async def _read_unstacked(fleet: Fleet, task: Task) -> Proposed | None:
    """Return a task's draft without the queued changes that it was made on, unless these have landed."""
    if (stored := await latest_draft(fleet.records(), task)) is None:
        return None
    draft = (await unstack_draft(Checkouts(fleet.files()), fleet.records(), stored)).proposal.payload
    return draft if isinstance(draft, Proposed) else None
