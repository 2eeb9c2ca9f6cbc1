"""The notice that shows a coding agent the work of others that its edits would undo."""

from collections.abc import Iterator, Mapping, Sequence
from difflib import unified_diff
from itertools import accumulate

from codeconvoy.workers.merge.file_history import FileVersion
from codeconvoy.workers.merge.regions import BINARY_PROBE
from codeconvoy.workers.merge.restoration import Undoing

MAX_DIFF_CHARS = 20_000
"""The room for diffs in one notice. Further changes are only named: their work is in the files."""
MAX_NOTICE_CHARS = 50_000
"""Some programs take their message as one argument, which Linux limits to 128 kB."""
_MAX_DIFFED_BYTES = 1_000_000
_RESTORED = (
    "Others have changed these files while you worked, and your versions would undo that. You may have "
    "written them from memory. Their work is back in your copy, so read the files again, and keep the intent "
    "of both sides. Leave no conflict marker, and no file whose name ends in ~yours. If your task does need "
    "to remove or rewrite their work, do that again: it then lands, and is reported to the user."
)
_CONFLICTING = (
    "These are the changes that conflict with yours. What you remove or rewrite of them is reported to the "
    "user."
)
BY_HOOK = "The project's pre-commit hook has edited your files. The following notice is about its edits."


def notice_message(
    undoings: Sequence[Undoing],
    purposes: Mapping[int, str],
    contents: Mapping[str, bytes],
    *,
    is_conflict: bool = False,
) -> str:
    """Show each change with its purpose; empty if there is none.

    Args:
        undoings: the files, with the changes that they lack.
        purposes: by the number of the change.
        contents: by blob id.
        is_conflict: the files are conflicts of a draft, which another message has named.
    """
    if not undoings:
        return ""
    entries = list(_entries(undoings, purposes, contents))
    shown = sum(length <= MAX_NOTICE_CHARS for length in accumulate(map(len, entries)))
    hidden = len(entries) - shown
    more = [f"… and {hidden} more: see `git diff HEAD` and `git log`"] if hidden else []
    return "\n\n".join((_CONFLICTING if is_conflict else _RESTORED, *entries[:shown], *more))


def _entries(
    undoings: Sequence[Undoing], purposes: Mapping[int, str], contents: Mapping[str, bytes]
) -> Iterator[str]:
    room = MAX_DIFF_CHARS
    for path, changes, question in undoings:
        for before, after in changes:
            diff = _diff(before, after, contents) if room > 0 else ""
            diff = diff if len(diff) <= room else ""
            room -= len(diff)
            heading = f"- {path}: {purposes[after.change]}" + (f" ({question})" if question else "")
            yield "\n".join((heading, *_moves(before, after), diff)).strip()


def _moves(before: FileVersion, after: FileVersion) -> Iterator[str]:
    if before.entry is None or after.entry is None:
        yield "created" if before.entry is None else "deleted"
    elif before.entry.mode is not after.entry.mode:
        yield f"mode changed from {before.entry.mode} to {after.entry.mode}"
    if before.path != after.path:
        yield f"renamed from {before.path} to {after.path}"


def _diff(before: FileVersion, after: FileVersion, contents: Mapping[str, bytes]) -> str:
    texts = [contents.get(version.entry.blob, b"") if version.entry else b"" for version in (before, after)]
    if after.entry is None or any(
        b"\0" in text[:BINARY_PROBE] or len(text) > _MAX_DIFFED_BYTES for text in texts
    ):
        return ""
    old, new = (text.decode(errors="replace").split("\n") for text in texts)
    return "\n".join(list(unified_diff(old, new, lineterm="", n=1))[2:])
