"""Runs inside a sandbox, and prints which of some absent files a command reads if they exist, a line each.

Its arguments are the command, a time limit in seconds, and the paths. It imports only the standard library.
"""

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

_ACCESSED, _MODIFIED = 1_000_000_000, 1_000_000_001
"""With `relatime`, the kernel records a read if the access time is the older one."""


def _plant(path: Path) -> bool:
    """Create a blank file. Returns False if the path exists."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("x") as file:
            file.write("\n")
    except OSError:
        return False
    os.utime(path, (_ACCESSED, _MODIFIED))
    return True


def _was_read(path: Path) -> bool:
    """Return whether a blank file was read. If it was also written or removed, it is the command's output."""
    try:
        about = path.stat()
    except OSError:
        return False
    return about.st_atime != _ACCESSED and about.st_mtime == _MODIFIED


def _decoys(path: Path) -> tuple[Path, Path]:
    """Return similar names. A command that reads one of them too searches a folder, as linters do."""
    return path.with_name(f"zq{path.name}"), path.with_name(f"{path.stem}zq{path.suffix}")


def main(command: str, seconds: str, *names: str) -> None:
    """Run the command among the blank files, and print the names of those that it has asked for."""
    planted = {
        name: [decoy for decoy in _decoys(Path(name)) if _plant(decoy)]
        for name in names
        if _plant(Path(name))
    }
    with contextlib.suppress(subprocess.TimeoutExpired):
        subprocess.run(
            ["/bin/sh", "-c", command],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            timeout=float(seconds),
            check=False,
        )
    for name, decoys in planted.items():
        if _was_read(Path(name)) and not any(map(_was_read, decoys)):
            sys.stdout.write(f"{json.dumps(name)}\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
