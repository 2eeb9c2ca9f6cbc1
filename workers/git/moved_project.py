"""Follows a project whose folder was renamed, moved or copied with its local fleet in it.

Logs name repositories by absolute paths, and are never rewritten. Instead, the fleet's directory lists the
places at which it has been, and a path below any of them means the same path below the present one:

    /code/store/.convoy/places has /code/shop  ─▶  /code/shop/api means /code/store/api

`locate` applies that to each repository before it is opened, so a copy's fleet can't reach the original.
Workspaces and indexes are named after paths, and are looked up under all of them.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from pathlib import Path

_PLACES = ContextVar[Callable[[], Sequence[Path]]]("places", default=tuple)


@contextmanager
def following_moves(read_places: Callable[[], Sequence[Path]]) -> Iterator[None]:
    """Within the block, translate paths below a project's former folders to its present folder.

    `read_places` returns all folders that the project has had, the present one last. It is called when a path
    first needs them.
    """
    before = _PLACES.get()
    _PLACES.set(cache(read_places))
    try:
        yield
    finally:  # `reset` would fail in a generator that another task closes
        _PLACES.set(before)


def has_moved() -> bool:
    return len(set(_PLACES.get()())) > 1


def all_paths(path: str | Path) -> list[str]:
    """Return a path as it is spelled below each folder that its project has had, the present one last.

    If /code/shop was moved to /code/store, then /code/shop/api gives that path and /code/store/api. For a
    path outside the project, the list has only that path.
    """
    places = _PLACES.get()()
    if not (around := [place for place in places if Path(path).is_relative_to(place)]):
        return [str(path)]
    inner = Path(path).relative_to(max(around))  # one place may be inside another
    return [str(place / inner) for place in places]
