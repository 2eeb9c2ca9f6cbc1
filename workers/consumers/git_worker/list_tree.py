"""Lists the base tree of a new workspace: whole, or as its differences from an earlier listing."""

import logging
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES, Listed, WorkspaceOpened
from codeconvoy.schemas.workspace.base_tree import LISTED_BYTES, MAX_LISTING_AGE_MS
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.trees import Files, is_utf8
from codeconvoy.workers.runtime.projection.protocol import Workspaces

MIN_SHARED_FILES = 200
"""A smaller tree costs little, and listing it whole spares its readers the log."""
MAX_DIFFERENCES = 800
"""Each workspace repeats its differences, so a tree with more becomes the next whole listing."""
MAX_COMPARED = 8
"""The number of a repository's latest listings that are tried, since its branches may differ widely."""

logger = logging.getLogger(__name__)


async def list_tree(
    workspaces: Workspaces, name: str, base: Base, files: Files, now: int
) -> Sequence[WorkspaceOpened]:
    """Return the `WorkspaceOpened` records that list the files of a new workspace's base commit.

    If a recent workspace of the repository has listed a similar tree, one record has only the differences.
    """
    opened = WorkspaceOpened(
        repository=base.repository,
        ref=base.ref,
        commit=base.commit,
        branch=base.branch,
        check=base.check,
        prepare=base.prepare,
        directory=base.directory,
        follows=base.follows,
        follows_folders=base.follows_folders,
        gate=base.gate,
        carried_by=base.carried_by,
        owner=base.owner,
        carries_from=base.carries_from,
        identity=base.identity,
        has_passed=base.has_passed,
        is_for_forge=base.is_for_forge,
        has_short_trailers=base.has_short_trailers,
        files=(),
        shares_tree=len(files) >= MIN_SHARED_FILES,
    )
    # A whole listing that another worker has begun can only be completed.
    may_extend = opened.shares_tree and await workspaces.view(name) is None
    listings = await workspaces.listings(base, MAX_COMPARED) if may_extend else ()
    for listing in listings:
        if now - listing.timestamp > MAX_LISTING_AGE_MS:
            break
        try:
            earlier = (await workspaces.listed_files(listing)).files
        except Unavailable as unavailable:
            logger.warning("listing all files of workspace %s: %s", name, unavailable)
            break
        changed = [path for path, entry in files.items() if earlier.get(path) != entry and is_utf8(path)]
        removed = tuple(path for path in earlier if path not in files)
        if len(changed) + len(removed) <= MAX_DIFFERENCES:
            listed = tuple(Listed(path=path, entry=files[path]) for path in changed)
            return [replace(opened, extends=listing, files=listed, removed=removed)]
    parts = list(listed_parts(files))
    return [replace(opened, files=part, part=number, parts=len(parts)) for number, part in enumerate(parts)]


def listed_parts(files: Files) -> Iterator[tuple[Listed, ...]]:
    """Return the base tree in parts that fit into records. Names that are not UTF-8 stay in git alone."""
    part: list[Listed] = []
    size = 0
    for path, entry in files.items():
        if not is_utf8(path):
            continue
        size += len(path.encode()) + LISTED_BYTES
        if size > MAX_PROPOSAL_BYTES:
            yield tuple(part)
            part = []
            size = len(path.encode()) + LISTED_BYTES
        part.append(Listed(path=path, entry=entry))
    yield tuple(part)
