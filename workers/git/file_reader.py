"""Reads files of a workspace with their contents, from the projection or its repository."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.git.contents import is_in_git, read_contents
from codeconvoy.workers.runtime.projection.protocol import SeenFile, Snapshot, WorkspaceFiles


@dataclass(frozen=True, slots=True)
class FileReader:
    """Reads a workspace's files with their contents: from the log, or else from the git repository."""

    workspaces: WorkspaceFiles
    cache: Path
    """The directory in which mirrors of URLs are kept."""
    submodule_hosts: tuple[str, ...] = ()
    """The hosts from which submodules may be fetched."""

    async def snapshot(self, workspace: str, paths: Sequence[str], after: int = 0) -> Snapshot:
        """Read these files from one snapshot that includes the change `after`.

        Raises:
            AgentError: the workspace is not open.
            BadInput, Unavailable: a content can't be read.
        """
        listed = await self.workspaces.snapshot(workspace, paths, after)
        files = await self.fill(workspace, list(listed.files.values()))
        return replace(listed, files={file.path: file for file in files})

    async def version(self, workspace: str, path: str, change: int) -> SeenFile:
        """Return a file as a change left it, without its content."""
        versions = await self.workspaces.versions(workspace, path)
        return next((file for file in reversed(versions) if file.change <= change), SeenFile(path))

    async def fill(self, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
        if not any(map(is_in_git, files)):
            return files
        view = await self.workspaces.view(workspace)
        if view is None:
            raise AgentError(f"workspace {workspace!r} is not open", retryable=True)
        return await read_contents(self.workspaces, workspace, files, view.base, self.cache)
