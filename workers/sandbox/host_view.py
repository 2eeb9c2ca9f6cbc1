"""Works out the mounts and links by which a command sees the user's toolchains."""

import contextlib
import fcntl
import os
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from codeconvoy.workers.ecosystems.python import CONDA_RECORDS
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.toolchains.programs import (
    SYSTEM,
    directories_of,
    holds_home,
    is_below,
    needed_by,
    outermost,
)
from codeconvoy.workers.sandbox.toolchains.toolchains import Toolchains

_MAX_LINKS = 500
_OWN = ("/etc", "/dev", "/proc", "/checkout", "/codeconvoy", "/home/agent")
"""Directories that the sandbox makes itself."""


@dataclass(frozen=True, slots=True)
class HostView:
    """The part of the host that one command sees, in addition to the system's directories."""

    read_only: Sequence[str]
    hidden: Sequence[str]
    """Files and folders that are shown empty."""
    project: str = ""
    """The path of the user's clone. An editable install or the PATH may lead there, and must arrive at the
    checkout instead."""
    links: Sequence[str] = ()
    """Paths in `project` that are symlinks to the same paths in the checkout."""


def view_of(toolchains: Toolchains, further: Sequence[str], checkout: Path) -> HostView:
    """Return which paths of the host a sandboxed command sees: tools, the worker's Python and `further`."""
    project = toolchains.project
    with Directory(checkout) as directory:
        paths = [path for path in toolchains.paths if os.path.exists(path)]
        if project and (project == "/tmp" or holds_home(Path(project))):
            project = ""
        if project:
            paths = [path for path in paths if not _is_source(Path(path), project, directory)]
        read_only = outermost((*interpreter_directories(), *paths, *further))
        shown = (*SYSTEM, *read_only)
        hidden = [path for path in toolchains.hidden if is_below(path, shown) and os.path.exists(path)]
        # The worker's own Python may be conda's, too.
        hidden += [path for path in read_only if Path(path).name == CONDA_RECORDS and path not in hidden]
        if not project or is_below(project, (*shown, *_OWN)):
            return HostView(read_only, hidden)
        mounts = [os.path.relpath(path, project) for path in read_only if is_below(path, [project])]
        return HostView(read_only, hidden, project, tuple(islice(_links(directory, "", mounts), _MAX_LINKS)))


def _is_source(path: Path, project: str, checkout: Directory) -> bool:
    """Return whether a path is part of the user's clone, so that the checkout has a newer version of it."""
    if not is_below(path, [project]) or os.path.exists(path / "pyvenv.cfg"):
        return False
    return checkout.blocking_path(os.path.relpath(path, project)) is not None


def _links(checkout: Directory, folder: str, mounts: Sequence[str]) -> Iterator[str]:
    """Yield the outermost paths of the checkout that contain none of the mounts."""
    names: set[str] = set()
    with contextlib.suppress(OSError), checkout.folder(folder) as descriptor:
        with contextlib.suppress(PermissionError):  # else it looks as if the command had listed the folder
            fcntl.fcntl(descriptor, fcntl.F_SETFL, os.O_NOATIME)
        names = set(os.listdir(descriptor)) - {".git"}
    for path in (os.path.join(folder, name) for name in sorted(names)):
        if not any(is_below(mount, [path]) for mount in mounts):
            yield path
        elif path not in mounts:
            yield from _links(checkout, path, mounts)


def interpreter_directories() -> Iterator[Path]:
    yield from needed_by([Path(sys.executable)])
    prefixes = {sys.prefix, sys.exec_prefix, sys.base_prefix, sys.base_exec_prefix}
    for prefix in outermost(prefixes | {os.path.realpath(prefix) for prefix in prefixes}):
        yield from directories_of(Path(prefix))
