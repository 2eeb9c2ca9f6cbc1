"""A cache of contents in memory, for tests."""

from collections.abc import Sequence

from codeconvoy.workers.runtime.projection.contents import Blobs


class MemoryBlobs:
    """Contents in memory, which can be lost."""

    def __init__(self) -> None:
        self.kept: dict[str, bytes] = {}

    async def get(self, workspace: str, blobs: Sequence[str]) -> Blobs:
        return {blob: self.kept[blob] for blob in blobs if blob in self.kept}

    async def put(self, workspace: str, contents: Blobs, seconds: int = 0) -> None:
        self.kept.update(contents)
