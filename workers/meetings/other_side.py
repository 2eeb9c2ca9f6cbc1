"""Finds the landed changes that have edited the same functions as an agent's merged work."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.meetings.shared_functions import (
    SharedFunction,
    SourceFiles,
    has_changed,
    is_project_code,
)
from codeconvoy.workers.runtime.projection.protocol import Change


class MetChange(NamedTuple):
    """A landed change that has edited a shared function."""

    function: SharedFunction
    change: Change

    @property
    def needs_agent(self) -> bool:
        """Whether the agent whose work was merged with this change gets a turn to read the merged function.

        It gets none if the change is a person's commit, unless a merge rule has combined the two versions.
        """
        return self.function.is_by_rule or not self.change.commit


async def read_met_changes(
    files: FileReader, workspace: str, changes: Sequence[Change], shared: Sequence[SharedFunction]
) -> list[MetChange]:
    """Return, for each function, those of the `changes` that have edited it, also at a former place."""
    if not shared:
        return []
    paths = {function.path for function in shared}
    names = {function.name for function in shared}  # all anonymous functions have one
    met: list[MetChange] = []
    for change in changes:
        # A commit may bring thousands of files.
        edited = [path for path, _, _ in change.files if path in paths or not change.commit]
        before, after = [
            await _read_version(files, workspace, filter(is_project_code, edited), number)
            for number in (change.number - 1, change.number)
        ]
        changed = {name for name in names if await asyncio.to_thread(has_changed, name, before, after)}
        met += (MetChange(function, change) for function in shared if function.name in changed)
    found = {one.function for one in met}
    for function in shared:
        if function not in found:  # it was renamed since, or is a class
            editors = [change for change in changes if any(one.path == function.path for one in change.files)]
            met += (MetChange(function, change) for change in editors or changes)
    return met


async def _read_version(files: FileReader, workspace: str, paths: Iterable[str], number: int) -> SourceFiles:
    versions = [await files.version(workspace, path, number) for path in paths]
    present = [file for file in versions if file.entry and file.entry.mode is not Mode.SUBMODULE]
    return SourceFiles({file.path: file.content or b"" for file in await files.fill(workspace, present)})


def list_meetings(met: Iterable[MetChange], task_id: str, commit_title: str = "") -> Iterator[Meeting]:
    """Yield a `Meeting` record for each function that two sides have changed, and that no agent has reread.

    Args:
        met: the other side.
        task_id: the task whose work was merged.
        commit_title: its title, if that work is a person's commit.
    """
    for function, change in met:
        if commit_title and change.commit:
            continue
        goal, other, title = task_id, "" if change.commit else change.task_id, change.summary or change.role
        if commit_title:
            goal, other, title = change.task_id, "", commit_title
        yield Meeting(
            path=function.path,
            function=function.title,
            task_id=goal,
            other_task_id=other,
            other_title=title[:MAX_CAUSE_CHARS],
        )
