"""Keeps secrets out of an agent's edits: the ignored files that the user shares, and recognisable tokens."""

import os
from collections.abc import Iterable

from codeconvoy.schemas.events import Mode
from codeconvoy.workers.credentials.redact import HOLDS_TOKEN, MARK, OUT_OF_GIT, find_tokens, spellings
from codeconvoy.workers.sandbox.toolchains.shared_files import SharedFile, place_files
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_MAX_SEARCHED_BYTES = 1024**2
"""Larger files of the repository are not searched for a value."""


class SharedSecrets:
    """The secrets of one checkout. A value that is already in its snapshot does not count."""

    def __init__(self, tree: SnapshotTree, files: Iterable[SharedFile] = ()) -> None:
        placed = {
            path: file for path, file in place_files(files, tree.clone).items() if path not in tree.files
        }
        self.paths = frozenset(placed)
        self._tree = tree
        self._secrets = [
            (path, secret.encode(), [spelling.encode() for spelling in spellings(secret)])
            for path, file in placed.items()
            for secret in file.secrets
        ]
        self._copies = {file.content.strip(): path for path, file in placed.items() if file.content.strip()}
        self._committed: dict[bytes, bool] = {}

    def _source_of(self, content: bytes) -> str:
        """Return the shared file that the content copies, or has a secret from; empty if there is none."""
        for path, secret, forms in self._secrets:
            if any(form in content for form in forms) and not self._is_committed(secret):
                return path
        copied = content.strip() if self._copies else b""
        if copied in self._copies and not self._is_committed(copied):
            return self._copies[copied]
        return ""

    def why_refused(self, path: str, content: bytes) -> str:
        name = os.fsencode(path)
        if source := self._source_of(content) or self._source_of(name):
            return f"it holds a secret from {source}, {OUT_OF_GIT}"
        tokens = {*find_tokens(content), *find_tokens(name)}
        if tokens and (entry := self._tree.files.get(path)) and entry.mode is not Mode.SUBMODULE:
            tokens -= set(find_tokens(self._tree.contents.read(entry.blob)))  # whatever the file's size
        if all(map(self._is_committed, tokens)):
            return ""
        return HOLDS_TOKEN

    def holds_secret(self, content: bytes) -> bool:
        """Return whether content from outside the repository, such as a conversation, holds a secret."""
        return bool(self.why_refused("", content))

    def safe_name(self, path: str) -> str:
        if self.holds_secret(os.fsencode(path)):
            return MARK
        return path

    def _is_committed(self, value: bytes) -> bool:
        """Return whether a tracked file holds a value, as `.env.example` does with the defaults."""
        if value not in self._committed:
            contents = self._tree.contents
            blobs = (entry.blob for entry in self._tree.files.values())
            self._committed[value] = any(
                contents.length(blob) <= _MAX_SEARCHED_BYTES and value in contents.read(blob)
                for blob in blobs
            )
        return self._committed[value]
