"""Runs code on behalf of a user who works in a directory, which may be in a clone."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from codeconvoy.workers.git.transport.routes import Route
from codeconvoy.workers.git.transport.user_context import FIND_ROUTE, USER_DIRECTORY
lazy from codeconvoy.workers.forge.clones import find_clone
lazy from codeconvoy.workers.forge.hosts import find_login


@contextmanager
def working_in(directory: Path | None, *, is_own_machine: bool = False) -> Iterator[None]:
    """Within the block, let git reach URLs as the user in `directory` would: by their clone and token.

    If the directory is in a clone of a URL, git uses that clone's remote and settings. Without a directory,
    no clone is used, and git gets a forge's token only if `is_own_machine`.
    """
    directory_before = USER_DIRECTORY.get()
    route_before = FIND_ROUTE.get()
    USER_DIRECTORY.set(directory)
    FIND_ROUTE.set(_find_route if directory or is_own_machine else Route)
    try:
        yield
    finally:  # `reset` would fail in a generator that another task closes
        USER_DIRECTORY.set(directory_before)
        FIND_ROUTE.set(route_before)


def _find_route(url: str) -> Route:
    """In a clone of a URL, take the clone's remote: the user may have no credentials for the fleet's URL."""
    clone = find_clone(url)
    route = clone.route if clone else Route(url)
    return route._replace(login=find_login(route.url, os.environ))
