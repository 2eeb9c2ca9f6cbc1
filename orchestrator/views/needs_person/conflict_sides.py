"""Describes both sides of a conflict that waits for a person."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from difflib import unified_diff
from enum import StrEnum

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader, reader_of
from codeconvoy.orchestrator.views.needs_person.conflicts import OpenConflict
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.proposals import NOT_QUEUED, ProposalRecord, Proposed
from codeconvoy.schemas.text.titles import title_of
from codeconvoy.workers.consumers.merge_worker.sides import MergeSides, read_sides
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import mark_conflicts
from codeconvoy.workers.merge.three_way import Clash, MergedTree
from codeconvoy.workers.merge.validation.validate import objections
from codeconvoy.workers.source_code.charset import as_utf_8


class Side(StrEnum):
    """One of the two sides of a conflict: the workspace's, or the author's."""

    OURS = "ours"
    THEIRS = "theirs"


@dataclass(frozen=True, slots=True)
class LoadedConflict:
    """A conflict with its proposal, the files of both sides, and git's attempt to merge them."""

    conflict: OpenConflict
    proposed: Proposed
    sides: MergeSides
    merged: MergedTree
    """The part of git's merge that a merge task accepts. The other files clash."""
    last_texts: Mapping[str, bytes] = frozendict()
    """The contents of the clashing files in a person's resolution that has failed the check."""


async def load_conflict(fleet: Fleet, conflict: OpenConflict) -> LoadedConflict:
    """Read a conflict, and merge what git can.

    Raises:
        Unavailable: its proposal is not on the log any more.
    """
    if conflict.proposal >= 0:
        record = await fleet.records().proposal(conflict.workspace, conflict.proposal)
    else:
        record = await _latest_proposal(reader_of(fleet), conflict)
    if record is None or not isinstance(record.payload, Proposed):
        raise Unavailable("log", f"the proposal of task {conflict.task_id} is gone", "Do the task again")
    proposed = record.payload
    sides = await read_sides(fleet.files(), conflict.workspace, proposed, after=conflict.change)
    opened = LoadedConflict(conflict, proposed, sides, await asyncio.to_thread(checked_merge, sides))
    return replace(opened, last_texts=await _read_last_texts(fleet, opened))


async def _read_last_texts(fleet: Fleet, opened: LoadedConflict) -> dict[str, bytes]:
    """Return a failed resolution, merged with what has landed since. Landing it again must not undo that."""
    conflict = opened.conflict
    if conflict.failed_resolution is None:
        return {}
    record = await fleet.records().proposal(conflict.workspace, conflict.failed_resolution)
    if record is None or not isinstance(failed := record.payload, Proposed):
        return {}
    sides = await read_sides(fleet.files(), conflict.workspace, failed, after=opened.sides.now.number)
    merged = await asyncio.to_thread(sides.merge)
    # A proposal has no edit for a file that the person has left as the workspace has it.
    texts = {clash.path: clash.sides.ours for clash in opened.merged.clashes if clash.sides}
    texts |= {edit.path: edit.content for edit in failed.edits}
    texts |= {file.path: file.content for file in merged.merged}
    texts |= {clash.path: mark_sides(clash.sides) for clash in merged.clashes if clash.sides}
    return {path: text for path, text in texts.items() if text is not None}


def mark_sides(sides: Sides) -> bytes:
    return mark_conflicts(sides.base, sides.ours or b"", sides.theirs or b"")


def checked_merge(sides: MergeSides) -> MergedTree:
    """Merge both sides with git, and count a file as clashing if a merge task would refuse it.

    So a file that git merges cleanly still clashes if `objections` finds a fault in the merged content.
    """
    merged = sides.merge()
    refused = {
        file.path: Clash(file.path, "; ".join(against), file.sides, merged.files[file.path].mode)
        for file in merged.merged
        if (against := objections(file.path, file.content, file.sides))
    }
    return MergedTree(
        {path: entry for path, entry in merged.files.items() if path not in refused},
        tuple(file for file in merged.merged if file.path not in refused),
        (*merged.clashes, *refused.values()),
    )


async def _latest_proposal(log: LogReader, conflict: OpenConflict) -> ProposalRecord | None:
    latest = None
    async for _, record in log.of_key(log.topics.proposals, conflict.workspace, ProposalRecord):
        payload = record.payload
        if (
            record.task_id == conflict.task_id
            and isinstance(payload, Proposed)
            and payload.merge is None
            and payload.dequeues == NOT_QUEUED
        ):
            latest = record
    return latest


def purpose_of(opened: LoadedConflict) -> str:
    """Return one line on what the conflicting proposal is for.

    That is the first line of its summary, or else the title of its goal: many coding agents write no summary.
    """
    return opened.proposed.summary.partition("\n")[0] or title_of(opened.proposed.terms.goal)


def deleted_by(opened: LoadedConflict, clash: Clash) -> Side | None:
    """Return the side that has deleted a file which the other one has changed."""
    if clash.sides is not None:  # it may have another name there
        return None
    is_ours = clash.path in opened.sides.ours
    is_theirs = clash.path in opened.sides.theirs
    if is_ours == is_theirs:
        return None
    if is_ours:
        return Side.THEIRS
    return Side.OURS


def side_diffs(clash: Clash, context: int = 1) -> Iterator[tuple[Side, Sequence[str]]]:
    if clash.sides is not None:
        yield Side.OURS, _diff(clash.sides.base, clash.sides.ours, context)
        yield Side.THEIRS, _diff(clash.sides.base, clash.sides.theirs, context)


def _diff(before: bytes | None, after: bytes | None, context: int) -> Sequence[str]:
    old, new = (as_utf_8(side or b"").decode("utf-8", "replace").splitlines() for side in (before, after))
    return list(unified_diff(old, new, lineterm="", n=context))[2:]
