"""Holds the directory in which a user runs a command, and the function that finds git's route to a URL.

The processes of a deployed fleet keep the defaults. Both are context variables, since one Python program may
have clients in several directories. `forge.user_directory.working_in` sets them.
"""

from collections.abc import Callable
from contextvars import ContextVar
from pathlib import Path

from codeconvoy.workers.git.transport.routes import Route

USER_DIRECTORY = ContextVar[Path | None]("user_directory", default=None)
FIND_ROUTE = ContextVar[Callable[[str], Route]]("find_route", default=Route)
"""Returns the way to the repository at a URL. Mirrors use it, and need to know nothing of clones."""


def find_route(url: str) -> Route:
    return FIND_ROUTE.get()(url)
