"""Selects the part of a home that one run of `prepare` passes on to the next.

Installed files are never passed on. pip would skip a rebuilt wheel of the same version, a dependency that
was dropped would stay importable, and `git clone` would refuse its existing target.
"""

import os
import shutil
from pathlib import Path

from codeconvoy.workers.isolation.toolchains.programs import is_below

_CACHES = (
    *(".cache", ".local/share/uv/python", ".conda/pkgs", "go/pkg", ".cargo/registry", ".cargo/git"),
    *(".npm", ".local/share/pnpm/store", ".yarn/berry", ".bun/install/cache", ".nuget/packages"),
    *(".m2/repository", ".m2/wrapper", ".gradle/caches", ".gradle/wrapper", ".ivy2/cache"),
)
_INSTALLED = (".cache/pypoetry/virtualenvs",)
"""Folders inside the caches that hold installed files."""


def keep_only_caches(home: Path, folder: str = "") -> None:
    """Remove everything but package managers' caches from a home in which no program runs."""
    for name in os.listdir(home / folder):
        path = os.path.join(folder, name)
        entry = home / path
        is_folder = not entry.is_symlink() and entry.is_dir()
        if is_folder and any(known.startswith(f"{path}/") for known in (*_CACHES, *_INSTALLED)):
            keep_only_caches(home, path)
        elif path in _INSTALLED or not is_below(path, _CACHES):
            if is_folder:
                shutil.rmtree(entry)
            else:
                entry.unlink()
