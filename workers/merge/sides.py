"""The three versions of a file that a merge begins with."""

from typing import NamedTuple


class Sides(NamedTuple):
    """A file's content in the base and on both sides of a merge; None for a version without the file.

    If a side has renamed the file, its content is that under the new name.
    """

    base: bytes | None
    ours: bytes | None
    theirs: bytes | None
