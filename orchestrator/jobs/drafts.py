"""The drafts of tasks: what a coding agent has left in its checkout. People read them, and propose them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.worker_parts import WorkerParts
from codeconvoy.orchestrator.jobs.by_hand import ANSWER_SECONDS
from codeconvoy.orchestrator.jobs.own_rounds import has_gate, wait_for_answer
from codeconvoy.orchestrator.jobs.submit import user_name
from codeconvoy.orchestrator.jobs.undo import publish
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.proposals import LeftOut, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import ReviewWork, Task
from codeconvoy.schemas.votes import PERSON
from codeconvoy.schemas.workspace.protection import protected_paths
from codeconvoy.workers.agents.size_limits import excess_of, patch_hint
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.projection.protocol import SeenFile
from codeconvoy.workers.projection.task_records import latest_draft
from codeconvoy.workers.resolution.markers import has_conflict, original_of
from codeconvoy.workers.resolution.object_store import object_store
from codeconvoy.workers.tasks.held_proposals import HeldProposals, change_of_file


@dataclass(frozen=True, slots=True)
class Rescued:
    """What became of a draft that a person has proposed."""

    task_id: str
    """Of the person's proposal, which belongs to no job."""
    answer: Answer
    published: str
    """Where the result is, or why it is not published; empty if the draft has not landed."""
    missing: Mapping[str, str] = field(default_factory=dict)
    """Files that the agent has edited and the proposal lacks, with the reason."""


@dataclass(frozen=True, slots=True)
class Patch:
    """All edits that an agent has left, also those that can't be proposed."""

    diff: bytes
    missing: Mapping[str, str]
    """Files that could not be kept, with the reason."""


async def patch_of(fleet: Fleet, task: Task) -> Patch:
    """Return the last draft of a task as a patch.

    Raises:
        BadInput: it has none.
    """
    draft, left_out = await _read_draft(fleet, task)
    diff = await diff_of(FileReader(fleet.workspaces(), fleet.cache), task.workspace, draft)
    missing = {file.path: file.reason for file in left_out if not file.patch}
    return Patch(diff + b"".join(file.patch for file in left_out), missing)


async def reviewed_patch(fleet: Fleet, state: TaskState) -> Patch:
    """Return the change that a reviewer or an arbiter votes on."""
    parts, task, work = WorkerParts.of(fleet, _client()), state.task, state.task.work
    assert isinstance(work, ReviewWork), "only a review has one"
    if work.held is None:
        change = await change_of_file(parts.files, task, work.since, state.change or task.after)
        return Patch(change.diff.encode(), {})
    proposed = await HeldProposals(parts.files, parts.records).read(task.workspace, work.held)
    return Patch(await diff_of(parts.files, task.workspace, proposed), {})


async def draft_of(fleet: Fleet, task: Task) -> Proposed:
    """The last draft of a task.

    Raises:
        BadInput: it has none.
    """
    draft, _ = await _read_draft(fleet, task)
    return draft


async def command_for_draft(fleet: Fleet, task: Task) -> str:
    """Return the command that gets the edits of a draft, with `{task}` for the id; empty if it has none.

    Raises:
        BadInput: the task has no draft.
    """
    draft, left_out = await _read_draft(fleet, task)
    is_refused = excess_of(draft) or _protected(task, draft) or _open_conflicts(draft)
    if is_refused or any(file.patch for file in left_out):
        return "convoy task show {task} --diff"
    return "convoy task rescue {task}" if draft.edits else ""


async def _read_draft(fleet: Fleet, task: Task) -> tuple[Proposed, Sequence[LeftOut]]:
    stored = await latest_draft(WorkerParts.of(fleet, _client()).records, task)
    draft = stored.proposal.payload if stored is not None else None
    if stored is None or not isinstance(draft, Proposed):
        remedy = "Only coding agents leave drafts, when they end. They are kept for a month"
        raise BadInput("TASK", f"task {task.task_id} has no draft", remedy)
    if stored.proposal.workspace != task.workspace:
        remedy = f"Use the task that it continues: {stored.proposal.task_id}"
        raise BadInput("TASK", f"task {task.task_id} has no draft of its own", remedy)
    return draft, stored.left_out


