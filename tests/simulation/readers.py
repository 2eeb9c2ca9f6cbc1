"""What simulated processes read workspaces by: all that they are shown is kept, to be checked later."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.runtime.projection.contents import Blobs
from codeconvoy.workers.runtime.projection.protocol import SeenFile, Snapshot
from codeconvoy.workers.runtime.projection.workspaces import StoredWorkspaces
from tests.simulation.process import SimProcess

FORGOTTEN = 0.3
"""Share of the contents that the cache has lost when it is asked."""


@dataclass(slots=True)
class Shown:
    """Snapshots that anybody was shown."""

    snapshots: list[tuple[int, Mapping[str, Entry | None]]] = field(default_factory=list)
    """The number of each, with its files."""
    wrong: list[str] = field(default_factory=list)
    """Contents that were not what their file's entry names."""


@dataclass(frozen=True, slots=True)
class SimWorkspaces(StoredWorkspaces):
    """`Workspaces`, with a repository in memory."""

    shown: Shown
    blobs: Blobs
    """Contents that are in the repository."""

    async def _entries(self, workspace: str, paths: Sequence[str], after: int) -> Snapshot:
        # Zero-argument super() does not work in a dataclass with slots.
        found = await StoredWorkspaces._entries(self, workspace, paths, after)
        self.shown.snapshots.append((found.number, {file.path: file.entry for file in found.files.values()}))
        if found.number < after:
            self.shown.wrong.append(f"snapshot {found.number} in place of {after}")
        return found

    async def contents(self, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
        """See `Workspaces`. What is only in git is read from there, too."""
        found = [
            replace(file, content=self.blobs.get(file.entry.blob))
            if file.content is None and file.entry is not None
            else file
            for file in await StoredWorkspaces.contents(self, workspace, files)
        ]
        for file in found:
            if file.entry is not None and (file.content is None or blob_id(file.content) != file.entry.blob):
                self.shown.wrong.append(f"{file.path} of change {file.change} has lost its content")
        return found


@dataclass(frozen=True, slots=True)
class SimBlobs:
    """The cache of contents at the other end of a connection of one process."""

    process: SimProcess
    kept: dict[str, bytes]
    random: Random

    async def get(self, workspace: str, blobs: Sequence[str]) -> Blobs:
        """See `BlobCache`."""
        await self.process.point("blobs.get")
        for blob in blobs:
            if self.random.random() < FORGOTTEN:
                self.kept.pop(blob, None)
        return {blob: self.kept[blob] for blob in blobs if blob in self.kept}

    async def put(self, workspace: str, contents: Blobs, seconds: int = 0) -> None:
        """See `BlobCache`."""
        await self.process.point("blobs.put")
        self.kept.update(contents)
