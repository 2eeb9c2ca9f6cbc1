"""Recognises failed proposals whose repairs would collide again if agents made them at the same time.

Suppose that three agents each add migration 0005, and the first one lands. If the other two were repaired
side by side, both would take 0006. So each of them claims the migrations' folder, and they take turns: see
`workspace.claims`. The module is pure, and a wrong answer here decides no landing and no blame.
"""

from collections.abc import Iterable

from codeconvoy.schemas.workspace.claims import list_folders
from codeconvoy.schemas.workspace.landing import Changed


def find_contested_folders(own: Iterable[Changed], landed: Iterable[Changed]) -> tuple[str, ...]:
    """Return the folders to which both a proposal (`own`) and the newly `landed` changes add files."""
    return tuple(sorted(list_grown_folders(own) & list_grown_folders(landed)))


def list_grown_folders(files: Iterable[Changed]) -> set[str]:
    return list_folders(path for path, before, _ in files if before is None)
