"""The rules for moving a workspace to a new base without rewriting its result branch. Pure.

A pull request, a named branch and a named workspace can't be replaced by a new workspace. If their work
conflicts with the base, or fails the check with it, it is carried within the workspace:

1. A *reset* is a change that sets the files to the base alone. The workspace then lacks every pending goal
   and every commit that people have added, and the gate compares failures with that base.
2. These goals and commits are carried like the changes of a replaced workspace. Each lands as a *copy* of its
   original.
3. The reset is *open* until it is published. The branch stays as it is while any work is lacking.
4. The reset and its copies are published as one merge commit. From then on, only the copies count.

A person who pushes while a reset is open builds on the branch, not on the workspace's files. So a *rewind*
sets these back to the branch, the push lands on that, and another reset follows.

A pull request may also build on *underlying* commits that its base lacks, such as those of a feature branch.
If they conflict in an update, a rewind goes back to their fork, and they land there like a push.
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from itertools import groupby

from codeconvoy.schemas import ids
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.runtime.projection.protocol import Change

type Originals = Mapping[int, tuple[int, ...]]
"""The numbers of the changes that each copy carries, by the number of the copy."""
_RESET = "reset-"


def reset_id(import_id: str, commit: str, snapshot: int) -> str:
    """Return the task id of the change by which an import resets a workspace from `snapshot` to `commit`."""
    return _RESET + ids.derived("reset", import_id, commit, snapshot)


def is_reset(change: Change) -> bool:
    return change.task_id.startswith(_RESET)


def is_rewind(change: Change) -> bool:
    """Return whether a change is a reset that only sets the files back, so that another reset must follow.

    An ordinary reset leads to a new base. A rewind leads to the result branch, for example, so that a
    person's push can land on the files that the person has seen.
    """
    return is_reset(change) and not change.taken_from


def last_reset(changes: Sequence[Change]) -> Change | None:
    return next(filter(is_reset, reversed(changes)), None)


def taken_out(changes: Sequence[Change]) -> int:
    """Return the number of the last change before the workspace's latest reset; 0 if there was no reset."""
    reset = last_reset(changes)
    return reset.snapshot if reset else 0


def underlying_changes(base: Base, changes: Sequence[Change]) -> set[int]:
    """Return the numbers of the changes that hold commits below a pull request, which its base branch lacks.

    An example is a feature branch on which the work began. If its commits conflict in an update, they land as
    if a person had pushed them to the result branch.
    """
    bases = former_bases(base, changes)
    return {one.number for one in changes if one.taken_from == base.branch and one.commit in bases}


def former_bases(base: Base, changes: Sequence[Change]) -> list[str]:
    """Return the commits on which a workspace has built, the latest first."""
    taken = (one for one in reversed(changes) if one.commit and one.taken_from != base.branch)
    return [*(one.commit for one in taken if not is_rewind(one)), base.commit]


def is_part_of_update(change: Change, copies: Container[int]) -> bool:
    return bool(change.commit) or change.number in copies


def split_at_updates(
    changes: Sequence[Change], copies: Container[int], base_ref: str | None
) -> Iterator[tuple[Change | None, Sequence[Change]]]:
    """Split changes for publishing: those of one update share a git commit, and others get one each.

    Yield (the update's change, all changes of its commit) for an update, and (None, changes) in between. An
    update is a reset with the `copies` that were carried after it, or a merge of a pull request's `base_ref`
    that directly follows other merges. New work keeps a commit of its own, even between two copies.
    """
    between: list[Change] = []
    for _, group in groupby(changes, lambda change: is_part_of_update(change, copies)):
        run = list(group)
        is_merge = len(run) > 1 and run[-1].taken_from == base_ref and all(one.commit for one in run)
        if last_reset(run) or is_merge:
            yield None, between
            yield last_reset(run) or run[-1], run
            between = []
        else:
            between += run
    yield None, between
