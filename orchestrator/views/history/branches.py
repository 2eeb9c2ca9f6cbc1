"""Finds the version of a file that a git branch holds."""

from pathlib import Path

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.history.history import versions_of, with_contents
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.git.trees import files_of


async def change_on_branch(
    fleet: Fleet, workspace: str, path: str, repository: Path | str, branch: str
) -> int:
    """Return the number of a workspace's last change after which a file was as a git branch has it.

    Contents are compared, because migrated and squashed commits do not name their changes.

    Raises:
        BadInput: there is no such repository, branch or version.
    """
    source = open_source(str(repository), branch, fleet.cache)
    entry = files_of(source.repo, source.commit).get(path)
    if entry is None or entry.blob not in source.repo:
        raise BadInput("FILE", f"{branch} has no file {path}", "Give a path from the root of the repository")
    lines = read_blob(source.repo, entry.blob).splitlines()  # publishing may have changed the line ends
    versions = await with_contents(fleet, workspace, await versions_of(fleet, workspace, path, None))
    for file in reversed(versions):
        if file.content is not None and file.content.splitlines() == lines:
            return file.change
    reason = f"workspace {workspace} has never held {path} as {branch} has it"
    raise BadInput("FILE", reason, "See `git blame`")
