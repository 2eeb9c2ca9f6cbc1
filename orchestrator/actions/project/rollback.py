"""Puts files back after a write that has failed halfway, as on a full disk. git leaves them cut short."""

import os
import shutil
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from stat import S_ISDIR

from codeconvoy.schemas.errors import BadInput


@contextmanager
def restoring_on_failure(paths: Collection[Path], store: Path) -> Iterator[None]:
    """Copy these files into the folder `store`, and put back those that a failing block has changed.

    The paths begin at a resolved folder. If `store` is on the same disk, putting them back needs no room.
    """
    folders = {folder for path in paths for folder in path.parents}
    new_folders = [folder for folder in folders if not _is_folder(folder)]
    before = {path: _status_of(path) for path in sorted({*paths, *new_folders})}
    copies: dict[Path, Path] = {}
    for path, status in before.items():
        if status is not None and not _is_folder(path):
            copies[path] = store / f"saved-{len(copies)}"
            shutil.copy2(path, copies[path], follow_symlinks=False)
    try:
        yield
    except Exception:
        try:
            _restore(before, copies)
        except OSError as error:
            remedy = "Don't commit them. `git status` lists them, and `git restore FILE` repairs each"
            raise BadInput("repository", f"some files are half-written: {error}", remedy) from error
        raise


def _restore(before: Mapping[Path, os.stat_result | None], copies: Mapping[Path, Path]) -> None:
    changed = [path for path, status in before.items() if _version(_status_of(path)) != _version(status)]
    for path in reversed(changed):  # a folder's files come before it
        if _is_folder(path):
            with suppress(OSError):  # it has other files
                path.rmdir()
        elif _status_of(path) is not None:
            path.unlink()
    for path in changed:
        if path in copies:
            path.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(copies[path], path)
        elif before[path] is not None:
            path.mkdir(parents=True, exist_ok=True)


def _status_of(path: Path) -> os.stat_result | None:
    """Return None for a missing path, and for one below a symlink, which may lead out of the project."""
    if os.path.realpath(path.parent) != str(path.parent) or not os.path.lexists(path):
        return None
    return path.lstat()


def _is_folder(path: Path) -> bool:
    status = _status_of(path)
    return status is not None and S_ISDIR(status.st_mode)


def _version(status: os.stat_result | None) -> tuple[int, ...]:
    if status is None:
        return ()
    return status.st_ino, status.st_mode, status.st_size, status.st_ctime_ns
