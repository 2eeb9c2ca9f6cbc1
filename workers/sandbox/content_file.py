"""Holds the file contents from which checkouts are written. Those that git lacks share one temporary file."""

import os
import tempfile
import threading
import weakref
from collections.abc import Callable, Mapping

from codeconvoy.workers.sandbox.places import place_for

_CHUNK = 1 << 30


class ContentFile:
    """File contents by git blob id. They are added once and never change. Several threads may use it."""

    def __init__(self, size: int, stored: Mapping[str, int], load: Callable[[str], bytes]) -> None:
        """Begin with the contents that are stored elsewhere.

        Args:
            size: further contents go to memory if about this many bytes have room there, else to disk.
            stored: the length of each stored content.
            load: reads a stored content.
        """
        self._stored = stored
        self._load = load
        with tempfile.TemporaryFile(dir=place_for(size)) as file:
            self._file = os.dup(file.fileno())
        self._places: dict[str, tuple[int, int]] = {}
        self._lock = threading.Lock()
        self.size = 0
        """Bytes of all added contents."""
        weakref.finalize(self, os.close, self._file)

    def __contains__(self, blob: str) -> bool:
        return blob in self._stored or blob in self._places

    def add(self, blob: str, content: bytes) -> None:
        with self._lock:
            if blob not in self:
                place = self.size, len(content)
                written = 0
                while written < len(content):
                    written += os.pwrite(self._file, content[written:], self.size + written)
                self.size += len(content)
                self._places[blob] = place

    def length(self, blob: str) -> int:
        """Bytes of a content."""
        if blob in self._stored:
            return self._stored[blob]
        return self._places[blob][1]

    def read(self, blob: str) -> bytes:
        if blob in self._stored:
            return self._load(blob)
        offset, length = self._places[blob]
        return os.pread(self._file, length, offset)

    def copy(self, blob: str, target: int) -> None:
        if blob in self._stored:
            rest = memoryview(self._load(blob))
            while rest:
                rest = rest[os.write(target, rest) :]
            return
        offset, length = self._places[blob]
        while length:
            copied = os.sendfile(target, self._file, offset, min(length, _CHUNK))
            offset = offset + copied
            length = length - copied
