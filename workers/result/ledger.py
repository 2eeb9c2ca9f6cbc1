"""Decides the state of each change of a result, from the log and from what was observed in git."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property

from codeconvoy.schemas.parts.applied import AppliedChanges
from codeconvoy.workers.result.merges import Merges
from codeconvoy.workers.result.observing import GitObservation
from codeconvoy.workers.result.resets import taken_out
from codeconvoy.workers.result.resolutions import Resolution
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.runtime.projection.undoes import is_undo, moves_of, reverted_paths


class ChangeState(Enum):
    """The state of one change of a result: applied, dropped, discarded, unpublished, conflicting or ready."""

    APPLIED = auto()
    DROPPED = auto()
    """Nothing of it is left to apply, for example after an undo."""
    DISCARDED = auto()
    """The user has deleted or reset the branch that held it."""
    UNPUBLISHED = auto()
    CONFLICTS = auto()
    READY = auto()

    @property
    def is_pending(self) -> bool:
        return self in (ChangeState.UNPUBLISHED, ChangeState.CONFLICTS, ChangeState.READY)


@dataclass(frozen=True)
class ResultLedger:
    """Knows for each change of one workspace whether it is applied, pending or dropped.

    It combines the workspace's log with what was observed in the user's git repository.
    """

    view: WorkspaceView
    changes: Sequence[Change]
    seen: GitObservation = field(default_factory=GitObservation)
    merges: Merges = field(default_factory=Merges)
    """The effects of people's commits. Only carrying needs them, since they belong to no goal."""
    is_red_discarded: bool = False
    """The user has deleted the branch with the changes that failed the check."""
    resolution: Resolution = field(default_factory=Resolution)

    def state_of(self, change: Change) -> ChangeState:
        if self.is_applied(change):
            return ChangeState.APPLIED
        if not self.kept_paths(change):
            return ChangeState.DROPPED
        if self.is_discarded:
            return ChangeState.DISCARDED
        if change.number > self.published:
            return ChangeState.DISCARDED if self.is_red_discarded else ChangeState.UNPUBLISHED
        if change.number in self.seen.conflicting:
            return ChangeState.CONFLICTS
        return ChangeState.READY

    def is_applied(self, change: Change) -> bool:
        return change.number in self.applied or change.commit in self.applied.commits

    def kept_paths(self, change: Change) -> frozenset[str]:
        """Return those files of a change whose edits the user has not dropped, and nothing has reverted.

        For a change that is itself a revert, return only the files in which it reverts applied work. For a
        person's commit, return the files that the person has edited on the result branch.
        """
        if change.commit:
            return self.merges.added.get(change.number, frozenset())
        choices = self.view.choices
        if change.reverts:
            # Once the copy of a restored change is applied, git finds the original too.
            targets = (one for one in self._targets[change.number] if one.number not in choices.restored)
            applied = _paths_of(*filter(self.is_applied, targets))
            for other in self.changes if applied else ():
                if other.number < change.number:
                    applied |= {new for old, new in moves_of(other).items() if old in applied}
            return _paths_of(change) & applied
        # With git, the user can merge a branch that does not show their choice yet.
        if change.number in choices.dropped and (
            change.number <= self.replaced or not self.is_applied(change)
        ):
            return frozenset()
        if change.number in choices.restored and not self.is_applied(change):
            return self._left_by(change, self.reverts_of(change)[:-1])
        return self._left_by(change, self.reverts_of(change))

    def _left_by(self, change: Change, reverts: Sequence[Change]) -> frozenset[str]:
        return _paths_of(change).difference(*(self._reverted[one.number] for one in reverts))

    @cached_property
    def unsettled(self) -> Sequence[Change]:
        """The changes that the user has dropped or restored, if the workspace's files don't show it yet."""
        numbers = {*self.view.choices.dropped, *self.view.choices.restored}
        chosen = (change for change in self.changes[self.replaced :] if change.number in numbers)
        return [one for one in chosen if self.kept_paths(one) != self._left_by(one, self.reverts_of(one))]

    @cached_property
    def open_drops(self) -> Sequence[Change]:
        """The changes that the user has dropped, but whose edits are still in the workspace's files."""
        return [change for change in self.unsettled if not self.kept_paths(change)]

    @cached_property
    def replaced(self) -> int:
        """The number of the last change before the latest published reset of the workspace; 0 if none.

        The changes up to that number live on only in the copies that were carried after the reset.
        """
        return taken_out(self.changes[: self.published])

    @cached_property
    def postponed(self) -> Sequence[Change]:
        """The pending changes that must move back, because the user wants to apply a later goal first."""
        first = {one.number for one in self.pending}.intersection(self.view.choices.first)
        last = max(first, default=0)
        return [one for one in self.pending if one.number < last and one.number not in first]

    def last_dropped(self, changes: Sequence[Change]) -> list[Change]:
        """Return those of a goal's `changes` that the user's latest drop of that goal has removed."""
        if asked := [change for change in changes if change in self.unsettled]:
            return asked
        dropped_by = {
            change.number: undo.number
            for change in changes
            if change.number > self.replaced
            for count, undo in enumerate(self.reverts_of(change))
            if is_undo(undo) and self._left_by(change, self.reverts_of(change)[:count])
        }
        latest = max(dropped_by.values(), default=0)
        return [change for change in changes if dropped_by.get(change.number) == latest]

    def reverts_of(self, change: Change) -> Sequence[Change]:
        """Return the later changes that revert `change`: a user's undo, or a rejection by reviewers."""
        return self._reverts.get(change.number, ())

    @cached_property
    def applied(self) -> AppliedChanges:
        return self.view.applied | self.seen.applied

    @property
    def applied_paths(self) -> set[str]:
        """The files in which the workspace still has edits that the user has already applied.

        A file is left out if the workspace has replaced it with the user's own version since.
        """
        return {
            path
            for change in filter(self.is_applied, self.changes[taken_out(self.changes) :])
            for path in self.kept_paths(change)
            if self.merges.displaced.get(path, 0) < change.number
        }

    @property
    def needs_record(self) -> bool:
        """Whether the user's branch has received changes that the log does not list as applied.

        A pull request is merged on its forge: trying it in a clone must not end it.
        """
        base = self.view.base
        return (
            self.applied != self.view.applied and base.branch != base.ref and not self.view.has_pull_request
        )

    @property
    def published(self) -> int:
        """The number of the last change that was written to the result branch; 0 if none was."""
        return self.view.published.change if self.view.published else 0

    @cached_property
    def pending(self) -> Sequence[Change]:
        return [change for change in self.changes if self.state_of(change).is_pending]

    @cached_property
    def is_discarded(self) -> bool:
        """Whether the user has removed published work from the result branch without applying it."""
        published = self.changes[: self.published] if self.seen.is_exhausted else ()
        return any(not self.is_applied(change) and self.kept_paths(change) for change in published)

    @cached_property
    def undone(self) -> frozenset[int]:
        """The changes that the user has undone, wholly or in part, before applying them."""
        undoes = filter(is_undo, self.changes)
        dropped = frozenset(number for number in self.view.choices.dropped if number not in self.applied)
        return dropped.union(
            change.number
            for undo in undoes
            for change in self._targets[undo.number]
            if not self.is_applied(change) and _paths_of(change) & self._reverted[undo.number]
        )

    @cached_property
    def by_task(self) -> Mapping[str, Sequence[Change]]:
        changes: dict[str, list[Change]] = {}
        for change in self.changes:
            if not change.commit:  # a person's commit is taken in under the id of the task that finds it
                changes.setdefault(change.task_id, []).append(change)
        return changes

    @cached_property
    def _targets(self) -> Mapping[int, Sequence[Change]]:
        return {change.number: self._find_targets(change) for change in self.changes if change.reverts}

    @cached_property
    def _reverted(self) -> Mapping[int, set[str]]:
        """The files of each revert, also under their former paths."""
        return {one.number: reverted_paths(one, self.changes) for one in self.changes if one.reverts}

    def _find_targets(self, revert: Change) -> list[Change]:
        if revert.reverted_tasks:
            named = [change for task_id in revert.reverted_tasks for change in self.by_task.get(task_id, ())]
        else:
            named = [change for change in self.changes if change.job_id == revert.reverts]
        earlier = (change for change in named if change.number < revert.number)
        return [change for change in earlier if not (change.commit or change.reverts)]

    @cached_property
    def _reverts(self) -> Mapping[int, Sequence[Change]]:
        reverts: dict[int, list[Change]] = {}
        for revert in self.changes:
            for change in self._targets.get(revert.number, ()):
                reverts.setdefault(change.number, []).append(revert)
        return reverts


def _paths_of(*changes: Change) -> frozenset[str]:
    return frozenset(file.path for change in changes for file in change.files)
