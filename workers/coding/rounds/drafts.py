"""Loads and stores drafts: a coding agent's edits, including those that no proposal can hold."""

import asyncio
import logging
import os
import stat
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager

import msgspec
import pygit2

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.carried import NO_CHANGE, CarriedChange
from codeconvoy.schemas.parts.votes import HeldProposal
from codeconvoy.schemas.proposals import SCRIPT_AUTHOR, LeftOut, ProposalRecord, Proposed, StoredResult
from codeconvoy.schemas.tasks import AddedTests, Task
from codeconvoy.schemas.workspace.stacked_reworks import renumber
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.collecting import Collected, mode_of
from codeconvoy.workers.checkouts.side_work import find_side_work
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.rounds.finished_turns import (
    awaits_judgement,
    is_of_round,
    was_left_without_verdict,
)
from codeconvoy.workers.coding.rounds.stacked_drafts import (
    read_draft_base,
    stack_checkouts,
    unstack_draft,
    with_payload,
)
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.meetings import ask_to_fit
from codeconvoy.workers.coding.wording.messages import rebased_message, unfinished_merge_message
from codeconvoy.workers.coding.wording.review_messages import tests_added_message
from codeconvoy.workers.coding.wording.shared_places import MergedText, quote_places
from codeconvoy.workers.consumers.gate.queued_base import QueuedBase, find_joint_base, find_queued_base
from codeconvoy.workers.consumers.git_worker.moving.change import MergedChange, merge_change
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves
from codeconvoy.workers.merge.object_store import object_store
from codeconvoy.workers.runtime.projection.task_records import latest_draft, task_ids
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.draft_rebase import with_known_files
from codeconvoy.workers.snapshots.update import read_all
from codeconvoy.workers.tasks.run_while import defer_deadline, retry_while_unavailable
from codeconvoy.workers.tasks.task_handler import STORE_SECONDS
from codeconvoy.workers.waiting.cancellation import run_to_end

MAX_DRAFT_BYTES = 100_000_000
"""The maximum size of all files' contents in a draft."""
CANCELLED_SECONDS = 10.0
"""The seconds for which the draft of a cancelled task waits for a service that is unavailable."""
FINISHED_SECONDS = 10.0
"""The minimum time limit for storing a draft if its round has a result."""
UNFINISHED_SECONDS = 45.0
"""The minimum time limit for storing a draft if its round has no result. Only the draft has the edits."""
CLEANUP_SECONDS = 15.0
"""The minimum time after storing a draft for a round to remove its checkout and store its output."""

logger = logging.getLogger(__name__)


async def load_draft(tools: Tools, task: Task, tests: AddedTests | None = None) -> StoredResult | None:
    """Return the draft that the agent continues: of an earlier round or job, or of a stopped worker."""
    if earlier := task_ids(task)[1:]:
        # A cancelled job ends before its agents have stopped and their drafts are stored.
        await tools.activities.wait_until_ended(earlier)
    draft = await _take_over(tools, task, await latest_draft(tools.records, task))
    script = draft.script if draft else None
    if script and task.script not in ("", script.command):  # the user has corrected it
        return None
    if draft is not None and await was_left_without_verdict(tools, task, draft.proposal):
        draft = msgspec.structs.replace(draft, is_unjudged=True)
    is_finished = draft is not None and bool(draft.edited_by or awaits_judgement(draft, task))
    if tools.program.starts_over and not (script or is_finished):
        return None
    if task.is_on_joint_change:  # `choose_base` moves it onto the joint change
        return draft
    if draft is not None and not is_of_round(draft, task):
        draft = await unstack_draft(tools.checkouts, tools.records, draft)
    carried = task.carried
    if carried and carried.change != NO_CHANGE and (not draft or draft.proposal.task_id in carried.continues):
        return msgspec.structs.replace(await _carried_draft(tools, task, carried, draft), script=script)
    if draft and tests and (draft.proposal.task_id != task.task_id or draft.proposal.round <= tests.round):
        return await _add_tests(tools, task, draft, tests.held)
    if draft is None or draft.proposal.workspace == task.workspace:
        return draft
    newest = (await tools.workspaces.snapshot(task.workspace, (), task.after)).number
    rebased = await tools.checkouts.rebase(draft, task.workspace, newest, may_follow_moves(task.terms))
    news = rebased_message(rebased.conflicts, rebased.changed)
    return msgspec.structs.replace(rebased.draft, objection=f"{news}\n\n{draft.objection}".strip())


