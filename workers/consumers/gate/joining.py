"""Merges the proposals of a *set*, a group of tasks that must land together, into one joint proposal.

`schemas.job.scheduling.together` has the rules. Each task is a *member*, and each of its proposals a *part*.
The parts are merged onto the head in the order in which they were proposed. If a part was made on top of an
earlier joint proposal, that proposal lists the member's earlier parts. So a join needs only the latest part
of each member, and a member that is left out takes all of its work with it.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

import msgspec

from codeconvoy.schemas.answers import Misfit
from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.parts.meetings import join_meetings
from codeconvoy.schemas.proposals import Edit, MergeTry, ProposalRecord, Proposed, QueuedRound
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import JoinWork, MergeWork, Task
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS
from codeconvoy.schemas.workspace.landing import moved_files, needs_merge, required_keys, strategies_of
from codeconvoy.schemas.workspace.state import Round
from codeconvoy.workers.consumers.gate.queued_base import read_proposed
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.consumers.merge_worker.executor import MergeTasks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.runtime.projection.protocol import Records


class _Part(NamedTuple):
    """The held proposal of one task in a set of tasks that must land together."""

    origin: QueuedRound
    record: ProposalRecord
    proposed: Proposed


async def join_parts(files: FileReader, records: Records, task: Task, work: JoinWork) -> Proposed:
    """Merge the held proposals of tasks that must land together into one proposal on the newest snapshot.

    The result's `misfits` name the tasks whose proposals don't merge.
    """
    workspaces = files.workspaces
    latest = [await _read_part(records, task.workspace, offset) for offset in work.parts]
    earlier = [part for last in latest for part in await _read_earlier_parts(records, last)]
    parts = sorted((*earlier, *latest), key=lambda part: part.origin.proposal)
    await workspaces.catch_up(task.workspace)
    while head := await workspaces.view(task.workspace):
        stack, joined, misfits = await _stack_parts(files, records, task, Stack.on(workspaces, head), parts)
        edits = await _net_edits(stack, joined)
        now = await workspaces.view(task.workspace)
        if now is not None and now.changes == head.changes:  # else the stack may have read from both heads
            # The commit belongs to the set's first task, so that task's title comes first.
            members = [part.origin.task_id for part in latest]
            by_member = sorted(joined, key=lambda part: members.index(part.origin.task_id))
            joint = _joint_change(task, latest[0].proposed, [one.proposed for one in by_member], head.changes)
            origins = tuple(part.origin for part in joined)
            return msgspec.structs.replace(joint, edits=edits, parts=origins, misfits=misfits)
    raise AgentError(f"workspace {task.workspace!a} is not open")


async def _read_part(records: Records, workspace: str, offset: int) -> _Part:
    record, proposed = await read_proposed(records, workspace, offset)
    return _Part(QueuedRound(task_id=record.task_id, round=record.round, proposal=offset), record, proposed)


async def _read_earlier_parts(records: Records, part: _Part) -> list[_Part]:
    """Return the parts of the same task in the joint change on which a part was made."""
    workspace = part.record.workspace
    bases = [await _read_part(records, workspace, base.proposal) for base in part.proposed.stacked_on]
    own = (one for base in bases for one in base.proposed.parts if one.task_id == part.origin.task_id)
    return [await _read_part(records, workspace, one.proposal) for one in own]


async def _stack_parts(
    files: FileReader, records: Records, task: Task, stack: Stack, parts: Sequence[_Part]
) -> tuple[Stack, list[_Part], tuple[Misfit, ...]]:
    """Return the stack with all parts that merge, those parts as they were merged, and the other members."""
    joined: list[_Part] = []
    misfits: dict[str, Misfit] = {}
    snapshots = {-1: stack.head.changes}  # the stack's snapshot after each part, by the part's offset
    for part in parts:
        task_id = part.origin.task_id
        if task_id in misfits:
            continue
        proposed = part.proposed
        if proposed.stacked_on:  # its author has seen the parts that are older than that joint change
            seen = snapshots[max(offset for offset in snapshots if offset < proposed.stacked_on[0].proposal)]
            proposed = _unstack(proposed, seen)
        try:
            stack, proposed = await _push(files, records, task, stack, part._replace(proposed=proposed))
        except AgentError as error:
            misfits[task_id] = Misfit(task_id=task_id, reason=error.reason[:MAX_REASON_CHARS])
        else:
            joined.append(part._replace(proposed=proposed))
            snapshots[part.origin.proposal] = stack.state.changes
    return stack, joined, tuple(misfits.values())


def _unstack(proposed: Proposed, snapshot: int) -> Proposed:
    """Return a part without its references to the joint change, whose number held only inside its round."""
    last = proposed.snapshot
    result = proposed.result
    assert isinstance(result, Worked), "a part is finished work"
    overlaps = tuple(overlap for overlap in result.overlaps if overlap.change <= last)
    return msgspec.structs.replace(
        proposed,
        snapshot=snapshot,
        stacked_on=(),
        earlier=(),
        notices=tuple(notice for notice in proposed.notices if notice.change <= last),
        known_changes=tuple(number for number in proposed.known_changes if number <= last),
        result=msgspec.structs.replace(result, overlaps=overlaps),
    )


async def _push(
    files: FileReader, records: Records, task: Task, stack: Stack, part: _Part
) -> tuple[Stack, Proposed]:
    """Return the stack with a part on top, and the part as it was merged.

    Raises:
        AgentError: the part's author has to fit it to the stack.
    """
    origin, record, proposed = part
    state = await stack.load(stack.state, required_keys(record))
    round_ = Round(job_id=record.job_id, number=origin.round)  # the real round has ended
    state = msgspec.structs.replace(state, rounds=state.rounds.updated({origin.task_id: round_}))
    stack = replace(stack, state=state)
    if needs_merge(state, round_, proposed):
        merger = MergeTasks(replace(files, workspaces=stack), records)
        author = msgspec.structs.replace(task, task_id=origin.task_id, after=0)
        moved = moved_files(state, proposed)
        proposed = await _merge(merger, author, part, moved, strategies_of(state, proposed))
    # Reviews, the check and the question about weakened tests are for the joint change.
    terms = msgspec.structs.replace(proposed.terms, together="", hold=False, is_gated=False)
    plain = msgspec.structs.replace(proposed, terms=terms, rules=(), weakened=())
    higher = await stack.with_commit(msgspec.structs.replace(record, payload=plain), stack.blobs)
    if higher is None:
        raise AgentError("other changes have taken the name of a new file, or changed what it has read")
    return higher, proposed


async def _merge(
    merger: MergeTasks, task: Task, part: _Part, moved: tuple[str, ...], strategies: Sequence[Strategy]
) -> Proposed:
    """Merge a part by those of its strategies that need no model, since each join merges it again."""
    failure = AgentError("files that it edits have changed since")
    for strategy in (one for one in strategies if one in (Strategy.THREE_WAY, Strategy.STRUCTURAL)):
        merge = MergeTry(strategy=strategy, number=1)
        work = MergeWork(proposal=part.origin.proposal, merge=merge, files=moved)
        try:
            return await merger.merge(task, work, part.proposed)
        except AgentError as error:
            failure = error
    raise failure


async def _net_edits(stack: Stack, parts: Sequence[_Part]) -> tuple[Edit, ...]:
    """Return the difference between the head and the whole stack."""
    last_edits = {edit.path: edit for part in parts for edit in part.proposed.edits}
    results = stack.edited(len(stack.items))
    head = await stack.below.entries(stack.head.name, list(results))
    edits = []
    for path, result in results.items():
        file = head.files[path]
        if file.entry != result:
            has_new_content = result is not None and (file.entry is None or file.entry.blob != result.blob)
            content = stack.blobs[result.blob] if result and has_new_content else None
            edit = last_edits[path]
            edits.append(
                msgspec.structs.replace(edit, base=file.entry, found_at=file.offset, content=content)
            )
    return tuple(edits)


def _joint_change(task: Task, carriers: Proposed, parts: Sequence[Proposed], snapshot: int) -> Proposed:
    """Return a proposal without edits that has the carrier's result, and all that the parts have declared."""

    def union[T](values_of: Callable[[Proposed], Iterable[T]]) -> tuple[T, ...]:
        return tuple(dict.fromkeys(value for part in parts for value in values_of(part)))

    terms = msgspec.structs.replace(
        task.terms,
        has_failed_check=any(part.terms.has_failed_check for part in parts),
        was_questioned=any(part.terms.was_questioned for part in parts),
        may_be_slow=any(part.terms.may_be_slow for part in parts),
        earlier_check_seconds=max(union(_earlier_check), default=None),
    )
    overlaps = union(lambda part: part.result.overlaps if isinstance(part.result, Worked) else ())
    messages = union(lambda part: [(part.message or part.summary).strip()] if part.edits else [])
    summary = _joint_title(messages)
    return Proposed(
        snapshot=snapshot,
        reads=union(lambda part: part.reads),
        terms=terms,
        result=msgspec.structs.replace(carriers.result, overlaps=overlaps, failed_turns=0),
        agent_id=carriers.agent_id,
        role=carriers.role,
        summary=summary,
        message="\n\n".join((summary, *messages) if len(messages) > 1 else messages),
        rules=union(lambda part: part.rules),
        began=min((snapshot, *(part.start for part in parts))),
        notices=union(lambda part: part.notices),
        known_changes=union(lambda part: part.known_changes),
        authors=union(lambda part: part.authors),
        weakened=union(lambda part: part.weakened),
        reason="\n".join(union(lambda part: filter(None, [part.reason]))),
        early_test_edits=union(lambda part: part.early_test_edits),
        early_check_edits=union(lambda part: part.early_check_edits),
        confirms_merges=any(part.confirms_merges for part in parts),
        meetings=join_meetings((), union(lambda part: part.meetings)),
    )


def _earlier_check(part: Proposed) -> list[float]:
    seconds = part.terms.earlier_check_seconds
    return [] if seconds is None else [seconds]


def _joint_title(messages: Sequence[str]) -> str:
    """Begin with a part's own title, which follows the project's conventions for commits."""
    title = messages[0].partition("\n")[0] if messages else ""
    return f"{title} (+{len(messages) - 1} more)" if len(messages) > 1 else title
