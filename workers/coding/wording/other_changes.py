"""Lists the changes of others for a coding agent, each once."""

from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import NamedTuple

from codeconvoy.schemas.excerpts import first_names

MAX_CHANGES = 50
MAX_FILES_OF_CHANGE = 10
MAX_NOTICE_CHARS = 50_000
"""The maximum length of a notice. Some programs take it as one argument, which Linux limits to 128 KiB."""


class OtherChange(NamedTuple):
    """A change that has landed while an agent worked."""

    title: str
    paths: Sequence[str] = ()
    """Files that are only named."""
    diffs: Sequence[str] = ()
    """The change's diff of each file that the agent has edited too."""
    added: Sequence[str] = ()
    """The files that it has created. The agent can't have read them, and its own may clash with them."""
    files: int = 0
    """The number of all its files, so that a list of some does not look complete; 0 if unknown."""


OtherChanges = Mapping[int, OtherChange]
"""The changes of others, by their numbers."""


def list_changes(changes: OtherChanges) -> str:
    """List the changes with diffs, and then the latest of the others."""
    ordered = [changes[number] for number in sorted(changes)]
    named = [change for change in ordered if not change.diffs]
    entries = [
        entry
        for change in (*(change for change in ordered if change.diffs), *named[-MAX_CHANGES:])
        for entry in (_heading(change), *change.diffs)
    ]
    shown = sum(1 for length in accumulate(map(len, entries)) if length <= MAX_NOTICE_CHARS)
    hidden = len(entries) - shown + len(named[:-MAX_CHANGES])
    more = [f"… and {hidden} more: see `git diff HEAD` and `git log`"] if hidden else []
    return "\n".join((*entries[:shown], *more)).rstrip()


def _heading(change: OtherChange) -> str:
    added = set(change.added)
    others = [path for path in change.paths if path not in added]
    lists = []
    if added:
        lists.append(f"new: {first_names(change.added, MAX_FILES_OF_CHANGE)}")
    if others:
        label = "changed: " if added else ""
        lists.append(label + first_names(others, MAX_FILES_OF_CHANGE))
    if (unnamed := change.files - len(added) - len(others) - len(change.diffs)) > 0:
        lists.append(f"{unnamed} of its {change.files} files not listed" if change.files > 1 else "1 file")
    files = f" ({'; '.join(lists)})" if lists else ""
    return f"- {change.title}{files}"
