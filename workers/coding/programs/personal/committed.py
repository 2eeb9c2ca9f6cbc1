"""Distinguishes the user's own files from those that a repository has put on their machine."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.git.transport.command import GitFailed, git

_MAX_LINKS = 40
"""The number of symlinks that Linux follows in one path."""


class CommittedFiles:
    """The tracked paths of a clone, and of the repositories around it. Anybody may have written them."""

    def __init__(self, clone: Path | None, home: Path) -> None:
        self._paths = set[str]()
        self._clone = clone
        self.folders: list[Path] = []
        """The clone's folders that hold tracked files, so without those of installed packages."""
        if clone is None:
            return
        tracked = _list_tracked(clone)
        self.folders = [clone / folder for folder in sorted({""}.union(*map(parents_of, tracked)))]
        self._paths.update(f"{clone}/{path}" for path in tracked)
        for outer in clone.parents:
            # A repository at the home holds the user's own dotfiles.
            if outer != home and _is_repository(outer):
                self._paths.update(f"{outer}/{path}" for path in _list_tracked(outer))
        self._paths.difference_update(map(str, (clone, *clone.parents)))  # the clone may be a submodule

    def holds(self, path: Path) -> bool:
        """Return whether a path is tracked, or lies in a submodule or behind a tracked symlink."""
        return any(str(level) in self._paths for level in (path, *path.parents))

    def read_at_head(self, path: Path) -> str:
        """Return the text of a file of the clone in its last commit; empty if that lacks it."""
        real = real_path(path)
        if self._clone and real.is_relative_to(self._clone) and self.holds(real):
            with suppress(GitFailed):
                name = f"HEAD:{real.relative_to(self._clone)}"
                return git(None, ["cat-file", "blob", name], directory=self._clone)
        return ""

    def redirects(self, path: Path) -> bool:
        """Return whether opening `path` follows a symlink that git tracks, and ends at an untracked file.

        With such a symlink, a repository could make the worker read any file of the user's.
        """
        return any(map(self.holds, _links_on_way(path))) and not self.holds(real_path(path))


def real_path(path: str | Path) -> Path:
    return Path(os.path.realpath(path))


def _is_repository(folder: Path) -> bool:
    return os.path.isfile(folder / ".git") or os.path.isfile(folder / ".git/index")


def _list_tracked(root: Path) -> list[str]:
    try:
        return git(None, ["ls-files", "-z"], directory=root).split("\0")[:-1]
    except GitFailed as failed:
        reason = f"its tracked files can't be listed: {failed.reason}"
        raise BadInput(str(root), reason, "Repair it, or set the role's option personal = false") from failed


def _links_on_way(path: Path) -> Iterator[Path]:
    """Yield each symlink that is followed when a path is opened."""
    for _ in range(_MAX_LINKS):
        link = next(filter(os.path.islink, (*reversed(path.parents), path)), None)
        if link is None:
            return
        folder = real_path(link.parent)
        yield folder / link.name
        path = folder / link.readlink() / path.relative_to(link)
