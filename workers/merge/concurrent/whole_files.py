"""Finds landed changes that an agent undoes at the level of a whole file, and not line by line.

The agent may delete the file or create it again, or change its name, its mode or its binary content.
"""

from collections.abc import Callable
from itertools import pairwise

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork
from codeconvoy.workers.merge.history.file_history import FileVersion, History
from codeconvoy.workers.merge.lines.kinds import has_word, strip_lines


def find_undone_versions(work: ConcurrentWork, history: History, edited: FileVersion) -> set[int]:
    """Return the indices in `history` of the changes that the agent overrides at the level of the file.

    For example, deleting the file overrides all changes, and a new mode overrides the last change of mode.
    """
    now = history[-1]
    if edited.entry is None:
        return set(range(1, len(history)))
    if now.entry is None:
        return {len(history) - 1}
    indices = set[int]()
    if edited.entry.mode is not now.entry.mode:
        indices |= _find_last_mode(history)
    if edited.path != now.path and not _renames_new_file(work, history, edited):
        indices |= _find_last_name(history)
    if edited.entry.blob != now.entry.blob and not has_lines(work, history, edited):
        blobs = [version.entry and version.entry.blob for version in history]
        indices |= {new for old, new in pairwise(list_contents(history)) if blobs[old] != blobs[new]}
    return indices


def is_taken_back(work: ConcurrentWork, history: History, index: int, edited: FileVersion) -> bool:
    """Return whether the agent's file is back in the state before the change at `index` in `history`.

    The file has its old name, mode or content again, or is restored with most of its lines after a deletion.
    """
    old = history[index - 1]
    new = history[index]
    if old.entry is None or edited.entry is None:
        return old.entry == edited.entry and not work.read(new.entry)  # lines decide on other new files
    if new.entry is None or edited.path == old.path != new.path:
        had = _read_lines(work, old.entry)
        return not had or 2 * len(had & _read_lines(work, edited.entry)) > len(had)
    has_old_mode = edited.entry.mode is old.entry.mode is not new.entry.mode
    return has_old_mode or edited.entry.blob == old.entry.blob != new.entry.blob


def has_lines(work: ConcurrentWork, history: History, edited: FileVersion) -> bool:
    return history[-1].entry is not None and all(work.is_text(one.entry) for one in (*history, edited))


def reuses_free_name(work: ConcurrentWork, history: History, edited: FileVersion) -> bool:
    """Return whether the agent has knowingly written a new file at the old path of a renamed file.

    The rename must be in `work.exempt`, as the agent's own is. Then the new file undoes nothing.
    """
    now = history[-1]
    if now.entry is None or edited.path == now.path or work.is_deleted(now.path):
        return False
    return all(history[index].change in work.exempt for index in _find_last_name(history))


def find_overwritten_rename(work: ConcurrentWork, history: History, edited: FileVersion) -> set[int]:
    """Return the index in `history` of a rename whose file the agent has overwritten; else an empty set.

    Suppose that a change renames a.py to b.py, and the agent writes a b.py that lacks most of those lines. No
    change has written those lines, so their loss would otherwise count as an ordinary edit.
    """
    named = _find_last_name(history)
    if not named or edited.path != history[-1].path or history[min(named) - 1].entry is None:
        return set()
    moved = _read_lines(work, history[min(named)].entry) & _read_lines(work, history[-1].entry)
    if 2 * len(moved - _read_lines(work, edited.entry)) > len(moved):
        return named
    return set()


def list_contents(history: History) -> list[int]:
    """Return the indices of the versions in `history` in which the file exists, and always index 0.

    So a file that was deleted and created again is compared as if it had been rewritten.
    """
    return [index for index, version in enumerate(history) if not index or version.entry is not None]


def _find_last_name(history: History) -> set[int]:
    """Return the index of the last version that has created or renamed the file, if there is one."""
    return _find_last_change(history, lambda version: version.entry and version.path)


def _find_last_mode(history: History) -> set[int]:
    return _find_last_change(history, lambda version: version.entry and version.entry.mode)


def _find_last_change(history: History, aspect: Callable[[FileVersion], object]) -> set[int]:
    changed = [index for index, (old, new) in enumerate(pairwise(history), 1) if aspect(old) != aspect(new)]
    return set(changed[-1:])


def _renames_new_file(work: ConcurrentWork, history: History, edited: FileVersion) -> bool:
    """Return whether the agent moves a file that others have created. Its lines then decide."""
    return history[0].entry is None and edited.path not in work.histories


def _read_lines(work: ConcurrentWork, entry: Entry | None) -> set[bytes]:
    """Return the lines that are more than brackets. A binary file or a link is one line."""
    if not work.is_text(entry):
        return {work.read(entry)}
    return set(filter(has_word, strip_lines(work.read(entry))))
