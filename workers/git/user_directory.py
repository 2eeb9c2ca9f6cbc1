"""The directory in which a user runs a command or a client. The processes of a fleet have none.

It is a context variable, since one Python program may have clients in several directories.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

USER_DIRECTORY = ContextVar[Path | None]("user_directory", default=None)


@contextmanager
def working_in(directory: Path | None) -> Iterator[None]:
    before = USER_DIRECTORY.get()
    USER_DIRECTORY.set(directory)
    try:
        yield
    finally:
        USER_DIRECTORY.set(before)  # `reset` would fail in a generator that another task closes
