"""Recognises failed changes whose repairs would collide, as with three migrations of one number. Pure.

If the second and the third were repaired side by side, both would take the next number. So the third waits
until the second has landed. A wrong answer here costs only time: it decides no landing and no blame.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from posixpath import dirname

from codeconvoy.schemas.workspace.landing import Changed


@dataclass(frozen=True, slots=True)
class Collision:
    """How a change has failed together with the work that has landed since its agent began."""

    folders: frozenset[str]
    """The folders to which both have added files."""
    tests: frozenset[str]
    """The failed tests; empty if the run names none."""

    def is_like(self, other: "Collision") -> bool:
        fails_alike = self.tests == other.tests or not self.tests.isdisjoint(other.tests)
        return fails_alike and not self.folders.isdisjoint(other.folders)


def find_collision(
    own: Iterable[Changed], landed: Iterable[Changed], tests: Iterable[str]
) -> Collision | None:
    folders = _folders_of_new_files(own) & _folders_of_new_files(landed)
    return Collision(folders, frozenset(tests)) if folders else None


def _folders_of_new_files(files: Iterable[Changed]) -> frozenset[str]:
    # The files at the top of a repository have nothing in common.
    return frozenset(dirname(path) for path, before, _ in files if before is None) - {""}
