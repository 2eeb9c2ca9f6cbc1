"""Selects the part of a home that one run of `prepare` passes on to the next: downloads, and nothing else.

Installed and built files are never passed on. pip would skip a rebuilt wheel of the same version, a
dependency that was dropped would stay importable, and a build of older sources could be taken for a new one.
"""

import os
import shutil
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path

_MAVEN = ".m2/repository"
_DOWNLOADS = (
    *(".cache/pip/http*", ".cache/uv/wheels-*", ".cache/uv/archive-*", ".cache/uv/simple-*"),
    *(".cache/pypoetry/cache", ".cache/pypoetry/artifacts", ".local/share/uv/python", ".conda/pkgs"),
    *(".npm/_cacache", ".local/share/pnpm/store", ".cache/pnpm", ".cache/yarn", ".yarn/berry"),
    *(".bun/install/cache", ".cache/node/corepack", ".cache/node-gyp"),
    *(".cache/ms-playwright", ".cache/puppeteer", ".cache/Cypress", ".cache/composer", ".nuget/packages"),
    *("go/pkg/mod", "go/pkg/sumdb", ".cargo/registry", ".cargo/git"),
    *(_MAVEN, ".m2/wrapper", ".gradle/caches/modules-*", ".gradle/wrapper", ".ivy2/cache", ".cache/coursier"),
)
_INSTALLED_BY_MAVEN = "maven-metadata-local.xml"
"""Marks the folder of an artifact that `mvn install` or Gradle has built."""


def keep_only_downloads(home: Path) -> None:
    """Remove everything but package managers' downloads from a home in which no program runs."""
    _keep_only(home, [pattern.split("/") for pattern in _DOWNLOADS])
    for folder, below, names in os.walk(home / _MAVEN):
        if _INSTALLED_BY_MAVEN in names:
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
