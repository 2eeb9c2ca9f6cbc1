"""Reads the earlier changes that a campaign's agents are shown as an example to follow.

They are those of the groundwork, which prepares the campaign's tasks, or else of the pilot: its first tasks.
"""

import asyncio
from collections.abc import Sequence

from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.parts.campaign_records import Example
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.object_store import object_store
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

MAX_FILES = 20
"""The most files of an example whose diffs are read."""


async def _changes_of(files: FileReader, example: Example) -> list[Change]:
    if not example.until:
        return []
    changes = await files.workspaces.changes(example.workspace, example.since, example.until)
    return [change for change in changes if change.task_id in example.tasks]


async def holds_example(files: FileReader, example: Example, tree: SnapshotTree) -> bool:
    """Return whether `tree` still contains the changes that a campaign's agents are shown as their example.

    Their branch may have been deleted since, or their job undone.
    """
    edits = [file for change in await _changes_of(files, example) for file in change.files]
    before = {file.path: file.before for file in reversed(edits)}
    # People may have edited the old files since, so only new ones are sure signs.
    created = [path for path, entry in before.items() if entry is None]
    return any(tree.files.get(path) != before[path] for path in created or before)


async def read_example(files: FileReader, example: Example) -> list[tuple[str, str]]:
    """Return the path and the diff of each edit of an example. Beyond `MAX_FILES`, the diffs are empty."""
    diffs: list[tuple[str, str]] = []
    for change in await _changes_of(files, example):
        for file in change.files:
            is_file = all(entry.mode is not Mode.SUBMODULE for entry in (file.before, file.after) if entry)
            if len(diffs) >= MAX_FILES or not is_file:
                diffs.append((file.path, ""))
                continue
            numbers = (change.number - 1, change.number)
            versions = [await files.version(example.workspace, file.path, number) for number in numbers]
            filled = await files.fill(example.workspace, versions)
            diffs.append((file.path, await asyncio.to_thread(_diff, file, filled)))
    return diffs


def _diff(file: Changed, versions: Sequence[SeenFile]) -> str:
    with object_store() as store:
        for version in versions:
            store.add(version.content or b"")
        before, after = (
            store.tree({file.path: entry} if entry else {}) for entry in (file.before, file.after)
        )
        return store.patch(before, after, with_binary=False).decode(errors="replace")