async def choose_base(
    tools: Tools, task: Task, stored: StoredResult | None
) -> tuple[QueuedBase | None, StoredResult | None]:
    """Return the proposals at the gate on top of which a round's agent works, and the draft to continue.

    The first is None if the agent works on landed changes only. The `stored` draft is renumbered or rebased
    if it was made on top of queued proposals.
    """
    draft = stored.proposal.payload if stored else None
    below = tuple(one.proposal for one in draft.stacked_on) if isinstance(draft, Proposed) else ()
    if task.is_on_joint_change and task.stacked_on != below:
        joint = await find_joint_base(tools.workspaces, tools.records, task.workspace, task.stacked_on[0])
        checkouts = stack_checkouts(tools.checkouts, joint) if joint else tools.checkouts
        return joint, stored and await unstack_draft(checkouts, tools.records, stored)
    if stored and isinstance(draft, Proposed) and below:
        # Another worker has begun this round, or an earlier round had the same joint change.
        base = await read_draft_base(tools.checkouts, tools.records, task.workspace, draft)
        return base, with_payload(stored, renumber(draft, [change.number for change in base.landed]))
    if not task.stacked_on:
        return None, stored
    return await find_queued_base(tools.workspaces, tools.records, task.workspace, task.stacked_on), stored


async def _carried_draft(
    tools: Tools, task: Task, carried: CarriedChange, former: StoredResult | None
) -> StoredResult:
    """Return a kept change as a draft on the user's new commits, with the conversation of its author."""
    merged = await merge_change(tools.workspaces, tools.checkouts.snapshots, task, carried)
    proposed = msgspec.structs.replace(merged.proposed, role=task.role)
    if former and isinstance(former.proposal.payload, Proposed):
        proposed = msgspec.structs.replace(proposed, notices=former.proposal.payload.notices)
    record = tools.writer.record(task, proposed)
    # It stands for the round in which git has tried to carry the change.
    record = msgspec.structs.replace(record, round=task.round - 1)
    shared = await asyncio.to_thread(_show_shared_functions, task, merged)
    draft = StoredResult(
        proposal=record,
        is_draft=True,
        session=former.session if former else None,
        objection=paragraphs(unfinished_merge_message(merged.unmarked), shared),
    )
    return await asyncio.to_thread(with_known_files, draft, merged.old, merged.new)


def _show_shared_functions(task: Task, merged: MergedChange) -> str:
    """Ask the author to read the functions that the new commits have changed too; empty if there are none."""
    texts = []
    for edit in merged.proposed.edits:
        spans = [span for one in merged.to_read if one.path == edit.path for span in one.lines]
        if spans and edit.content and edit.path not in merged.conflicts:  # the handover quotes the others
            yours, others = (read_all(tree, [edit.path]) for tree in (merged.edited, merged.new))
            texts.append(MergedText(edit.path, edit.content, yours, others, spans))
    request = ask_to_fit(task, merged.to_read, has_conflicts=bool(merged.conflicts))
    return paragraphs(request, quote_places(texts))


async def _take_over(tools: Tools, task: Task, draft: StoredResult | None) -> StoredResult | None:
    """Return the work of the role that had the task before, without a conversation of another program."""
    if draft is None and task.former is not None and not task.former.has_landed:  # a model leaves no draft
        record = await tools.records.proposal(task.workspace, task.former.proposal)
        if record and _is_of_other_role(record, task):
            return StoredResult(proposal=record, is_draft=True)
        return None
    if draft is not None and _is_of_other_role(draft.proposal, task):
        return msgspec.structs.replace(draft, session=None)
    return draft


def _is_of_other_role(record: ProposalRecord, task: Task) -> bool:
    return isinstance(record.payload, Proposed) and record.payload.role not in ("", SCRIPT_AUTHOR, task.role)


async def _add_tests(tools: Tools, task: Task, draft: StoredResult, held: HeldProposal) -> StoredResult:
    tested = await tools.held.read(task.workspace, held)
    rebased = await tools.checkouts.rebase(draft, task.workspace, held.snapshot)
    record = rebased.draft.proposal
    assert isinstance(record.payload, Proposed), "a draft holds edits"
    own = {(edit.path, edit.result) for edit in record.payload.edits}
    added = [edit.path for edit in tested.edits if (edit.path, edit.result) not in own]
    news = filter(None, (rebased_message({}, rebased.changed), tests_added_message(added)))
    payload = msgspec.structs.replace(record.payload, edits=tested.edits)
    record = msgspec.structs.replace(record, payload=payload)
    return msgspec.structs.replace(rebased.draft, proposal=record, objection="\n\n".join(news))


