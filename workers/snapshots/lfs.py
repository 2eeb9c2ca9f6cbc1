"""Provides the contents of Git LFS files, as far as the source repository has them."""

import re
import time
from collections.abc import Collection, Iterable
from hashlib import sha256
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pygit2
from pygit2.enums import FileMode

from codeconvoy.workers.git.history_cache import init_bare
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.source import Remote, Source
from codeconvoy.workers.git.transport.command import GitFailed
from codeconvoy.workers.git.transport.user_context import find_route

MAX_LFS_BYTES = 1024**3
"""The size limit of a workspace's LFS content, which checkouts hold in memory. Other files stay pointers."""
MAX_POINTER_BYTES = 1024
_RETRY_SECONDS = 60.0
"""Pause after a failed download. Snapshots are read far more often."""
_POINTER = re.compile(
    rb"version https://git-lfs\.github\.com/spec/v1\noid sha256:([0-9a-f]{64})\nsize ([1-9]\d*)\n"
)


class Pointer(NamedTuple):
    """The pointer that git stores in place of an LFS file."""

    size: int
    oid: str
    text: bytes

    @classmethod
    def parse(cls, text: bytes) -> Pointer | None:
        match = _POINTER.fullmatch(text)
        if match:
            return cls(int(match[2]), match[1].decode(), text)
        return None

    @property
    def path(self) -> Path:
        return Path("objects", self.oid[:2], self.oid[2:4], self.oid)


class LfsContents:
    """The contents of Git LFS files that were copied for a workspace's checkouts, found by their pointers."""

    def __init__(self) -> None:
        self._files: dict[bytes, Path] = {}
        self._pointers: dict[str, bytes] = {}
        self._failures: dict[str, tuple[float, str]] = {}
        """The time and the reason of the last failed download, by URL."""
        self._size = 0
        self.largest = 0
        """Bytes of the largest content."""

    def copy(self, pointers: Iterable[Pointer], source: Source, store: Path) -> dict[Pointer, str]:
        """Copy the contents of LFS files into `store`, the small ones first.

        Return the pointers whose content could not be copied, each with the reason.

        Args:
            pointers: name the contents.
            source: the repository that has them. Those of a URL are downloaded.
            store: the directory of `SharedObjects`. git-lfs finds contents there through the alternates.
        """
        wanted = sorted({pointer for pointer in pointers if pointer.text not in self._files})
        configured = list(source.repo.config.get_multivar("lfs.storage"))
        storage = configured[-1] if configured else ""
        directory = common_directory(source.repo.path) / (storage or "lfs")
        absent = "the repository lacks its LFS content. Run `git lfs pull` there"
        if isinstance(source.location, Remote):
            absent = self._download(source.location.url, wanted, directory) or absent
        missing: dict[Pointer, str] = {}
        for pointer in wanted:
            if self._size + pointer.size > MAX_LFS_BYTES:
                missing[pointer] = f"all LFS content together is over {MAX_LFS_BYTES:,} bytes"
            elif not self._copy(pointer, directory / pointer.path, store):
                missing[pointer] = absent
        return missing

    def _download(self, url: str, wanted: Collection[Pointer], directory: Path) -> str:
        """Download the contents that there is room for. Returns the reason if that fails."""
        totals = accumulate(pointer.size for pointer in wanted)
        lacking = [
            pointer
            for pointer, total in zip(wanted, totals, strict=True)
            if self._size + total <= MAX_LFS_BYTES and not (directory / pointer.path).exists()
        ]
        failed_at, reason = self._failures.get(url, (-_RETRY_SECONDS, ""))
        if lacking and time.monotonic() >= failed_at + _RETRY_SECONDS:
            try:
                _fetch(url, lacking, directory)
            except GitFailed as failed:
                reason = f"`git lfs fetch` failed on the worker: {failed.reason}"
                self._failures[url] = time.monotonic(), reason
        return reason

    def _copy(self, pointer: Pointer, file: Path, store: Path) -> bool:
        """Copy a file to the store. False if it is not the pointer's content."""
        content = file.read_bytes() if file.is_file() and file.stat().st_size == pointer.size else b""
        if sha256(content).hexdigest() != pointer.oid:
            return False
        relative = "lfs" / pointer.path
        for folder in reversed(relative.parents):
            (store / folder).mkdir(exist_ok=True)
            (store / folder).chmod(0o755)
        (store / relative).write_bytes(content)
        (store / relative).chmod(0o444)
        self._files[pointer.text] = store / relative
        self._pointers[pointer.oid] = pointer.text
        self._size = self._size + pointer.size
        self.largest = max(self.largest, pointer.size)
        return True

    def smudge(self, blob: bytes) -> bytes:
        """Return the file content for an LFS pointer, if it was copied. Return any other blob unchanged."""
        if blob in self._files:
            return self._files[blob].read_bytes()
        return blob

    def clean(self, content: bytes) -> bytes:
        """Return the LFS pointer for a file content that was copied. Return other content unchanged."""
        return self._pointers.get(sha256(content).hexdigest(), content)


def _fetch(url: str, pointers: Iterable[Pointer], directory: Path) -> None:
    """Run `git lfs fetch` on a commit of only these pointers, so that no `.lfsconfig` chooses the server."""
    with TemporaryDirectory(prefix="convoy-lfs-") as name:
        init_bare(Path(name))
        repo = pygit2.Repository(name)
        route = find_route(url)
        settings = {"remote.origin.url": route.url, "lfs.storage": str(directory)}
        for key, value in settings.items():
            repo.config[key] = value
        tree = repo.TreeBuilder()
        for pointer in pointers:
            tree.insert(pointer.oid, repo.create_blob(pointer.text), FileMode.BLOB)
        who = pygit2.Signature("codeconvoy", "codeconvoy@localhost", 0, 0)
        repo.create_commit("HEAD", who, who, "Pointers", tree.write(), [])
        # Without a work tree, git-lfs reads the `.lfsconfig` of the current directory.
        route.run(Path(name), ["lfs", "fetch", "origin", "HEAD"], further={"GIT_WORK_TREE": name})
