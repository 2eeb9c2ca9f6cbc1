"""Relates the changes of `convoy undo` to those that they take back."""

from collections.abc import Sequence

from codeconvoy.workers.runtime.projection.protocol import Change


def is_undo(change: Change) -> bool:
    """Return whether a user has asked for a revert. A job also reverts the work that its reviewers reject."""
    return bool(change.reverts) and not change.job_id


def takes_back(undo: Change, earlier: Change) -> bool:
    """Return whether a change of `convoy undo` is aimed at an earlier change."""
    if not is_undo(undo) or earlier.commit or earlier.number > undo.number:
        return False
    if undo.reverted_tasks:
        return earlier.task_id in undo.reverted_tasks
    return earlier.job_id == undo.reverts


def undone_by_path(changes: Sequence[Change]) -> dict[str, set[int]]:
    """Return the numbers of the changes that `convoy undo` has taken back, for each file."""
    undone: dict[str, set[int]] = {}
    for undo in filter(is_undo, changes):
        numbers = {change.number for change in changes if takes_back(undo, change)}
        for file in undo.files:
            undone.setdefault(file.path, set()).update(numbers)
    return undone
