"""Stores the comments that a reviewer has not sent yet.

They are files, since Redis can be lost, and a browser's storage is bound to the board's port.
"""

import logging
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec

from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.parts.attachments import Attachment, Upload
from codeconvoy.schemas.parts.messages import ReviewComment
from codeconvoy.schemas.text import decoding

logger = logging.getLogger(__name__)


class PendingComment(msgspec.Struct, frozen=True):
    """A review comment that its writer has saved, but not yet sent to the goal's agent."""

    goal_id: str
    comment: ReviewComment
    written_at: int


class PendingComments:
    """Stores one visitor's unsent review comments in the cache directory.

    Each comment is a JSON file, and its attachments are files beside it.
    """

    def __init__(self, visit: Visit) -> None:
        owner = ids.derived("reviewer", visit.fleet.redis_prefix, visit.reviewer)
        self._directory = visit.fleet.cache / "comments" / owner

    def on(self, goal_ids: Collection[str]) -> list[PendingComment]:
        """Return the visitor's unsent comments on these goals, the oldest first."""
        found = []
        for path in self._directory.glob("*.json"):
            try:
                found.append(decoding.from_json(path.read_bytes(), type=PendingComment))
            except (OSError, msgspec.DecodeError) as error:
                logger.warning("skipping the pending comment %s: %s", path, error)
        return sorted((one for one in found if one.goal_id in goal_ids), key=lambda one: one.written_at)

    def save(self, pending: PendingComment, uploads: Collection[Upload] = ()) -> None:
        path = self._path(pending.comment.id)
        partial = path.with_suffix(".partial")
        with _reporting_errors():
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            for file in uploads:
                path.with_suffix(f".{file.key}").write_bytes(file.content)
            partial.write_bytes(msgspec.json.encode(pending))
            partial.replace(path)

    def delete(self, comment_id: str) -> None:
        path = self._path(comment_id)
        with _reporting_errors():
            for file in (path, *self._directory.glob(f"{path.stem}.*")):
                file.unlink(missing_ok=True)

    def find_content(self, file: Attachment) -> bytes | None:
        with _reporting_errors():
            contents = (path.read_bytes() for path in self._directory.glob(f"*.{file.key}"))
            return next((content for content in contents if ids.sha256(content) == file.sha256), None)

    def load(self, file: Attachment) -> Upload:
        """Return an attachment of a pending comment. Raises `BadInput` if the cache has lost it."""
        if (content := self.find_content(file)) is None:
            raise BadInput(
                "comment", f"its file {file.name!r} is gone", "Edit the comment, and untick that file"
            )
        return Upload.of(file.name, content)

    def _path(self, comment_id: str) -> Path:
        return self._directory / f"{ids.derived('file', comment_id)}.json"  # the id comes from a form


@contextmanager
def _reporting_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        remedy = "Give the board a directory that it can write, in CONVOY_CACHE"
        raise Unavailable("cache", str(error), remedy) from error
