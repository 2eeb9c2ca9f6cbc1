"""Lists the changes of others for a coding agent, each once."""

from collections.abc import Mapping, Sequence
from itertools import accumulate
from textwrap import indent
from typing import NamedTuple

from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.coding.wording.file_diff import QuotedDiff

MAX_CHANGES = 50
MAX_FILES_OF_CHANGE = 10
MAX_DIFF_CHARS = 4_000
"""The room for the lines of all files in one message. Further files are only named."""
MAX_NOTICE_CHARS = 50_000
"""The maximum length of a notice. Some programs take it as one argument, which Linux limits to 128 KiB."""


class OtherChange(NamedTuple):
    """A change that has landed while an agent worked."""

    title: str
    paths: Sequence[str] = ()
    """Files that are only named."""
    diffs: Sequence[QuotedDiff] = ()
    added: Sequence[str] = ()
    """The files that it has created. The agent can't have read them, and its own may clash with them."""
    deleted: Sequence[str] = ()
    purpose: str = ""
    """One sentence on what it is for."""


type OtherChanges = Mapping[int, OtherChange]
"""The changes of others, by their numbers."""


def list_changes(changes: OtherChanges) -> str:
    """Format others' changes as a list for an agent: first those with diffs, then the latest without."""
    ordered = [changes[number] for number in sorted(changes)]
    named = [change for change in ordered if not change.diffs]
    entries = []
    room = MAX_DIFF_CHARS
    for change in (*(change for change in ordered if change.diffs), *named[-MAX_CHANGES:]):
        entries.append(_heading(change))
        for diff in change.diffs:
            entry = f"  {diff.path}: {diff.note}" if diff.note else f"  {diff.path}"
            if 0 < len(diff.excerpt) <= room:
                # Indented, so that no line of a file passes for one of the message.
                entry += f"\n{indent(diff.excerpt, '    ')}"
                room -= len(diff.excerpt)
            entries.append(entry)
    shown = sum(1 for length in accumulate(map(len, entries)) if length <= MAX_NOTICE_CHARS)
    hidden = len(entries) - shown + len(named[:-MAX_CHANGES])
    more = [f"… and {hidden} more: see `git diff HEAD` and `git log`"] if hidden else []
    return "\n".join((*entries[:shown], *more)).rstrip()


def whole_diffs(changes: OtherChanges) -> str:
    """Return the uncut diffs of others' changes; empty if `list_changes` already shows all of their lines."""
    diffs = [(change.title, diff) for _, change in sorted(changes.items()) for diff in change.diffs]
    has_room = sum(len(diff.excerpt) for _, diff in diffs) <= MAX_DIFF_CHARS
    if has_room and all(diff.excerpt == diff.whole for _, diff in diffs):
        return ""
    return "".join(f"# {diff.path}: {title}\n{diff.whole}\n\n" for title, diff in diffs if diff.whole)


def _heading(change: OtherChange) -> str:
    kinds = {"changed": change.paths, "new": change.added, "deleted": change.deleted}
    lists = [f"{kind}: {first_names(paths, MAX_FILES_OF_CHANGE)}" for kind, paths in kinds.items() if paths]
    purpose = f": {change.purpose}" if change.purpose else ""
    files = f"\n  {'; '.join(lists)}" if lists else ""
    return f"- {change.title}{purpose}{files}"
