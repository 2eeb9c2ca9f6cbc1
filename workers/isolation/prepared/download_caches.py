"""Selects the part of a home that one run of `prepare` passes on to the next: downloads, and nothing else.

Installed and built files are never passed on. pip would skip a rebuilt wheel of the same version, a
dependency that was dropped would stay importable, and a build of older sources could be taken for a new one.
"""

import os
import shutil
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from codeconvoy.workers.ecosystems.catalog import gather

_DOWNLOADS = gather(lambda ecosystem: ecosystem.downloads)


def keep_only_downloads(home: Path) -> None:
    """Remove everything but package managers' downloads from a home in which no program runs."""
    _keep_only(home, [pattern.split("/") for pattern in _DOWNLOADS])
    for top, marker in gather(lambda ecosystem: ecosystem.built_markers.items()):
        for folder, below, names in os.walk(home / top):
            if marker in names:
                below.clear()
                shutil.rmtree(folder)


def _keep_only(folder: Path, patterns: Sequence[Sequence[str]]) -> None:
    for entry in list(folder.iterdir()):
        below = [rest for first, *rest in patterns if fnmatchcase(entry.name, first)]
        if entry.is_symlink() or not entry.is_dir():
            entry.unlink()
        elif not below:
            shutil.rmtree(entry)
        elif all(below):
            _keep_only(entry, below)
