"""Finds the files that a finder has corrected by itself, as `eslint --fix` does.

It lists nothing for them, but its copy is thrown away, so their problems are still on the branch.
"""

import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from itertools import groupby

from codeconvoy.workers.isolation.sandbox.directory import Directory
from codeconvoy.workers.isolation.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.merge.lock_files import is_lock_file

_BUILD_STATE = ("go.mod", ".tsbuildinfo", ".eslintcache")
"""Like lock files, these are written by tools that correct nothing."""


def rewritten_files(checkout: Directory, tree: SnapshotTree, since_ns: int) -> Iterator[str]:
    """Yield the text files of a tree that were given another content in its checkout since a time."""
    for path in _touched(checkout, tree, since_ns):
        if not is_lock_file(path) and not path.endswith(_BUILD_STATE):
            old = tree.contents.read(tree.files[path].blob).replace(b"\r\n", b"\n")
            new = checkout.read(path, 2 * len(old) + 2) or b""
            if b"\0" not in old and new.replace(b"\r\n", b"\n") != old:
                yield path


def _touched(checkout: Directory, tree: SnapshotTree, since_ns: int) -> Iterator[str]:
    for parent, places in groupby(
        sorted(path.rpartition("/") for path in tree.files), lambda place: place[0]
    ):
        with suppress(OSError), checkout.folder(parent) as folder:
            for place in places:
                with suppress(FileNotFoundError):
                    status = os.stat(place[2], dir_fd=folder, follow_symlinks=False)
                    if stat.S_ISREG(status.st_mode) and status.st_mtime_ns >= since_ns:
                        yield "".join(place)
