"""git's three-way merge of the lines of one file.

It runs `git merge-file` instead of libgit2, whose import would double the start time of `convoy merge`.
"""

from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.schemas.text.exit_status import describe_kill
from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program
from codeconvoy.workers.merge.languages.lock_files import REGENERATE, is_lock_file
from codeconvoy.workers.merge.sides import Sides

LABELS = ("ours", "theirs")
"""The names of the sides in conflict markers."""
DEADLINE_SECONDS = 600
_MAX_CONFLICTS = 127
"""The highest exit status that counts conflicts. Binary files give a higher one."""

type Style = Literal["", "ours", "theirs", "union", "diff3"]
"""The option of `git merge-file` for conflicting lines. Empty: markers, as the user has configured them."""


class MarkedText(NamedTuple):
    """A merged text, with markers around its conflicts."""

    content: bytes
    conflicts: int


def merge_text(sides: Sides, style: Style = "") -> bytes | None:
    """Merge two versions of a text. Return None if they conflict, or are binary."""
    if sides.base is not None and sides.base in (sides.ours, sides.theirs):
        if sides.base == sides.theirs:
            return sides.ours
        return sides.theirs
    marked = mark_text(sides, style)
    if marked is None or marked.conflicts:
        return None
    return marked.content


def merge_union(sides: Sides) -> bytes | None:
    """Keep the lines of both sides, as `merge=union` does. Return None if they are binary.

    git would also bring back a line that `ours` has removed, such as that of a dropped goal.
    """
    if (merged := merge_text(sides, "union")) is None:
        return None
    removed = find_removed_lines(sides)
    return b"".join(line for line in merged.splitlines(keepends=True) if line.rstrip(b"\r\n") not in removed)


def find_removed_lines(sides: Sides) -> set[bytes]:
    """Return the lines that `ours` no longer has anywhere, and that `theirs` has only kept."""
    base, ours, theirs = (Counter((side or b"").splitlines()) for side in sides)
    return {line for line in theirs if line.strip() and line not in ours and theirs[line] <= base[line]}


def conflict_reason(path: str, sides: Sides) -> str:
    if is_lock_file(path):
        return f"both sides changed a lock file: {REGENERATE}"
    if sides.base is None:
        return "both sides created it"
    return "both sides changed the same or adjacent lines"


def mark_text(sides: Sides, style: Style = "", labels: tuple[str, str] = LABELS) -> MarkedText | None:
    """Merge two versions of a text, and mark the conflicts. Return None if they are binary.

    Raises:
        Unavailable: git is not installed, was killed, or has missed its deadline.
    """
    base, ours, theirs = (side or b"" for side in sides)
    if ours == theirs:
        return MarkedText(ours, 0)
    # The configured style of markers also changes which lines a union repeats.
    how = ("-c", "merge.conflictStyle=merge", "merge-file", f"--{style}") if style else ("merge-file",)
    with TemporaryDirectory(prefix="convoy-merge-") as directory:
        files = [Path(directory, name) for name in ("ours", "base", "theirs")]
        for file, content in zip(files, (ours, base, theirs), strict=True):
            file.write_bytes(content)
        command = ("git", *how, "-p", "-L", labels[0], "-L", "base", "-L", labels[1], *files)
        try:
            done = run_program(command, DEADLINE_SECONDS)
        except FileNotFoundError as missing:
            raise GitUnavailable("git", "there is no such command", "Install git") from missing
        except ProgramTimeout as late:
            raise GitUnavailable("git", str(late), "Is the machine overloaded?") from late
    if done.status < 0:  # its output is incomplete
        raise GitUnavailable("git", f"it was {describe_kill(done.status)}", "Try again")
    if done.status > _MAX_CONFLICTS:
        return None
    return MarkedText(done.stdout, done.status)
