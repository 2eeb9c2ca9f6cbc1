"""Finds the files to which an agent has moved code out of a file that it edited."""

from collections.abc import Set
from posixpath import splitext

from codeconvoy.workers.merge.concurrent.work import ConcurrentWork
from codeconvoy.workers.merge.edits.balance import Balance, TextChange
from codeconvoy.workers.merge.edits.moves import drop_backups, may_have_moved
from codeconvoy.workers.merge.edits.renames import Renames, rename, rename_change
from codeconvoy.workers.merge.lines.kinds import find_distinctive_lines, has_word, strip_lines
from codeconvoy.workers.merge.lines.markers import original_of


class Places:
    """An index of the lines that an agent has added to each file, for finding where it has moved code.

    The agent's `renames` of identifiers are applied to all texts first, so a line is also found if it was
    moved and renamed.
    """

    def __init__(self, work: ConcurrentWork, renames: Renames) -> None:
        self._work = work
        self._renames = renames
        self._edits = {edit.path: edit for edit in work.read_edited_texts() if not original_of(edit.path)}
        self._renamed = {path: self._rename(edit) for path, edit in self._edits.items()}
        self._arrivals = {path: set(Balance([edit]).added) for path, edit in self._renamed.items()}

    def find_targets(self, edited: TextChange, oldest: bytes) -> list[TextChange]:
        """Return the agent's edits of the other files to which it has moved lines out of `edited`.

        `oldest` is the content of that file before the concurrent changes. It is used to leave out backups.
        """
        edited = self._rename(edited)
        stayed = set(strip_lines(edited.after))
        left = set(filter(has_word, strip_lines(edited.before))) - stayed
        older = set(filter(has_word, strip_lines(rename(oldest, self._renames))))
        candidates = {
            path: lines
            for path, lines in self._arrivals.items()
            if path != edited.path and may_have_moved(left, lines) and not self._gets_back(path, lines & left)
            if splitext(path)[1] == splitext(edited.path)[1] or lines & left & older
        }
        return [self._edits[path] for path in drop_backups(candidates, older, stayed)]

    def _gets_back(self, path: str, lines: Set[bytes]) -> bool:
        """Return whether a file has had some of these lines before. It is then restored from a copy."""
        versions = self._work.histories.get(path, ())
        texts = [rename(self._work.read(version.entry), self._renames) for version in versions]
        current = strip_lines(self._renamed[path].before)
        return any(find_distinctive_lines(text).difference(current) & lines for text in texts)

    def _rename(self, change: TextChange) -> TextChange:
        return rename_change(change, self._renames)
