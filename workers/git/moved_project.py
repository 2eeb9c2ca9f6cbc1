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
    """Use the places of a project, the present one last. They are read when a path first needs them."""
    before = _PLACES.get()
    _PLACES.set(cache(read_places))
    try:
        yield
    finally:  # `reset` would fail in a generator that another task closes
        _PLACES.set(before)


def has_moved() -> bool:
    return len(set(_PLACES.get()())) > 1


def all_paths(path: str | Path) -> list[str]:
    """Return a path at each place of the project, the present one last. A path outside it stays as it is."""
    places = _PLACES.get()()
    if not (around := [place for place in places if Path(path).is_relative_to(place)]):
        return [str(path)]
    inner = Path(path).relative_to(max(around))  # one place may be inside another
    return [str(place / inner) for place in places]
