"""Lets root run a command as an ordinary user.

    python -m tests.support.runner.ordinary_user COMMAND...

The project and its interpreter may lie below a directory that only root may enter. In a mount
namespace of the command's own, such a directory is replaced by one that holds nothing else.
"""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.runner.needs import TOOLS

UID = 23_457
"""Of nobody who has an account or a process."""
_ENTERED = "--entered"
_ENTER = 0o001


def needed() -> list[Path]:
    """Directories that the project's Python and the tests' programs need."""
    prefixes = {sys.prefix, sys.base_prefix, os.path.realpath(sys.base_prefix)}
    if TOOLS.exists():
        prefixes.add(TOOLS)
    return sorted({Path(__file__).resolve().parents[3], *map(Path, prefixes)})


def closed_parent(path: Path) -> Path | None:
    """The topmost directory above a path that others than its owner may not enter."""
    return next((parent for parent in reversed(path.parents) if not parent.stat().st_mode & _ENTER), None)


def open_up(paths: list[Path]) -> None:
    """Make the paths reachable for everybody, in this mount namespace."""
    held = {path: os.open(path, os.O_PATH) for path in paths if closed_parent(path)}
    for closed in {closed_parent(path) for path in held}:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", str(closed)], check=True)
    for path, descriptor in held.items():
        path.mkdir(parents=True, exist_ok=True)
        bind = ["mount", "--no-canonicalize", "--rbind", f"/proc/self/fd/{descriptor}", str(path)]
        subprocess.run(bind, check=True, pass_fds=(descriptor,))


def main(argv: list[str]) -> None:
    """Enter a mount namespace, then become the user, then the command."""
    if argv[0] != _ENTERED:
        again = [sys.executable, "-m", "tests.support.runner.ordinary_user", _ENTERED, *argv]
        os.execvp("unshare", ["unshare", "--mount", "--propagation", "private", *again])
    open_up(needed())
    os.setgroups([])
    os.setresgid(UID, UID, UID)
    os.setresuid(UID, UID, UID)
    os.environ["HOME"] = "/nonexistent"  # like Debian's "nobody"; root's is closed
    os.execvp(argv[1], argv[1:])


if __name__ == "__main__":
    main(sys.argv[1:])
