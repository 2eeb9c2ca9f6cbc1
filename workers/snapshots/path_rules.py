"""Rules for the paths and symlinks of a checkout."""

import os
from pathlib import PurePosixPath

from codeconvoy.schemas.text.paths import MAX_COMPONENT_BYTES, is_normal

_MAX_LINK_BYTES = 4095


def can_write(path: str) -> bool:
    """Return whether git on Linux would check out this path. Fewer paths can be proposed: see `is_normal`."""
    return is_normal(path) or all(
        part.lower() not in (b"", b".", b"..", b".git") and len(part) <= MAX_COMPONENT_BYTES
        for part in os.fsencode(path).split(b"/")
    )


def can_link(destination: bytes) -> bool:
    """Return whether Linux can make a symlink with this destination."""
    return 0 < len(destination) <= _MAX_LINK_BYTES and b"\0" not in destination


def collide(path: str, other: str) -> bool:
    """Return whether two files can't both exist, since one path is a folder of the other: `a` and `a/b`."""
    return path.startswith(f"{other}/") or other.startswith(f"{path}/")


def stays_inside(path: str, destination: bytes) -> bool:
    """Return whether a symlink at `path` can't lead out of the tree, whatever else the tree holds.

    It may go up first, then only down: `a/../..` could go up from wherever the symlink `a` leads.
    """
    parts = [part for part in destination.split(b"/") if part not in (b"", b".")]
    up = 0
    while up < len(parts) and parts[up] == b"..":
        up += 1
    depth = len(PurePosixPath(path).parts) - 1
    is_relative = bool(destination) and not destination.startswith(b"/")
    return is_relative and up <= depth and b".." not in parts[up:] and b"\0" not in destination
