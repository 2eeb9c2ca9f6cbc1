"""Records which changes of a workspace the user has dropped, restored, or wants to apply first.

A choice counts at once, also before the workspace's files reflect it.
"""

from collections.abc import Collection
from enum import StrEnum

import msgspec


class GoalChoice(StrEnum):
    """The user's decision on some changes of a result: drop them, restore them, or put them first."""

    DROP = "drop"
    RESTORE = "restore"
    """They are wanted again, although they were reverted."""
    FIRST = "first"
    """The next update carries them before the others, so that they can be applied alone."""
    AS_LANDED = "as_landed"
    """The workspace's files count again, since an earlier choice was carried out or withdrawn."""


class Choices(msgspec.Struct, frozen=True, kw_only=True):
    """The numbers of the changes that the user has dropped, restored or put first.

    These choices apply even if the workspace's files don't reflect them yet.
    """

    dropped: tuple[int, ...] = ()
    restored: tuple[int, ...] = ()
    first: tuple[int, ...] = ()

    def after(self, choice: GoalChoice, changes: Collection[int]) -> Choices:
        """Return the choices with `choice` made for `changes`. It replaces earlier choices for them."""
        if choice is GoalChoice.FIRST:
            return msgspec.structs.replace(self, first=tuple(changes))
        dropped = set(self.dropped).difference(changes)
        restored = set(self.restored).difference(changes)
        if choice is GoalChoice.DROP:
            dropped.update(changes)
        elif choice is GoalChoice.RESTORE:
            restored.update(changes)
        return Choices(dropped=tuple(sorted(dropped)), restored=tuple(sorted(restored)))


NO_CHOICES = Choices()
