"""Detects whether this process runs in a sandbox, in our container, or on macOS or Windows."""

import os
import shutil
import sys

from codeconvoy.schemas.errors import Unavailable

MYSQL_SOCKET_INSIDE = "/tmp/mysql.sock"
"""The socket of a sandbox's first MariaDB service."""
LIBRARY_INSIDE = "/codeconvoy"
"""The folder in which a sandbox has the files that codeconvoy gives it."""


def is_in_sandbox() -> bool:
    """Return whether this process runs in our sandbox. Agents may clear variables, but not mounts."""
    try:
        return os.path.samefile("/etc/passwd", f"{LIBRARY_INSIDE}/passwd")
    except OSError:
        return False


def is_in_container() -> bool:
    """Return whether this process runs in the image of `convoy container`."""
    return bool(os.environ.get("IN_CONVOY_CONTAINER"))


def needs_container() -> bool:
    """Return whether this machine can run sandboxes only through `convoy container`.

    That holds on macOS, and on Linux without `bwrap`. The check starts no program.
    """
    system: str = sys.platform
    if system == "linux":
        return not (shutil.which("bwrap") or is_in_container())
    return system != "win32"


def advise_installing(usual: str, package: str = "NAME") -> str:
    """Return the advice for a missing tool: `usual`, or inside `convoy container`, how to add `package`."""
    if not is_in_container():
        return usual
    return (
        "Add it to the container from conda-forge: run `convoy container down`, and try again with "
        f"CONVOY_CONTAINER_PACKAGES={package}. CONVOY_CONTAINER_BASE names another image"
    )


def advise_on_missing_file(usual: str) -> str:
    """Return the advice for a missing file: `usual`, or inside `convoy container`, to copy it there."""
    if not is_in_container():
        return usual
    return "The container has only your repository: copy the file there, without a commit, or check the path"


def container_remedy() -> str:
    """Return advice on running a local fleet on Windows or macOS, by WSL or a container; empty on Linux."""
    system: str = sys.platform  # so that mypy checks the other branches
    if system == "linux":
        return ""
    if system == "win32":
        return "Run convoy in WSL 2 (`convoy container …` works there too) or in a dev container"
    return "Run `convoy container doctor` once in your clone, and try again; it needs podman or Docker"


def require_linux(what: str) -> None:
    if remedy := container_remedy():
        raise Unavailable(what, "it needs Linux", remedy)
