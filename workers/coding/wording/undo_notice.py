"""Shows a coding agent the lines of others' changes that its edits would undo."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from codeconvoy.workers.coding.wording.file_diff import QuotedDiff, diff_file
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.messages import changes_message, listed
from codeconvoy.workers.coding.wording.other_changes import (
    OtherChange,
    OtherChanges,
    list_changes,
    whole_diffs,
)
from codeconvoy.workers.merge.concurrent.restoration import MARKED, OUTDATED, Undoing
from codeconvoy.workers.merge.file_history import FileVersion

_RESTORED = (
    "Read the files below again, and keep both your work and that of others in them. Your versions lacked "
    "changes made since your task began, so those were put back. If your task does need to remove or "
    "rewrite them, do that again: it then lands, and is reported to the user."
)
_APPLY = (
    "Apply the changes below to your code in {paths}. You have moved or copied it as it was before others "
    "changed it. If it has to differ, leave it: it then lands, and is reported to the user."
)
_BY_HOOK = "The project's pre-commit hook has edited your files. The following notice is about its edits."


class UndoNotice(NamedTuple):
    """Explains why the work of others is back in an agent's files. Its texts are empty if there is none."""

    message: str = ""
    stored: str = ""
    """The message for a draft. It omits files with conflict markers, which the next round explains anew."""
    diffs: str = ""
    """The whole diffs, if the message has only parts."""

    def followed_by(self, of_hook: "UndoNotice") -> "UndoNotice":
        return UndoNotice(
            paragraphs(self.message, of_hook.message and _BY_HOOK, of_hook.message),
            paragraphs(self.stored, of_hook.stored and _BY_HOOK, of_hook.stored),
            self.diffs + of_hook.diffs,
        )


def write_notice(undoings: Sequence[Undoing], changes: OtherChanges) -> UndoNotice:
    """Write the notice of some undoings. `changes` is their description by `undone_changes`."""
    marked = {path for path, _, question in undoings if question == MARKED}
    unmarked = {
        number: change._replace(diffs=diffs)
        for number, change in changes.items()
        if (diffs := [diff for diff in change.diffs if diff.path not in marked])
    }
    if not unmarked:
        return UndoNotice(changes_message(changes), "", whole_diffs(changes))
    outdated = [path for path, _, question in undoings if question == OUTDATED]
    is_restored = any(question not in (MARKED, OUTDATED) for _, _, question in undoings)
    request = paragraphs(
        _APPLY.format(paths=listed(outdated)) if outdated else "", _RESTORED if is_restored else ""
    )
    message, stored = (paragraphs(request, list_changes(shown)) for shown in (changes, unmarked))
    return UndoNotice(message, stored, whole_diffs(changes))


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
    diffs: dict[int, list[QuotedDiff]] = {}
    for path, changes, question in undoings:
        for before, after in changes:
            old, new = (contents.get(file.entry.blob, b"") if file.entry else b"" for file in (before, after))
            diff = diff_file(path, old, new, edited.get(path, b"")) if after.entry else QuotedDiff(path)
            notes = [*_moves(path, before, after)]
            if question == MARKED:  # the quoted conflict has the lines that matter
                diff = diff._replace(excerpt="")
            elif question:
                notes.append(question)
            diffs.setdefault(after.change, []).append(diff._replace(note="; ".join(notes)))
    return {number: OtherChange(titles[number], diffs=files) for number, files in diffs.items()}


def _moves(path: str, before: FileVersion, after: FileVersion) -> Iterator[str]:
    if path not in (before.path, after.path):
        yield f"its code comes from {after.path}, where this change was made"
    if after.moved_from:
        yield f"made in {after.moved_from}, before others moved that code here"
    if before.entry is None or after.entry is None:
        yield "created" if before.entry is None else "deleted"
    elif before.entry.mode is not after.entry.mode:
        yield f"mode changed from {before.entry.mode} to {after.entry.mode}"
    if before.path != after.path:
        yield f"renamed from {before.path} to {after.path}"
