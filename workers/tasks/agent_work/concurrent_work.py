"""Reads the changes that others have landed while an agent worked, to find those that its edits undo."""

import asyncio
import dataclasses
from collections.abc import Collection, Iterable, Mapping, Sequence
from posixpath import splitext

from msgspec.structs import replace

from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.proposals import Notice, Proposed
from codeconvoy.schemas.results import MAX_OVERLAPS, Overlap, Worked
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.concurrent.authorship import follow_authors
from codeconvoy.workers.merge.concurrent.fate import Fate, trace_changes
from codeconvoy.workers.merge.concurrent.undoings import Undoing, list_undoings
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork, make_notice
from codeconvoy.workers.merge.history.file_history import HistoryStep, trace_files
from codeconvoy.workers.runtime.projection.protocol import Change, Records, SeenFile
from codeconvoy.workers.runtime.projection.task_records import task_ids

BRANCH_TITLE = "The branch has changed since the work began"
MAX_SOURCES = 500
"""The most changed files that are searched for code which others have moved into an edited one."""


def steps_of(changes: Iterable[Change]) -> list[HistoryStep]:
    return [HistoryStep(change.number, change.files) for change in changes]


async def read_concurrent_work(
    files: FileReader,
    workspace: str,
    steps: Sequence[HistoryStep],
    edits: Sequence[Changed],
    contents: Mapping[str, bytes],
) -> ConcurrentWork:
    """Read the versions through which others' changes have taken the files that an agent has edited.

    Files from which code may have moved into the edited ones are read too.

    `steps` are the changes since the agent began, and `edits` are on top of the last one. `contents` holds
    the blobs that the workspace may lack.
    """
    by_path = {edit.path: edit for edit in edits}
    suffixes = {splitext(path)[1] for path in by_path}
    sources = [file.path for step in steps for file in step.files if splitext(file.path)[1] in suffixes]
    paths = _related_paths(steps, set(by_path)).union(sources[:MAX_SOURCES])
    all_paths = {number: {file.path for file in changed} for number, changed in steps}
    steps = [
        HistoryStep(number, [file for file in changed if file.path in paths]) for number, changed in steps
    ]
    touched = [file for step in steps for file in step.files]
    if not touched:
        return ConcurrentWork(by_path, {}, {})
    contents = {**contents, **await _read_contents(files, workspace, [*touched, *edits], contents.keys())}
    histories = await asyncio.to_thread(trace_files, steps, contents)
    work = ConcurrentWork(by_path, histories, contents, paths=all_paths)
    return await asyncio.to_thread(follow_authors, work)


def _related_paths(steps: Sequence[HistoryStep], paths: set[str]) -> set[str]:
    """Add the paths that may be other names of the same files."""
    groups = [
        {file.path for file in files if file.before is None or file.after is None}
        for _, files in steps
        if any(file.before is None for file in files) and any(file.after is None for file in files)
    ]
    while linked := [group for group in groups if group & paths and not group <= paths]:
        paths = paths.union(*linked)
    return paths


async def _read_contents(
    files: FileReader, workspace: str, changed: Sequence[Changed], known: Collection[str]
) -> dict[str, bytes]:
    wanted: dict[str, set[str]] = {}
    for path, *entries in changed:
        for entry in filter(None, entries):
            if entry.blob not in known and entry.mode is not Mode.SUBMODULE:
                wanted.setdefault(path, set()).add(entry.blob)
    versions: dict[str, SeenFile] = {}
    for path, blobs in wanted.items():
        for file in await files.workspaces.versions(workspace, path):
            if file.entry is not None and file.entry.blob in blobs:
                versions[file.entry.blob] = file
    filled = await files.fill(workspace, list(versions.values()))
    return {file.entry.blob: file.content for file in filled if file.entry and file.content is not None}


def list_notices(work: ConcurrentWork, last: int) -> set[Notice]:
    """Return a `Notice` for each file and change in `work`, up to change number `last`.

    Use it for an agent that was shown all of these changes.
    """
    versions = (version for history in work.histories.values() for version in history[1:])
    return {make_notice(version) for version in versions if version.change <= last}


def notices_of(undoings: Iterable[Undoing]) -> set[Notice]:
    """Return a `Notice` for each change that an agent's files would undo, with the path in that change."""
    return {make_notice(after) for undoing in undoings for _, after in undoing.changes}


def overlaps_of(undoings: Iterable[Undoing], changes: Sequence[Change]) -> list[Overlap]:
    titles = {change.number: (change.summary or change.role)[:MAX_CAUSE_CHARS] for change in changes}
    return [
        Overlap(
            path=undoing.path,
            change=after.change,
            title=titles.get(after.change, BRANCH_TITLE),
            is_undone=True,
        )
        for undoing in undoings
        for _, after in undoing.changes
    ]


def with_overlaps(
    proposed: Proposed, task: Task, began: int, notices: Iterable[Notice], overlaps: Iterable[Overlap]
) -> Proposed:
    ordered = tuple(sorted(notices, key=lambda notice: (notice.change, notice.path)))
    proposed = replace(proposed, began=began, notices=ordered, authors=task_ids(task))
    kept = tuple(dict.fromkeys(overlaps))[:MAX_OVERLAPS]
    if not isinstance(proposed.result, Worked):
        return proposed
    return replace(proposed, result=replace(proposed.result, overlaps=kept))


async def read_earlier_start(records: Records, task: Task) -> int | None:
    """Return the snapshot that a task's work began with, if its last proposal was sent back."""
    if task.former is None or task.former.has_landed:
        return None
    record = await records.proposal(task.workspace, task.former.proposal)
    if record is not None and isinstance(record.payload, Proposed):
        return record.payload.start
    return None


async def record_rework(files: FileReader, task: Task, proposed: Proposed, began: int) -> Proposed:
    """Return a reworked proposal with `notices` and `overlaps` for the changes of others that it alters.

    These are changes after snapshot `began`. The proposal's agent was shown all of them.
    """
    changes = await files.workspaces.changes(task.workspace, began, proposed.snapshot)
    own = {change.number for change in changes if change.task_id in task_ids(task)}
    edits = [Changed(edit.path, edit.base, edit.result) for edit in proposed.edits]
    new_contents = {
        edit.result.blob: edit.content for edit in proposed.edits if edit.result and edit.content is not None
    }
    work = await read_concurrent_work(files, task.workspace, steps_of(changes), edits, new_contents)
    work = dataclasses.replace(work, exempt=own, notices=list_notices(work, proposed.snapshot))
    traces = await asyncio.to_thread(trace_changes, work)
    rewritten = list_undoings(trace for trace in traces if trace.fate is not Fate.KEPT)
    altered = list_undoings(trace for trace in traces if trace.is_altered)
    return with_overlaps(proposed, task, began, notices_of(rewritten), overlaps_of(altered, changes))