@asynccontextmanager
async def storing_draft(
    store: Callable[[], Awaitable[None]], task_id: str, ends: float
) -> AsyncIterator[None]:
    """Call `store` when the `async with` block ends, also after an error or a cancellation.

    If storing fails, the block's own result or error still counts. `ends` is the task's deadline on the
    loop's clock.
    """
    clock = asyncio.get_running_loop().time
    caller = asyncio.current_task()
    assert caller is not None, "a round runs in a task"
    least_seconds = UNFINISHED_SECONDS
    try:
        yield
        least_seconds = FINISHED_SECONDS
    finally:
        # Half of the time is left for the result, which its handler stores however long that takes.
        spare_seconds = 0.0 if caller.cancelling() else (ends - clock()) / 2
        seconds = max(spare_seconds, least_seconds)
        defer_deadline(seconds + CLEANUP_SECONDS)
        await run_to_end(_store_within(store, task_id, seconds, caller), UNFINISHED_SECONDS)


async def _store_within(
    store: Callable[[], Awaitable[None]], task_id: str, seconds: float, caller: asyncio.Task[object]
) -> None:
    """Store a draft within `seconds`. If `caller` is cancelled, stop retrying sooner: its worker may exit."""
    clock = asyncio.get_running_loop().time
    began = clock()

    async def attempt() -> None:
        try:
            await store()
        except Unavailable as outage:
            if caller.cancelling() and clock() - began >= CANCELLED_SECONDS:
                raise TimeoutError from outage
            raise

    try:
        async with asyncio.timeout(seconds):
            await retry_while_unavailable(attempt, STORE_SECONDS, f"storing the draft of task {task_id}")
    except TimeoutError:
        logger.warning("the draft of task %s could not be stored within %.0f s", task_id, clock() - began)
    except Exception:
        logger.exception("the draft of task %s could not be stored", task_id)


async def collect_unfinished(
    checkout: Checkout, *, is_thorough: bool = True
) -> tuple[Collected, tuple[LeftOut, ...]]:
    """Return the edits of an agent that has failed, and patches of those that can't be proposed."""
    collected = await checkout.collect(MAX_DRAFT_BYTES)
    room = MAX_DRAFT_BYTES - sum(len(edit.content or b"") for edit in collected.edits)
    left_out = await asyncio.to_thread(tuple, left_out_patches(checkout, collected.left_out, room))
    room -= sum(len(file.patch) for file in left_out)
    for file in await find_side_work(checkout, collected.edits, is_thorough=is_thorough):
        room -= len(file.patch)
        if room < 0:
            file = msgspec.structs.replace(file, patch=b"")
        left_out += (file,)
    return collected, left_out


def left_out_patches(checkout: Checkout, reasons: Mapping[str, str], room: int) -> Iterator[LeftOut]:
    """Yield each file that can't be proposed, with its patch while that fits into `room` bytes."""
    with Directory(checkout.path) as directory:
        for path, reason in sorted(reasons.items()):
            patch = _patch(checkout, directory, path, room)
            room -= len(patch)
            yield LeftOut(path=stored_name(checkout, path), reason=reason, patch=patch)


def stored_name(checkout: Checkout, path: str) -> str:
    return checkout.secrets.safe_name(path).encode(errors="backslashreplace").decode()


def _patch(checkout: Checkout, directory: Directory, path: str, room: int) -> bytes:
    """Return the edit of one file; empty if it is too large, or git can't express it."""
    status = _stat(directory, path)
    after = None
    if status is not None:
        after = directory.read(path, status.st_size) if status.st_size <= room else None
        if after is None or checkout.secrets.why_refused(path, after):
            return b""
    before = checkout.content_of(path)
    old: dict[str, Entry] = {}
    if before is not None:
        old[path] = checkout.tree.files.get(path, Entry(blob=blob_id(before)))
    new: dict[str, Entry] = {}
    if status is not None and after is not None:
        new[path] = Entry(blob=blob_id(after), mode=mode_of(status))
    with object_store() as store:
        store.add(before or b"")
        store.add(after or b"")
        try:
            return store.patch(store.tree(old), store.tree(new))
        except pygit2.GitError, ValueError:  # git refuses the name
            return b""


def _stat(directory: Directory, path: str) -> os.stat_result | None:
    parent, _, name = path.rpartition("/")
    try:
        with directory.folder(parent) as folder:
            status = os.stat(name, dir_fd=folder, follow_symlinks=False)
    except OSError:
        return None
    if stat.S_ISDIR(status.st_mode):
        return None
    return status
