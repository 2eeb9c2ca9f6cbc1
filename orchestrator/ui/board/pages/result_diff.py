"""Reads the diff of a result, a goal or a pilot for a page."""

import asyncio
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from functools import partial

from codeconvoy.orchestrator.actions.applying.diff import read_result_diff
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.board.diffs import FileDiff, split_diff
from codeconvoy.orchestrator.ui.board.generated import mark_generated, read_attribute_files
from codeconvoy.orchestrator.ui.board.pages.diff import DiffSection, diff_section, recipient_of
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.results.job_result import JobChanges, diff_of, read_job_changes, writer_of
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.merge.object_store import CONTEXT_LINES
from codeconvoy.workers.result.goals import GoalTask

WAIT_SECONDS = 5.0
"""How long a page waits for its diff."""


@dataclass(frozen=True, slots=True)
class ResultDiff:
    """A diff for a page, or the fact that it is still being read, or the reason why it can't be."""

    section: DiffSection
    is_reading: bool = False
    """Whether the diff is still being read. A live update then adds it to the page."""
    unread: str = ""
    """Why the diff can't be read now; empty if it can."""
    notes: Sequence[str] = ()
    extras: Sequence[str] = ()
    """The other work that applying the result brings."""
    recipient: GoalTask | None = None


@dataclass(slots=True)
class _Loaded:
    files: list[FileDiff] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    extras: list[str] = field(default_factory=list)


async def read_pilot_diff(visit: Visit, job: JobState) -> ResultDiff:
    return await read_shown_diff(visit, f"pilot {job.job_id}", [await read_job_changes(visit.fleet, job)])


async def read_shown_diff(
    visit: Visit,
    name: str,
    parts: Sequence[JobChanges],
    tips: Hashable = None,
    whole: Sequence[JobChanges] = (),
) -> ResultDiff:
    """Return the diff of `parts` for a page, waiting at most `WAIT_SECONDS` for each read.

    The diff is cached. `tips` are the commit ids that its notes depend on, such as the user's `HEAD`, so that
    the cache is renewed when they move. If `parts` has only the changes since the last review, `whole` has
    all changes, so that a comment on an older line still finds the agent that wrote it.
    """
    key = name, tuple((part.latest.job_id, tuple(change.number for change in part.own)) for part in parts)
    version = tips, tuple((part.workspace, len(part.changes), tuple(part.notes)) for part in parts)

    async def load(context: int) -> _Loaded | None:
        read = partial(_load, parts, context)
        return await visit.session.cached_slowly((key, context), version, read, WAIT_SECONDS)

    unread = ""
    context = max(CONTEXT_LINES, visit.number("context"))
    try:
        loaded = await load(CONTEXT_LINES)
        wider = await load(context) if loaded else None
    except ConvoyError as error:  # the rest of the page needs only Redis
        unread = str(error)
        loaded = wider = None
    known = loaded or _Loaded()
    section = diff_section(visit, name, known.files, (wider or known).files, context)
    recipient = await _read_recipient(visit, parts, whole or parts, section)
    return ResultDiff(section, wider is None and not unread, unread, known.notes, known.extras, recipient)


async def _load(parts: Sequence[JobChanges], context: int, fleet: Fleet) -> _Loaded:
    loaded = _Loaded()
    for part in parts:
        if part.workspace is None:
            continue
        if part.goal or context != CONTEXT_LINES:
            diff = await diff_of(fleet, part, with_binary=False, context=context)
        else:
            diff = await read_result_diff(fleet, part, with_binary=False, with_undo_note=False)
        files = await asyncio.to_thread(split_diff, diff.patch.decode(errors="replace"))
        attributes = await asyncio.to_thread(read_attribute_files, part.workspace, diff.files, fleet.cache)
        loaded.files += await asyncio.to_thread(mark_generated, files, attributes)
        loaded.notes += diff.notes
        loaded.extras += diff.extras
    return loaded


async def _read_recipient(
    visit: Visit, parts: Sequence[JobChanges], whole: Sequence[JobChanges], diff: DiffSection
) -> GoalTask | None:
    if diff.commented is None:
        return None
    file, row = diff.commented
    for part in whole if row.old and row.new else parts:
        if writer := await writer_of(visit.fleet, part, file.paths, row.old, row.new):
            return recipient_of(*writer)
    return None
