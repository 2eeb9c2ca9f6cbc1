"""A small disk of its own for a service, which can be filled."""

import ctypes
import os
import subprocess
from pathlib import Path

_CLONE_NEWNS = 0x00020000
_CHUNK = bytes(2**20)


def mount_privately() -> str:
    """See that what this process and its children mount is gone when they are, and nobody else sees it.

    Returns:
        Why disks can't be mounted; empty if they can.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    if not hasattr(libc, "unshare"):
        return "this system has no mount namespaces"
    if libc.unshare(_CLONE_NEWNS):
        return f"no disk can be mounted ({os.strerror(ctypes.get_errno())}); run it as root"
    done = subprocess.run(["mount", "--make-rprivate", "/"], capture_output=True, text=True)
    return done.stderr.strip()


class Disk:
    """A file system in memory, at a directory."""

    def __init__(self, directory: Path, megabytes: int) -> None:
        directory.mkdir(parents=True)
        self.directory = directory
        self._ballast = directory / "ballast"
        size = f"size={megabytes}m"
        subprocess.run(["mount", "-t", "tmpfs", "-o", size, "tmpfs", str(directory)], check=True)

    def fill(self) -> None:
        """Leave no byte."""
        with self._ballast.open("wb", buffering=0) as ballast:
            try:
                while ballast.write(_CHUNK):
                    pass
            except OSError:
                return

    def free(self) -> None:
        """Give the room back."""
        self._ballast.unlink(missing_ok=True)

    def close(self) -> None:
        """Unmount it; what it held is gone."""
        subprocess.run(["umount", "--lazy", str(self.directory)], check=True)
