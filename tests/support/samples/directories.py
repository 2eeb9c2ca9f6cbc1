"""Fills the checkout of a sandbox from a directory."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path


def copy_of(directory: Path) -> Callable[[Path], None]:
    """Writes all that a directory holds to another one, which exists and keeps its owner."""

    def fill(target: Path) -> None:
        shutil.copytree(directory, target, symlinks=True, dirs_exist_ok=True)
        owner = target.stat()
        for folder, folders, files in os.walk(target):
            for name in (*folders, *files):
                os.lchown(Path(folder, name), owner.st_uid, owner.st_gid)

    return fill
