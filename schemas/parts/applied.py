"""The part of a workspace's work that the user's branch has received."""

from collections.abc import Iterable

import msgspec


class AppliedChanges(msgspec.Struct, frozen=True, kw_only=True):
    """The numbers of a workspace's changes that the user's branch has received.

    The set only grows: applied code belongs to the user, even if they remove it again.
    """

    through: int = 0
    """All changes up to this one are applied."""
    later: tuple[int, ...] = ()
    """Further changes, which were applied without some earlier ones."""
    commits: tuple[str, ...] = ()
    """Tips of the result branch that were applied whole, with the commits that people had added."""
    presumed: tuple[int, ...] = ()
    """The applied changes for which the only evidence is a commit of the user with most of their lines."""

    def __contains__(self, number: int) -> bool:
        return number <= self.through or number in self.later

    def __or__(self, other: AppliedChanges) -> AppliedChanges:
        through = max(self.through, other.through)
        numbers = {*self.later, *other.later}
        while through + 1 in numbers:
            through += 1
        return AppliedChanges(
            through=through,
            later=tuple(sorted(number for number in numbers if number > through)),
            commits=tuple(dict.fromkeys((*self.commits, *other.commits))),
            presumed=tuple(sorted({*self.presumed, *other.presumed})),
        )

    def with_numbers(self, numbers: Iterable[int]) -> AppliedChanges:
        return self | AppliedChanges(later=tuple(numbers))

    def without(self, numbers: Iterable[int]) -> AppliedChanges:
        """Return the applied changes except `numbers`, which the user wants to apply once more."""
        return NOTHING_APPLIED.with_numbers({*range(1, self.through + 1), *self.later}.difference(numbers))


NOTHING_APPLIED = AppliedChanges()
