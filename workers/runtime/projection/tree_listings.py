"""Reads the list of files of a workspace's base commit from the `proposals` topic, and caches it."""

import asyncio
from weakref import WeakValueDictionary

from cachetools import LRUCache

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.proposals import TreeListing, WorkspaceOpened
from codeconvoy.schemas.workspace.base_tree import ListedFiles
from codeconvoy.workers.runtime.projection.record_reader import RecordReader

CACHED_FILES = 200_000
_EMPTY_WEIGHT = 10


class TreeListings:
    """Reads the file lists of base commits from the `proposals` topic, and caches them. They never change."""

    def __init__(self) -> None:
        self._cache = LRUCache[TreeListing, ListedFiles](CACHED_FILES, _weigh)
        self._reading = WeakValueDictionary[TreeListing, asyncio.Lock]()

    async def read(self, log: RecordReader, listing: TreeListing) -> ListedFiles:
        """Return the files of a base commit, from the cache or from the records at the listing's offsets.

        Raises:
            Unavailable: the log can't be read, or has lost the records.
        """
        async with self._reading.setdefault(listing, asyncio.Lock()):
            if listing not in self._cache:
                parts = [await _read_part(log, listing, offset) for offset in listing.offsets]
                self._cache[listing] = await asyncio.to_thread(ListedFiles.of, parts)
            return self._cache[listing]


async def _read_part(log: RecordReader, listing: TreeListing, offset: int) -> WorkspaceOpened:
    record = await log.proposal(listing.workspace, offset)
    if record and record.workspace == listing.workspace and isinstance(record.payload, WorkspaceOpened):
        return record.payload
    reason = f"{log.topics.proposals} lacks the list of files of workspace {listing.workspace!a}"
    raise Unavailable("Kafka", reason, "See `convoy doctor` for its retention, and use a new workspace")


def _weigh(listed: ListedFiles) -> int:
    """Count a listing's files, capped so that the largest ones leave room for those that extend them."""
    return min(CACHED_FILES // 3, _EMPTY_WEIGHT + len(listed.files) + len(listed.removed))
