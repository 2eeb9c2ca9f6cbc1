"""Finds changes that removed or rewrote concurrent work, although their agent had no notice of it.

It compares the contents of the files, so it does not rely on what a worker has found.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.proposals import UNKNOWN_START, Notice, Proposed
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.file_history import FileVersion
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.tasks.agent_work.concurrent_work import read_concurrent_work, steps_of

ReadProposal = Callable[[int], Awaitable[Proposed | None]]
"""Returns the proposal at an offset; None if it was erased."""


async def audit_undone(
    report: Report, files: FileReader, workspace: str, changes: Sequence[Change], read: ReadProposal
) -> None:
    for position, change in enumerate(changes):
        if change.began in (UNKNOWN_START, change.snapshot):
            continue
        meanwhile = changes[change.began : position]
        if not _paths(meanwhile) & {file.path for file in change.files}:
            continue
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
    # What lands after the author's last snapshot is decided by the job's strategies, and may lose by them.
    skipped = await _paths_of_tester(landed, read)
    if change.merged_by is not Strategy.THREE_WAY:
        skipped |= _paths([other for other in meanwhile if other.number > change.snapshot])
    edits: list[Changed] = [file for file in change.files if file.path not in skipped]
    authors = {change.task_id, *landed.authors}
    others = {
        other.number
        for other in meanwhile
        if other.number <= change.snapshot and other.task_id not in authors
    }
    notices = set(landed.notices)

    def is_protected(version: FileVersion) -> bool:
        return version.change in others and Notice(path=version.path, change=version.change) not in notices

    work = await read_concurrent_work(files, workspace, steps_of(meanwhile), edits, {})
    restoration = await asyncio.to_thread(work.restore, edits, is_protected)
    return [after for undoing in restoration.undoings for _, after in undoing.changes]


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
