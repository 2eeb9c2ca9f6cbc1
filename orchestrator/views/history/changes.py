"""Computes the diff of one landed change, from the versions of its files before and after it."""

import asyncio

from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.tasks.held_proposals import compare_files


async def diff_of_change(files: FileReader, workspace: str, change: Change) -> str:
    sides = []
    for number in (change.number - 1, change.number):
        versions = [await files.version(workspace, file.path, number) for file in change.files]
        sides.append(await files.fill(workspace, await files.workspaces.contents(workspace, versions)))
    return (await asyncio.to_thread(compare_files, sides[0], sides[1])).diff
