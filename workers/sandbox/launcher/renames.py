"""Lets a command rename the directories of an overlay's lower layers, as `git mv` does.

An unprivileged overlay answers such a rename with EXDEV. So a seccomp filter pauses each rename, and a
supervisor rebuilds the directory in the upper layer before the call continues (seccomp_unotify(2)).
The supervisor allows and refuses nothing. It has the command's root directory, user and control groups, so
a path that the command changes under it reaches nothing that the command could not reach itself.
"""

import contextlib
import ctypes
import fcntl
import os
import select
import socket
import stat
import struct
from collections.abc import Callable, Sequence

from .places import call, libc
from .rename_filter import RENAME, RENAMEAT2, pause_renames

_RECEIVE = 0xC0502100
_SEND = 0xC0182101
_IS_VALID = 0x40082102
_CONTINUE = 1
_NOTIFICATION = struct.Struct("=QI4xi12x6Q")
"""The layout of a notification: its id, the thread, the system call and its arguments."""
_AT_FDCWD = -100
_EXCHANGE = 2
_PATH_MAX = 4096
_CAPABILITIES_V3 = 0x20080522


def supervise_renames(change_user: Callable[[], None]) -> None:
    """Start a supervisor for this process and its descendants. It ends with the last of them."""
    ours, theirs = socket.socketpair()
    if (middle := os.fork()) == 0:
        try:
            if os.fork() == 0:  # the launcher adopts it, so bubblewrap has no child that it did not start
                ours.close()
                _, [listener], _, _ = socket.recv_fds(theirs, 1, 1)
                os.closerange(0, listener)
                os.closerange(listener + 1, os.sysconf("SC_OPEN_MAX"))
                _serve(listener, change_user)
        finally:
            os._exit(0)
    os.waitpid(middle, 0)
    with ours, theirs:
        socket.send_fds(ours, [b"!"], [listener := pause_renames()])
    os.close(listener)


def _serve(listener: int, change_user: Callable[[], None]) -> None:
    processes = os.open("/proc", os.O_PATH)
    is_confined = False
    waiting = select.poll()
    waiting.register(listener, select.POLLIN)
    while not waiting.poll()[0][1] & select.POLLHUP:
        # After an error the kernel answers the call as it would have without a supervisor.
        with contextlib.suppress(OSError, OverflowError, RecursionError), contextlib.ExitStack() as stack:
            received = fcntl.ioctl(listener, _RECEIVE, bytes(_NOTIFICATION.size))
            request, pid, number, *arguments = _NOTIFICATION.unpack(received)
            stack.callback(fcntl.ioctl, listener, _SEND, struct.pack("=QqiI", request, 0, 0, _CONTINUE))
            stack.callback(os.close, caller := os.open(str(pid), os.O_PATH, dir_fd=processes))
            fcntl.ioctl(listener, _IS_VALID, struct.pack("=Q", request))  # else the pid may be another's
            if not is_confined:
                _enter(caller, "root")
                os.chroot(".")
                change_user()
                call("capset", libc.capset(struct.pack("Ii", _CAPABILITIES_V3, 0), bytes(24)))
                is_confined = True
            stack.callback(os.close, memory := os.open("mem", os.O_RDONLY, dir_fd=caller))
            for start, address in _moved_paths(number, arguments):
                path = os.pread(memory, _PATH_MAX, address).partition(b"\0")[0].rstrip(b"/")
                if not path.startswith(b"/"):
                    _enter(caller, "cwd" if start == _AT_FDCWD else f"fd/{start}")
                parent, name = os.path.split(path)
                if name not in (b".", b"..") and stat.S_ISDIR(os.lstat(path).st_mode):
                    os.chdir(parent or b".")
                    _copy_up(name)


def _enter(process: int, link: str) -> None:
    """Change to the directory that a link in /proc/PID leads to."""
    directory = os.open(link, os.O_PATH, dir_fd=process)
    try:
        os.fchdir(directory)
    finally:
        os.close(directory)


def _moved_paths(number: int, arguments: Sequence[int]) -> list[tuple[int, int]]:
    """Return the directory descriptor and the address of each path that a call moves."""
    if number in RENAME:
        return [(_AT_FDCWD, arguments[0])]
    places = (0, 2) if number == RENAMEAT2 and arguments[4] & _EXCHANGE else (0,)
    return [(ctypes.c_int(arguments[at]).value, arguments[at + 1]) for at in places]


def _copy_up(path: bytes) -> None:
    """Make a file or directory independent of the lower layers. An error leaves every file in its place."""
    os.lchown(path, -1, -1)  # overlayfs copies whatever gets new attributes
    status = os.lstat(path)
    if not stat.S_ISDIR(status.st_mode) or status.st_nlink != 1:  # only merged directories have one link
        return
    names = os.listdir(path)
    for name in names:
        _copy_up(os.path.join(path, name))
    os.mkdir(new := os.path.join(os.path.dirname(path), b".renaming-" + os.urandom(8).hex().encode()))
    try:
        os.chmod(path, status.st_mode | stat.S_IRWXU)
        _move_all(names, path, new)
        os.rename(new, path)
    except OSError:
        _move_all(os.listdir(new), new, path)
        os.rmdir(new)
        raise
    finally:
        os.chmod(path, status.st_mode)
        os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


def _move_all(names: Sequence[bytes], source: bytes, target: bytes) -> None:
    for name in names:
        os.rename(os.path.join(source, name), os.path.join(target, name))
