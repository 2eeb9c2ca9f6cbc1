"""The three versions of a file that a merge begins with."""

from typing import NamedTuple


class Sides(NamedTuple):
    """The content of a path on each side, or None if it has no file. A renamed file is the same file."""

    base: bytes | None
    ours: bytes | None
    theirs: bytes | None
