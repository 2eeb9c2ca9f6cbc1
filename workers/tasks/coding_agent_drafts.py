"""Makes patches of a coding agent's edits that no proposal can hold, so that its draft keeps them."""

import os
import stat
from collections.abc import Iterator, Mapping

import pygit2

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.workers.checkouts.checkout import Checkout, mode_of
from codeconvoy.workers.resolution.object_store import object_store
from codeconvoy.workers.sandbox.directory import Directory

MAX_DRAFT_BYTES = 100_000_000
"""The most that a draft holds of files' contents."""


def left_out_patches(checkout: Checkout, reasons: Mapping[str, str], room: int) -> Iterator[LeftOut]:
    """Yield each file that can't be proposed, with its patch while that fits into `room` bytes."""
    with Directory(checkout.path) as directory:
        for path, reason in sorted(reasons.items()):
            patch = _patch(checkout, directory, path, room)
            room -= len(patch)
            yield LeftOut(path=path.encode(errors="backslashreplace").decode(), reason=reason, patch=patch)


def _patch(checkout: Checkout, directory: Directory, path: str, room: int) -> bytes:
    """Return the edit of one file; empty if it is too large, or git can't express it."""
    about, after = _stat(directory, path), None
    if about is not None:
        after = directory.read(path, about.st_size) if about.st_size <= room else None
        if after is None:
            return b""
    before = checkout.content_of(path)
    old = {} if before is None else {path: checkout.tree.files.get(path, Entry(blob=blob_id(before)))}
    new = {} if about is None or after is None else {path: Entry(blob=blob_id(after), mode=mode_of(about))}
    with object_store() as store:
        store.add(before or b"")
        store.add(after or b"")
        try:
            return store.patch(store.tree(old), store.tree(new))
        except (pygit2.GitError, ValueError):  # git refuses the name
            return b""


def _stat(directory: Directory, path: str) -> os.stat_result | None:
    """Return the status of a file; None if it was deleted, or replaced by a directory."""
    parent, _, name = path.rpartition("/")
    try:
        with directory.folder(parent) as folder:
            about = os.stat(name, dir_fd=folder, follow_symlinks=False)
    except OSError:
        return None
    return None if stat.S_ISDIR(about.st_mode) else about
