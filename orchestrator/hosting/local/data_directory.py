"""The directory of a local fleet: private to its owner, hidden from git, and locked by the fleet."""

import logging
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

import psutil

from codeconvoy.orchestrator.fleet.addresses import is_on_demand
from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.orchestrator.fleet.places import read_places, record_place
from codeconvoy.orchestrator.fleet.settings import DATA_NAME, Settings, find_worktrees, folder_outside
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.git.linked_worktrees import common_directory, relink_worktree
from codeconvoy.workers.git.moved_project import following_moves
from codeconvoy.workers.git.transport.command import GitFailed, git

logger = logging.getLogger(__name__)

UP_LOCK = "up.lock"
"""Locked while a fleet runs here. Holds the id of its process."""
HISTORY = ("kafka", "redis")
COPY = "kafka/projection.zip"
"""What a stopped fleet leaves for its next start, and for readers. It is erased with the history."""
UNFINISHED_COPY = "kafka/projection.unfinished"
LOGS = "logs"
_IGNORE_ALL = b"*\n"
_EXCLUDED = f"/{DATA_NAME}/".encode()
_SERVICE_FILE = re.compile(
    r"logs|(server|log4j2)\.properties|java\.options|.+\.(jsa|rdb)|dump\.unreadable"
    r"|password\.conf|(kafka|redis)\.(pid|log|log\.1)|projection\.(zip|unfinished)"
)
"""The names of the files that a local Kafka and Redis write into their folders."""


def create_data(data: Path) -> None:
    """Create the fleet's directory if necessary, have git ignore it, and keep other users from reading it.

    A directory that held something before may be the user's. Then only the fleet's own folders are made
    private.

    Raises:
        BadInput: the directory can't be written.
    """
    with _writing(data):
        data.mkdir(mode=0o700, parents=True, exist_ok=True)
        ignore = data / ".gitignore"
        if data.name == DATA_NAME or not any(data.iterdir()):
            with suppress(FileExistsError), ignore.open("xb") as file:
                file.write(_IGNORE_ALL)
        is_ours = is_fleets_own(data)
        (data / LOGS).mkdir(mode=0o700, exist_ok=True)
        if record_place(data):
            _cut_former_ties(data.resolve())
    for folder in (data,) if is_ours else (data / name for name in (*HISTORY, LOGS)):
        make_private(folder)
    if (
        data.name == DATA_NAME
        and os.path.exists(data.parent / ".git")
        and not os.path.exists(data / ".git/HEAD")
    ):
        try:
            _protect_from_git_clean(data.absolute())
        except (OSError, GitFailed, BadInput, Unavailable) as error:  # the fleet works without the precaution
            logger.info("%s is not protected against `git clean`: %s", data, error)


def _cut_former_ties(data: Path) -> None:
    """Keep a moved or copied fleet from using the worktrees and the servers of its former place."""
    places = read_places(data)
    for gone in (place for place in places if not place.exists()):  # a copy gets none of the worktrees
        with suppress(OSError):
            folder_outside(gone).rename(folder_outside(data.parent))
    with following_moves(lambda: places):
        for link in find_worktrees(data).glob("*/.git"):
            relink_worktree(link.parent)
    if any(is_up(place / DATA_NAME) for place in places if place != data.parent):
        for name in HISTORY:
            (data / name / f"{name}.pid").unlink(missing_ok=True)


def _protect_from_git_clean(data: Path) -> None:
    """Turn the directory into an empty repository, which `git clean -xdf` spares.

    git does not read the `.gitignore` of a nested repository, so the outer one has to exclude it first.
    """
    exclude = common_directory(data.parent) / "info" / "exclude"
    exclude.parent.mkdir(exist_ok=True)
    if not exclude.exists() or _EXCLUDED not in exclude.read_bytes().splitlines():
        with exclude.open("ab") as file:
            file.write(b"\n%s\n" % _EXCLUDED)
    # This fails if a `.gitignore` includes the directory again, or if the directory is a symbolic link.
    git(None, ["check-ignore", "--quiet", DATA_NAME], directory=data.parent)
    for name in ("objects", "refs"):
        (data / ".git" / name).mkdir(parents=True, exist_ok=True)
    (data / ".git" / "HEAD").write_text("ref: refs/heads/main\n")


def is_fleets_own(data: Path) -> bool:
    """Return whether the fleet has this directory to itself. Any other may hold files of the user."""
    ignore = data / ".gitignore"
    return data.name == DATA_NAME or (ignore.is_file() and ignore.read_bytes() == _IGNORE_ALL)


def foreign_history(data: Path) -> Path | None:
    """Return a file in the folders `kafka` and `redis` of `data` that no fleet has written, if any.

    Such a file may be the user's, if the fleet does not have its directory to itself.
    """
    if is_fleets_own(data):
        return None
    has_run = (data / "kafka" / "logs").is_dir()
    paths = (path for name in HISTORY for path in data.glob(f"{name}/*"))
    return next((path for path in paths if not (has_run and _SERVICE_FILE.fullmatch(path.name))), None)


def make_private(folder: Path) -> None:
    """Set a folder's mode to 0700, if it exists and belongs to this user."""
    with suppress(OSError):
        folder.chmod(0o700)


def open_lock(data: Path, name: str) -> IO[bytes]:
    """Open a lock file in the fleet's directory, which is created if necessary.

    Raises:
        BadInput: the directory can't be written.
    """
    create_data(data)
    with _writing(data):
        return (data / name).open("ab", buffering=0)


@contextmanager
def locked_data(data: Path) -> Iterator[None]:
    """Keep every other fleet from running in this directory.

    Raises:
        BadInput: one runs, or the directory can't be written.
    """
    with open_lock(data, UP_LOCK) as file:
        if not lock(file):
            remedy = "Use that one, stop it with `convoy down`, or give another --data"
            raise BadInput("data", f"a fleet is up in {data} already", remedy)
        with suppress(OSError):  # `convoy clean` must work on a full disk
            file.truncate(0)
            file.write(b"%d\n" % os.getpid())
        yield


def remove_copy(data: Path) -> None:
    with _writing(data):
        for name in (COPY, UNFINISHED_COPY):
            (data / name).unlink(missing_ok=True)


def is_up(data: Path) -> bool:
    return is_locked(data / UP_LOCK)


def fleet_process(data: Path) -> psutil.Process | None:
    """Return the process of the fleet in this directory; None if there is none that this user can see."""
    path = (data / UP_LOCK).resolve()
    with suppress(OSError, ValueError, psutil.Error):
        process = psutil.Process(int(path.read_bytes()))
        # The id may be that of an ended fleet, or of one in another container.
        if any(file.path == str(path) for file in process.open_files()):
            return process
    return None


@contextmanager
def _writing(data: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        remedy = "Give another --data, or set CONVOY_DATA"
        raise BadInput("data", f"{data} can't be written: {error.strerror}", remedy) from error


def has_history(settings: Settings) -> bool:
    """Whether the fleet's directory has a running fleet on demand, or the data of an earlier local fleet."""
    started_here = "redis" if settings.kafka else "kafka"
    return is_on_demand(settings) or (settings.data / started_here).is_dir()
