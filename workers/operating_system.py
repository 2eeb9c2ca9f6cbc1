"""Names the way to run codeconvoy on macOS and Windows, which have no sandbox."""

import sys

from codeconvoy.schemas.errors import Unavailable


def container_remedy() -> str:
    """Return how to run a local fleet on this system; empty on Linux."""
    system: str = sys.platform  # so that mypy checks the other branches
    if system == "linux":
        return ""
    if system == "win32":
        return "Run convoy in WSL 2, there also as `convoy container …`, or in a dev container"
    return "Put `container` before the command, as in `convoy container run …`; it needs podman or Docker"


def require_linux(what: str) -> None:
    """Raise `Unavailable` on any other system."""
    if remedy := container_remedy():
        raise Unavailable(what, "it needs Linux", remedy)
