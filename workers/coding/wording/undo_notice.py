"""Shows a coding agent the lines of others' changes that its edits would undo."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

import pygit2

from codeconvoy.workers.coding.wording.other_changes import OtherChange, OtherChanges, list_changes
from codeconvoy.workers.merge.file_history import FileVersion, split_lines
from codeconvoy.workers.merge.regions import BINARY_PROBE
from codeconvoy.workers.merge.restoration import MARKED, Undoing

MAX_WHOLE_DIFF_CHARS = 1_000
"""A diff of up to this length is shown whole. A longer one is cut to the hunks that the agent would undo."""
MAX_DIFF_CHARS = 20_000
"""The room for diffs in one notice. Further changes are only named: their work is in the files."""
_MAX_DIFFED_BYTES = 1_000_000
_RESTORED = (
    "Read the files below again, and keep both your work and that of others in them. Your versions lacked "
    "changes made since your task began, so those were put back. If your task does need to remove or "
    "rewrite them, do that again: it then lands, and is reported to the user."
)
BY_HOOK = "The project's pre-commit hook has edited your files. The following notice is about its edits."


def notice_message(changes: OtherChanges) -> str:
    """Explain why the work of others is back in an agent's files; empty if there is none."""
    if changes:
        return f"{_RESTORED}\n\n{list_changes(changes)}"
    return ""


def undone_changes(
    undoings: Sequence[Undoing],
    titles: Mapping[int, str],
    contents: Mapping[str, bytes],
    edited: Mapping[str, bytes],
) -> OtherChanges:
    """Describe the changes that an agent's files lack.

    Args:
        undoings: the files, with the changes that they lack.
        titles: by the number of the change.
        contents: by blob id.
        edited: the agent's version of each file, by path.
    """
    diffs: dict[int, list[str]] = {}
    room = MAX_DIFF_CHARS
    for path, changes, question in undoings:
        for before, after in changes:
            diff = _diff(before, after, contents, edited.get(path, b"")) if room > 0 else ""
            diff = diff if len(diff) <= room else ""
            room -= len(diff)
            open_question = "" if question == MARKED else question
            notes = "; ".join(filter(None, (*_moves(before, after), open_question)))
            heading = f"  {path}: {notes}" if notes else f"  {path}"
            section = f"{heading}\n{diff}" if diff else heading
            diffs.setdefault(after.change, []).append(section)
    return {number: OtherChange(titles[number], diffs=texts) for number, texts in diffs.items()}


def _moves(before: FileVersion, after: FileVersion) -> Iterator[str]:
    if before.entry is None or after.entry is None:
        yield "created" if before.entry is None else "deleted"
    elif before.entry.mode is not after.entry.mode:
        yield f"mode changed from {before.entry.mode} to {after.entry.mode}"
    if before.path != after.path:
        yield f"renamed from {before.path} to {after.path}"


def _diff(before: FileVersion, after: FileVersion, contents: Mapping[str, bytes], edited: bytes) -> str:
    old, new = (contents.get(file.entry.blob, b"") if file.entry else b"" for file in (before, after))
    if after.entry is None or any(
        b"\0" in text[:BINARY_PROBE] or len(text) > _MAX_DIFFED_BYTES for text in (old, new)
    ):
        return ""
    patch = pygit2.Patch.create_from(old, new, context_lines=1)  # its hunks point into its memory
    hunks = [
        (hunk.header, [(line.origin, line.raw_content) for line in hunk.lines if line.origin in " +-"])
        for hunk in patch.hunks
    ]
    shown = hunks
    if sum(len(line) for _, lines in hunks for _, line in lines) > MAX_WHOLE_DIFF_CHARS:
        surplus = Counter(split_lines(edited))
        surplus.subtract(split_lines(new))
        shown = [hunk for hunk in hunks if any(_is_undone(*line, surplus) for line in hunk[1])] or hunks
    text = "\n".join(
        f"    {line}".rstrip()
        for header, lines in shown
        for line in (header, *(origin + line.decode(errors="replace") for origin, line in lines))
    )
    others = len(hunks) - len(shown)
    if others:
        return f"{text}\n    (Hunks that don't touch your edits: {others} more. Keep them.)\n"
    return f"{text}\n"


def _is_undone(origin: str, line: bytes, surplus: Mapping[bytes, int]) -> bool:
    """Return whether the agent's version lacks a line that a change has added, or has one that it removed."""
    return bool(line.strip()) and {"+": surplus[line] < 0, "-": surplus[line] > 0}.get(origin, False)