async def diff_of(files: FileReader, workspace: str, draft: Proposed) -> bytes:
    """A draft as `git diff` prints it, against the snapshot that it was made on."""
    before = [SeenFile(edit.path, edit.base, offset=edit.found_at) for edit in draft.edits if edit.base]
    found = await files.fill(workspace, await files.workspaces.contents(workspace, before))
    with object_store() as store:
        for content in (*(file.content for file in found), *(edit.content for edit in draft.edits)):
            if content is not None:
                store.add(content)
        base = store.tree({edit.path: edit.base for edit in draft.edits if edit.base})
        made = store.tree({edit.path: edit.result for edit in draft.edits if edit.result})
        return store.patch(base, made)


async def rescue(fleet: Fleet, state: TaskState) -> Rescued:
    """Propose the draft of a task that has failed or was cancelled, in the name of the user.

    Raises:
        BadInput: the task has not failed, or its draft can't be proposed.
        Unavailable: there is no answer in time.
    """
    task = state.task
    if state.status not in (TaskStatus.FAILED, TaskStatus.CANCELLED):
        remedy = "`convoy task show TASK --diff` shows its draft"
        raise BadInput("TASK", f"task {task.task_id} is {state.status}, not failed or cancelled", remedy)
    draft, left_out = await _read_draft(fleet, task)
    if excess := excess_of(draft):
        raise BadInput("TASK", f"its edits are too large: {excess}", patch_hint(task.task_id))
    if not draft.edits:
        raise BadInput("TASK", f"task {task.task_id} has left no edits", "Run it again with `convoy retry`")
    if paths := _protected(task, draft):
        reason = f"its edits change {first_names(paths, 10)}, which its job protects"
        raise BadInput("TASK", reason, patch_hint(task.task_id))
    if undecided := _open_conflicts(draft):
        remedy = f"Let its agent resolve them with `convoy retry`. {patch_hint(task.task_id)}"
        raise BadInput("TASK", f"its edits have open conflicts in {first_names(undecided, 10)}", remedy)
    user, writer = user_name(), WorkerParts.of(fleet, _client()).writer
    proposed = msgspec.structs.replace(
        draft,
        reads=(),
        earlier=(),
        terms=Terms(
            strategies=(Strategy.THREE_WAY,),
            goal=task.goal,
            is_gated=await has_gate(fleet, task.workspace),
            protect=task.terms.protect,
        ),
        result=Worked(overlaps=draft.result.overlaps if isinstance(draft.result, Worked) else ()),
        agent_id=user,
        role=PERSON,
        summary=f"{draft.summary or task.goal.strip().partition(chr(10))[0]} (rescued by {user})",
        usage=None,
    )
    # Its job may have ended, so it belongs to none.
    task_id = rescue_id(task)
    known = await fleet.workspaces().round(task.workspace, task_id)
    # A draft that has failed the check may pass on a later head.
    round_ = max(1, known.number + bool(known.answer and known.answer.check_output))
    await writer.append(writer.of_round(task.workspace, "", task_id, round_, proposed))
    answer = await wait_for_answer(fleet, task.workspace, task_id, round_, ANSWER_SECONDS)
    if answer is None:
        reason = f"no answer after {ANSWER_SECONDS:.0f} s"
        raise Unavailable("detector", reason, "The proposal is on the log: see `convoy log FILE`")
    landed = answer.kind is AnswerKind.LANDED
    published = await publish(fleet, task.workspace, answer.change) if landed else ""
    return Rescued(task_id, answer, published, {file.path: file.reason for file in left_out})


def _protected(task: Task, draft: Proposed) -> Sequence[str]:
    return protected_paths(task.terms.protect, ((edit.path, edit.result) for edit in draft.edits))


def _open_conflicts(draft: Proposed) -> list[str]:
    """Return the files of a draft that hold conflict markers, or were set aside."""
    return [
        edit.path
        for edit in draft.edits
        if has_conflict(edit.content or b"") or (edit.base is None and original_of(edit.path))
    ]


def rescue_id(task: Task) -> str:
    """Return the task id under which a person proposes the draft of a task."""
    return ids.derived("rescue", task.task_id, task.round)


def _client() -> str:
    return f"client/{user_name()}"
