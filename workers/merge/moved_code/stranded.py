"""Puts the edits that could not follow moved code between conflict markers, at the code's new place."""

from typing import NamedTuple


class StrandedEdit(NamedTuple):
    """An edit that could not follow moved code, and that conflict markers alone don't explain."""

    source: str
    """The file in which the edit was made."""
    diff: str
    """The edit's lines, each after `-`, `+` or a space."""
    is_yours: bool
    """The program has made the edit. Otherwise it has moved the code, and others have made the edit."""
    path: str
    """The file that holds the code now, or else its former neighbours."""
    line: int
    """The place in that file, from 1."""
