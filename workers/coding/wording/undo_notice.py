"""Shows a coding agent the lines of others' changes that its edits would undo."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from codeconvoy.workers.coding.wording.file_diff import QuotedDiff, diff_file
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.other_changes import OtherChange, list_changes, whole_diffs
from codeconvoy.workers.merge.concurrent.undoings import Undoing
from codeconvoy.workers.merge.history.file_history import FileVersion

_QUESTION = (
    "Others have made the changes below, and your edits would undo them. Your files are as you left them. "
    "Add each change to your files, and keep your own work. If your task requires undoing a change, leave it "
    "out. You are asked only once. Git's history has their version of each file."
)
_BY_HOOK = "The pre-commit hook has edited your files. The following notice is about its edits."


class UndoNotice(NamedTuple):
    """A message that shows an agent the changes of others which its edits undo; empty if there are none."""

    stored: str = ""
    """The message. It names no attached file, so a draft can store it."""
    diffs: str = ""
    """The whole diffs, if the message has only parts."""

    def about_hook(self) -> UndoNotice:
        return self._replace(stored=self.stored and paragraphs(_BY_HOOK, self.stored))


def write_notice(
    undoings: Sequence[Undoing],
    titles: Mapping[int, str],
    contents: Mapping[str, bytes],
    edited: Mapping[str, bytes],
) -> UndoNotice:
    """Return the message that shows an agent the changes of others which its edits would undo.

    Args:
        undoings: the files, with the changes that they lack.
        titles: by the number of the change.
        contents: by blob id.
        edited: the agent's version of each file, by path.
    """
    if not undoings:
        return UndoNotice()
    diffs: dict[int, list[QuotedDiff]] = {}
    for undoing in undoings:
        path = undoing.path
        for before, after in undoing.changes:
            old, new = (contents.get(file.entry.blob, b"") if file.entry else b"" for file in (before, after))
            diff = diff_file(path, old, new, edited.get(path, b"")) if after.entry else QuotedDiff(path)
            notes = [*_describe_file(before, after, diff)]
            if undoing.targets:
                notes.append(f"You moved code from this file to {', '.join(undoing.targets)}.")
            diffs.setdefault(after.change, []).append(diff._replace(note=" ".join(notes)))
    changes = {number: OtherChange(titles[number], diffs=files) for number, files in diffs.items()}
    return UndoNotice(paragraphs(_QUESTION, list_changes(changes)), whole_diffs(changes))


def _describe_file(before: FileVersion, after: FileVersion, diff: QuotedDiff) -> Iterator[str]:
    """Yield a sentence for each part of a change that its diff does not show."""
    if before.entry is None or after.entry is None:
        yield "They created this file." if before.entry is None else "They deleted this file."
        return
    if before.path != after.path:
        yield f"They renamed {before.path} to {after.path}."
    if before.entry.mode is not after.entry.mode:
        yield f"They changed its mode from {before.entry.mode} to {after.entry.mode}."
    if before.entry.blob != after.entry.blob and not diff.whole:
        yield "They changed its content, which can't be quoted."
