"""Merges the queued proposals of a workspace onto its head, the oldest first."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile

import msgspec

from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import MERGE_ROLE
from codeconvoy.schemas.proposals import MergeTry, ProposalRecord, Proposed
from codeconvoy.schemas.tasks import MergeWork, Task
from codeconvoy.schemas.workspace.landing import moved_files, needs_merge, required_keys, strategies_of
from codeconvoy.schemas.workspace.stacked_reworks import renumber
from codeconvoy.schemas.workspace.state import QueueEntry
from codeconvoy.workers.consumers.gate.queued_base import find_landed
from codeconvoy.workers.consumers.gate.stack import Stack, Stacked
from codeconvoy.workers.consumers.merge_worker.executor import MergeTasks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.runtime.projection.protocol import Records

MAX_LOOKED_AT = 64
"""A step looks for proposals that fit together among this many entries of the queue."""
_FREE = (Strategy.THREE_WAY, Strategy.STRUCTURAL)
"""Strategies that need no model, so that a stack can be thrown away."""


async def stack_queue(
    files: FileReader, records: Records, bottom: Stack, limit: int, entries: Sequence[QueueEntry]
) -> tuple[Stack, list[ProposalRecord]]:
    """Merge the queue's `entries` one by one onto the stack `bottom`, until it has `limit` proposals.

    Return that stack, and a record for each proposal that conflicts with `bottom` itself, which takes that
    proposal out of the queue. A proposal that conflicts only with another queued one stays queued, since its
    author can't see the other side yet. So does a proposal that was made on top of such a one.

    Raises:
        Unavailable: a proposal or a content can't be read.
    """
    stack = bottom
    conflicting: list[ProposalRecord] = []
    staying: set[int] = set()
    for entry in entries[:MAX_LOOKED_AT]:
        record = await records.proposal(bottom.head.name, entry.proposal)
        if record is None or not isinstance(record.payload, Proposed):
            raise Unavailable("log", f"the proposal of task {entry.task_id} is gone", "Cancel its job")
        item = Stacked(entry, record, record.payload)
        higher = await _merge_onto(stack, item, files, records)
        if higher is not None:
            stack = higher
        elif staying.isdisjoint(below.proposal for below in item.proposed.stacked_on) and (
            not stack.items or await _merge_onto(bottom, item, files, records) is None
        ):
            conflicting.append((await _unstack(bottom, item)).dequeued(None))
            continue
        staying.add(entry.proposal)
        if len(stack.items) == limit:
            break
    return stack, conflicting


async def _unstack(stack: Stack, item: Stacked) -> Stacked:
    """Return a rework as an ordinary proposal, if the stack has all those on which it has built."""
    landed = await find_landed(stack, stack.head.name, item.proposed)
    if not landed or len(landed) < len(item.proposed.stacked_on):
        return item
    return item._replace(proposed=renumber(item.proposed, list(landed.values())))


async def _merge_onto(stack: Stack, item: Stacked, files: FileReader, records: Records) -> Stack | None:
    """Return the stack with a proposal on top; None if its strategies give no form that would land."""
    item = await _unstack(stack, item)
    if item.proposed.stacked_on:
        return None
    state = await stack.load(stack.state, required_keys(item.record))
    stack = replace(stack, state=state)
    if not needs_merge(state, state.round(item.entry.task_id), item.proposed):
        return await stack.push(item)
    if item.proposed.is_stacked:
        return None
    moved = moved_files(state, item.proposed)
    merger = MergeTasks(replace(files, workspaces=stack), records)
    for strategy in takewhile(_FREE.__contains__, strategies_of(state, item.proposed)):
        try:
            merged = await merger.execute(_merge_task(item, strategy, moved))
        except AgentError:  # a merge worker reports the reason, if it is a conflict with the head
            continue
        if strategy is Strategy.THREE_WAY and item.proposed.merge is not None:
            # The history names the earlier merge, which may have been harder.
            merged = msgspec.structs.replace(merged, merge=item.proposed.merge)
        return await stack.push(await _unstack(stack, item._replace(proposed=merged, merged=moved)))
    return None


def _merge_task(item: Stacked, strategy: Strategy, files: tuple[str, ...]) -> Task:
    entry = item.entry
    terms = item.proposed.terms
    earlier = item.proposed.merge
    number = earlier.number if earlier else 1
    merge = MergeTry(strategy=strategy, number=number)
    return Task(
        task_id=entry.task_id,
        job_id=entry.job_id,
        workspace=item.record.workspace,
        role=MERGE_ROLE,
        path=files[0],
        round=entry.round,
        goal=terms.goal,
        terms=terms,
        work=MergeWork(proposal=entry.proposal, merge=merge, files=files),
    )
