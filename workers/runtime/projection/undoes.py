"""Works out which earlier changes of a workspace, and which files, a `convoy undo` has reverted."""

from collections import defaultdict
from collections.abc import Sequence
from posixpath import basename

from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.schemas.text.excerpts import common_start
from codeconvoy.workers.runtime.projection.protocol import Change


def is_undo(change: Change) -> bool:
    """Return whether a change is a revert by `convoy undo`, and not a job's revert of rejected work."""
    return bool(change.reverts) and not change.job_id


def is_undo_across_moves(change: Change) -> bool:
    return is_undo(change) and MergeRule.MOVES in change.rules


def takes_back(undo: Change, earlier: Change) -> bool:
    """Return whether `undo` is a change of `convoy undo` that reverts the task or job behind `earlier`."""
    if not is_undo(undo) or earlier.commit or earlier.number > undo.number:
        return False
    if undo.reverted_tasks:
        return earlier.task_id in undo.reverted_tasks
    return earlier.job_id == undo.reverts


def moves_of(change: Change) -> dict[str, str]:
    """Return the new path of each file that a change has moved to another folder without editing it."""
    added = defaultdict[tuple[str, str], list[str]](list)
    for path, before, after in change.files:
        if after and not before:
            added[after.blob, basename(path)].append(path)
    moves = {}
    for path, before, after in change.files:
        if before and not after and (equal := added[before.blob, basename(path)]):
            _, moves[path] = max((len(common_start([path[::-1], new[::-1]])), new) for new in equal)
            equal.remove(moves[path])
    return moves


def reverted_paths(revert: Change, changes: Sequence[Change]) -> set[str]:
    """Return the files of a revert, also under the paths that they had before they were moved."""
    paths = {file.path for file in revert.files}
    for change in reversed(changes):
        if is_undo_across_moves(revert) and takes_back(revert, change):
            paths.update(file.path for file in change.files)
        if change.number < revert.number and any(file.path in paths for file in change.files):
            paths |= {old for old, new in moves_of(change).items() if new in paths}
    return paths


def undone_by_path(changes: Sequence[Change]) -> dict[str, set[int]]:
    """Return the numbers of the changes that `convoy undo` has taken back, for each file."""
    undone: dict[str, set[int]] = {}
    for undo in filter(is_undo, changes):
        numbers = {change.number for change in changes if takes_back(undo, change)}
        for path in reverted_paths(undo, changes):
            undone.setdefault(path, set()).update(numbers)
    return undone
