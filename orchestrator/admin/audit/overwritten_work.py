"""Audits for lost work: finds changes that undid another agent's change without their agent being told.

It compares the contents of the files, so it does not rely on what a worker has found.

Suppose that the agent of change 9 began on snapshot 3, and was resumed on snapshot 6. It is then responsible
for keeping the changes 4 to 6. The changes 7 and 8 were combined with its work by the job's merge strategies,
which may drop edits, so those two are not checked.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.proposals import UNKNOWN_START, Proposed
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.concurrent.fate import Fate, trace_changes
from codeconvoy.workers.merge.history.file_history import FileVersion
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.tasks.agent_work.concurrent_work import read_concurrent_work, steps_of

type ReadProposal = Callable[[int], Awaitable[Proposed | None]]
"""Returns the proposal at an offset; None if it was erased."""


async def audit_undone(
    report: Report, files: FileReader, workspace: str, changes: Sequence[Change], read: ReadProposal
) -> None:
    for position, change in enumerate(changes):
        if change.began in (UNKNOWN_START, change.snapshot):
            continue
        meanwhile = changes[change.began : position]
        try:
            undone = await _find_undone(files, workspace, change, meanwhile, read)
        except (BadInput, Unavailable) as error:
            report.add(Check.UNDONE, workspace, f"change {change.number} can't be checked: {error}")
            continue
        if undone:
            what = f"change {change.number} undid change {undone[0].change} without a notice"
            report.add(Check.UNDONE, f"{workspace}:{undone[0].path}", what)


async def _find_undone(
    files: FileReader, workspace: str, change: Change, meanwhile: Sequence[Change], read: ReadProposal
) -> Sequence[FileVersion]:
    landed = await read(change.offset)
    if landed is None:
        return ()
    authors = {change.task_id, *landed.authors}
    own = {other.number for other in meanwhile if other.task_id in authors}
    merged = [other for other in meanwhile if other.number > change.snapshot]
    skipped = await _paths_of_tester(landed, read)
    if change.merged_by is not Strategy.THREE_WAY:
        skipped |= _paths(merged)
    work = await read_concurrent_work(files, workspace, steps_of(meanwhile), change.files, {})
    exempt = own | {other.number for other in merged}
    work = replace(work, exempt=exempt, notices=set(landed.notices), known=set(landed.known_changes))
    traces = await asyncio.to_thread(trace_changes, work)
    gone = (trace for trace in traces if trace.fate is Fate.GONE and not trace.is_known)
    return [trace.version for trace in gone if skipped.isdisjoint((trace.path, trace.edited.path))]


async def _paths_of_tester(landed: Proposed, read: ReadProposal) -> set[str]:
    """Return the files that a tester has edited after the author. Its checkout was never updated."""
    tested = await read(landed.approval.held.proposal) if landed.approval else None
    authored = await read(tested.extends.proposal) if tested and tested.extends else None
    if tested is None or authored is None:
        return set()
    own = {(edit.path, edit.result) for edit in authored.edits}
    return {edit.path for edit in tested.edits if (edit.path, edit.result) not in own}


def _paths(changes: Sequence[Change]) -> set[str]:
    return {file.path for change in changes for file in change.files}
