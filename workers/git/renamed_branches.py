"""Reads from git's reflogs which branches were renamed. A reflog moves along with its branch."""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.schemas import ids

_ENTRY = re.compile(
    r"> (?P<time>\d+) \S+\t[Bb]ranch: (?P<action>renamed|copied) "
    r"refs/heads/(?P<old>\S+) to refs/heads/(?P<new>\S+)"
)
_ID_CHARS = 12


@dataclass(frozen=True, slots=True)
class Rename:
    """One `git branch -m` of a branch that still exists."""

    id: str
    time: int
    old_name: str
    branch: str
    """The branch's present name, after all later renames."""


def read_renames(git_directory: Path) -> list[Rename]:
    """Return the renames that the reflogs still hold, the oldest first."""
    folder = git_directory / "logs/refs/heads"
    renames: list[Rename] = []
    with suppress(FileNotFoundError):  # git removes empty folders at any time
        for path in sorted(folder.rglob("*")):
            branch = path.relative_to(folder).as_posix()
            renames += _renames_in(read_reflog(git_directory, branch), branch)
    return sorted(renames, key=lambda rename: rename.time)


def read_reflog(git_directory: Path, branch: str) -> str:
    try:
        return (git_directory / "logs/refs/heads" / branch).read_text("utf-8", "replace")
    except OSError:
        return ""


def _renames_in(reflog: str, branch: str) -> Iterator[Rename]:
    for entry in reversed(list(_ENTRY.finditer(reflog))):
        if entry["old"] == entry["new"]:
            continue
        if entry["action"] == "copied":  # the earlier entries are those of the original
            return
        yield Rename(ids.sha256(entry[0].encode())[:_ID_CHARS], int(entry["time"]), entry["old"], branch)
