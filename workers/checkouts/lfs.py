"""Provides the contents of Git LFS files, as far as the source repository has them."""

import re
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

MAX_LFS_BYTES = 1024**3
"""LFS content of one workspace. Each checkout holds a copy in memory; further files stay pointers."""
MAX_POINTER_BYTES = 1024
_POINTER = re.compile(
    rb"version https://git-lfs\.github\.com/spec/v1\noid sha256:([0-9a-f]{64})\nsize (\d+)\n"
)


class Pointer(NamedTuple):
    """What git stores in place of an LFS file."""

    size: int
    oid: str
    text: bytes

    @classmethod
    def parse(cls, text: bytes) -> "Pointer | None":
        """Return the pointer that a blob holds, if it is one."""
        found = _POINTER.fullmatch(text)
        return cls(int(found[2]), found[1].decode(), text) if found else None

    @property
    def path(self) -> Path:
        """The place of the content in a directory of LFS."""
        return Path("objects", self.oid[:2], self.oid[2:4], self.oid)


class LfsContents:
    """The contents that were copied for the checkouts of a workspace."""

    def __init__(self) -> None:
        self._files: dict[bytes, Path] = {}
        self._pointers: dict[str, bytes] = {}
        self._size = 0
        self.largest = 0
        """Bytes of the largest content."""

    def __contains__(self, pointer: Pointer) -> bool:
        return pointer.text in self._files

    def copy(self, pointer: Pointer, source: Path, store: Path) -> str:
        """Copy a content. Returns the reason if that is not possible.

        Args:
            pointer: names the content.
            source: the LFS directory of the source repository.
            store: the directory of an `ObjectStore`. git-lfs finds contents there through the alternates.
        """
        if pointer in self:
            return ""
        if self._size + pointer.size > MAX_LFS_BYTES:
            return f"all LFS content together is over {MAX_LFS_BYTES:,} bytes"
        file = source / pointer.path
        content = file.read_bytes() if file.is_file() and file.stat().st_size == pointer.size else b""
        if sha256(content).hexdigest() != pointer.oid:
            return "the repository lacks its LFS content; run the job on a clone, after `git lfs pull`"
        relative = "lfs" / pointer.path
        for folder in reversed(relative.parents):
            (store / folder).mkdir(exist_ok=True)
            (store / folder).chmod(0o755)
        (store / relative).write_bytes(content)
        (store / relative).chmod(0o444)
        self._files[pointer.text], self._pointers[pointer.oid] = store / relative, pointer.text
        self._size, self.largest = self._size + pointer.size, max(self.largest, pointer.size)
        return ""

    def smudge(self, blob: bytes) -> bytes:
        """Return the content of a known pointer; any other blob as it is."""
        return self._files[blob].read_bytes() if blob in self._files else blob

    def clean(self, content: bytes) -> bytes:
        """Return the pointer of a known content; any other content as it is."""
        return self._pointers.get(sha256(content).hexdigest(), content)
