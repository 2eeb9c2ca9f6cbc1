"""Runs code on behalf of a user who works in a directory, which may be in a clone."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from codeconvoy.workers.git.command import Route
from codeconvoy.workers.git.user_context import FIND_ROUTE, USER_DIRECTORY


@contextmanager
def working_in(directory: Path | None) -> Iterator[None]:
    before = USER_DIRECTORY.get()
    _enter(directory)
    try:
        yield
    finally:
        _enter(before)  # `reset` would fail in a generator that another task closes


def _enter(directory: Path | None) -> None:
    USER_DIRECTORY.set(directory)
    FIND_ROUTE.set(_find_route if directory else Route)


def _find_route(url: str) -> Route:
    """In a clone of a URL, take the clone's remote: the user may have no credentials for the fleet's URL."""
    from codeconvoy.workers.git.clones import find_clone  # Most commands need no libgit2.

    if (clone := find_clone(url)) is None:
        return Route(url)
    return clone.route
