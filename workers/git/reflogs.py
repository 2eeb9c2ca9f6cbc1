"""Reads git's reflogs from their files, so that no command has to load libgit2 for them."""

import re
from pathlib import Path
from typing import NamedTuple

_ENTRY = re.compile(r"^\w+ (\w+) [^>\n]*> (\d+) (\S+)\t?(.*)$", re.MULTILINE)
_CREATION = re.compile(rb"0+ \w+ [^>]*> (\d+) ")


class ReflogEntry(NamedTuple):
    """One update of a ref."""

    commit: str
    """The ref's new commit; empty if the entry has none, as after a rename."""
    time: int
    zone: str
    message: str


def read_reflog(git_directory: Path, ref: str, *, containing: str = "") -> list[ReflogEntry]:
    """Return a ref's entries, the oldest first; none if its reflog lacks the text `containing`."""
    try:
        text = (git_directory / "logs" / ref).read_text("utf-8", "replace")
    except OSError:
        return []
    if containing not in text:
        return []
    return [
        ReflogEntry(commit if commit.strip("0") else "", int(time), zone, message)
        for commit, time, zone, message in _ENTRY.findall(text)
    ]


def read_creation_time(git_directory: Path, ref: str) -> int:
    """Return when a ref was created; 0 if that entry has expired. git deletes a reflog with its ref."""
    try:
        with (git_directory / "logs" / ref).open("rb") as file:
            first = file.readline()
    except OSError:
        return 0
    match = _CREATION.match(first)
    # Some versions of git log a rename as a deletion and a creation.
    return int(match[1]) if match and b": renamed refs/" not in first else 0
