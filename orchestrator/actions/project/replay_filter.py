"""A git filter that answers with files that were converted beforehand: `replay_filter.py STORED SMUDGED`.

It stands in for the user's filters while git writes agents' files. It speaks git's protocol for long-running
filters, since no setting can switch a filter from that protocol to a plain command.
It runs as an isolated script, so it imports only the standard library.
"""

import hashlib
import io
import os
import sys
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import BinaryIO

_HEADER_BYTES = 4
_MAX_PACKET_BYTES = 65516
_UNKNOWN = b"This matches no blob, so the user's next git command compares the file again.\n"


def _receive() -> Iterator[bytes]:
    while length := int(sys.stdin.buffer.read(_HEADER_BYTES) or b"0", 16):
        yield sys.stdin.buffer.read(length - _HEADER_BYTES)


def _skip() -> None:
    for _ in _receive():
        pass


def _send(packets: Iterable[bytes]) -> None:
    for packet in packets:
        sys.stdout.buffer.write(b"%04x%b" % (len(packet) + _HEADER_BYTES, packet))
    sys.stdout.buffer.write(b"0000")
    sys.stdout.buffer.flush()


def stored_file(stored: Path, path: str) -> Path:
    """Return the file in the folder `stored` that holds the unfiltered content of the repository's `path`.

    Its name is a hash of the path. The folder is flat, since a merge may turn a file into a folder.
    """
    return stored / hashlib.sha256(os.fsencode(path)).hexdigest()


def _answer(command: bytes, blob: Path, converted: Path) -> BinaryIO:
    if command == b"smudge":
        with blob.open("wb") as file:
            file.writelines(_receive())
        return converted.open("rb")
    _skip()  # git cleans a file only to see whether it matches the index, and stores nothing
    if blob.exists():
        return blob.open("rb")
    return io.BytesIO(_UNKNOWN)


def _serve(stored: Path, smudged: Path) -> None:
    _skip()
    _send([b"git-filter-server\n", b"version=2\n"])
    _skip()
    _send([b"capability=clean\n", b"capability=smudge\n"])
    while request := dict(line.removesuffix(b"\n").split(b"=", 1) for line in _receive()):
        path = os.fsdecode(request[b"pathname"])
        with _answer(request[b"command"], stored_file(stored, path), smudged / path) as content:
            _send([b"status=success\n"])
            _send(iter(partial(content.read, _MAX_PACKET_BYTES), b""))
            _send([])


if __name__ == "__main__":
    _serve(*map(Path, sys.argv[1:]))
