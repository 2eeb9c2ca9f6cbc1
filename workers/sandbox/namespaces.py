"""Opens the namespaces of a sandbox: a file system in memory, and a network with nothing but its loopback."""

import asyncio
import logging
import os
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.schemas.errors import NotStarted
from codeconvoy.schemas.text.excerpts import last_words
from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program
from codeconvoy.workers.sandbox.launcher.child import counts_processes_by_namespace
from codeconvoy.workers.sandbox.launcher.places import NOBODY, SOCKETS, write_setting

OPEN_SECONDS = 60.0
"""Timeout for the opener's response. On a busy machine a process may wait long to be scheduled."""
_DESCRIPTORS = 4 + SOCKETS
_REMEDY = "See docs/design/security.md"
IMPORT_LAUNCHER = "import sys; sys.path.append(sys.argv.pop(1)); from launcher import "
"""Imports the launcher as a module, since a script is compiled in each run, and without the package, which is
slow to import."""
_START_OPENER = f"{IMPORT_LAUNCHER}opener; opener.main(sys.argv)"
_START_LAYER = f"{IMPORT_LAUNCHER}layer; layer.main(sys.argv)"

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Namespaces:
    """Descriptors of namespaces, which vanish with their files once the last process has closed them."""

    spaces: tuple[int, ...]
    """Descriptors of the user, mount and network namespaces."""
    root: int
    """Descriptor of the directory that holds all files."""
    listeners: list[socket.socket]
    """Sockets of the sandbox's network that are not bound yet."""
    counts_processes: bool
    """The kernel limits the number of processes in these namespaces, whichever user runs the worker."""

    def add_layers(self, directories: Sequence[Path], renames: bool) -> bool:
        """Mount host directories as the lower layers of an overlay over the sandbox's files.

        Return False if this kernel can't do that.
        """
        ours, theirs = socket.socketpair()
        with ours, theirs:
            passed = (theirs.fileno(), *self.spaces[:2])
            argv = [sys.executable, "-I", "-S", "-c", _START_LAYER, str(Path(__file__).parent)]
            argv += map(str, (*passed, int(renames), *directories))
            try:
                done = run_program(argv, OPEN_SECONDS, environment={}, descriptors=passed)
            except ProgramTimeout as error:
                raise NotStarted("Sandbox", "mounting its shared files has timed out", _REMEDY) from error
            if done.status != 0:
                logger.info("copying files, since an overlay is unavailable: %r", done.stderr)
                return False
            _, [root], _, _ = socket.recv_fds(ours, 1, 1, socket.MSG_CMSG_CLOEXEC)
        os.dup2(root, self.root, inheritable=False)  # paths that name the descriptor stay valid
        os.close(root)
        return True

    def close(self) -> None:
        for listener in self.listeners:
            listener.close()
        for descriptor in (*self.spaces, self.root):
            os.close(descriptor)


async def open_namespaces(disk_bytes: int, files: int) -> Namespaces:
    """Create new namespaces. Do not cancel this call.

    Args:
        disk_bytes: of all files together.
        files: their number, directories included.

    Raises:
        Unavailable: they can't be made here.
    """
    ours, theirs = socket.socketpair()
    with ours, theirs:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            *("-I", "-S", "-c", _START_OPENER, str(Path(__file__).parent)),
            *(str(theirs.fileno()), str(disk_bytes), str(files)),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.PIPE,
            env={},
            pass_fds=(theirs.fileno(),),
        )
        theirs.close()
        ours.settimeout(OPEN_SECONDS)
        try:
            opened = await asyncio.to_thread(_answer, ours, process.pid)
        finally:
            ours.close()  # it ends, whatever it waits for
            _, complaint = await process.communicate()
    if opened is None:
        reason = last_words(complaint.decode(errors="replace").strip(), 500) or "its process has ended"
        raise NotStarted("Sandbox", reason, _REMEDY)
    return opened


def _answer(opener: socket.socket, pid: int) -> Namespaces | None:
    """Map the opener's ids from outside, and receive its descriptors. Return None if it has failed."""
    try:
        if not opener.recv(1):
            return None
        mapped = map_ids(pid)
        opener.send(b"!")
        _, descriptors, _, _ = socket.recv_fds(opener, 1, _DESCRIPTORS, socket.MSG_CMSG_CLOEXEC)
    except OSError as error:
        raise NotStarted("Sandbox", f"its namespaces can't be made: {error}", _REMEDY) from error
    if len(descriptors) != _DESCRIPTORS:
        return None
    root, *listening = descriptors[3:]
    listeners = [socket.socket(fileno=descriptor) for descriptor in listening]
    counted = mapped and counts_processes_by_namespace(os.uname().release)
    return Namespaces(tuple(descriptors[:3]), root, listeners, counted)


def map_ids(pid: int) -> bool:
    """Map the ids of a process's user namespace: all of ours, or if that is impossible, our own to the user
    `nobody`.

    Returns:
        True if the process can become a user other than the host's root.
    """
    all_mapped = True
    for kind, own in (("uid", os.geteuid()), ("gid", os.getegid())):
        with open(f"/proc/self/{kind}_map") as file:
            extents = [line.split() for line in file]
        everything = "".join(f"{inside} {inside} {count}\n" for inside, _, count in extents)
        # A rootless container may have a single id. Mapping that to itself succeeds, but leaves out nobody.
        if any(0 <= NOBODY - int(inside) < int(count) for inside, _, count in extents):
            with suppress(PermissionError):
                write_setting(f"/proc/{pid}/{kind}_map", everything)
                continue
        all_mapped = False
        if kind == "gid":
            write_setting(f"/proc/{pid}/setgroups", "deny")
        write_setting(f"/proc/{pid}/{kind}_map", f"{NOBODY} {own} 1")
    return all_mapped or os.geteuid() != 0
