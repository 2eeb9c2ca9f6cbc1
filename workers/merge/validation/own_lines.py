"""Decides whether a change is still the one that was reviewed, after it was moved onto other changes."""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from codeconvoy.workers.merge.languages import detect_language
from codeconvoy.workers.merge.lines.line_diff import hunks
from codeconvoy.workers.merge.lines.regions import is_binary_to_git


class Revision(NamedTuple):
    """The content of a file before and after a change."""

    before: bytes
    after: bytes


def has_same_lines(path: str, reviewed: Revision, merged: Revision) -> bool:
    """Return whether two changes of a file remove the same lines, and add the same lines in one order.

    Blank lines don't count, since a merge puts its own between two additions.
    """
    if reviewed.before == merged.before:  # no merge was needed, so the lines may not move either
        return reviewed.after == merged.after
    if any(is_binary_to_git(text) for text in (*reviewed, *merged)):
        return False
    old, new = (Revision(*(_significant(path, text) for text in revision)) for revision in (reviewed, merged))
    removed, added = _changed_lines(old)
    removed_now, added_now = _changed_lines(new)
    # A diff may rotate a block that is next to a similar one, so the order is looked for in the file.
    lines = iter(new.after.splitlines())
    is_in_order = all(line in lines for line in added)
    return is_in_order and (Counter(removed), Counter(added)) == (Counter(removed_now), Counter(added_now))


def _significant(path: str, text: bytes) -> bytes:
    """Return a text without blank lines, and without the commas that JSON needs wherever a member follows."""
    comma = b"," if detect_language(path) == "json" else b""
    return b"".join(line.removesuffix(comma) + b"\n" for line in text.splitlines() if line.strip())


def _changed_lines(revision: Revision) -> tuple[Sequence[bytes], Sequence[bytes]]:
    old, new = (text.splitlines() for text in revision)
    edits = hunks(*revision)
    return [old[n] for edit in edits for n in edit.old], [new[n] for edit in edits for n in edit.new]
