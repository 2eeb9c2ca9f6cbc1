"""Defines what a command sees in the sandbox: bubblewrap's arguments, and the environment."""

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from codeconvoy.workers.sandbox.launcher import plan as places
from codeconvoy.workers.sandbox.launcher.plan import STAGE

LIBRARY_INSIDE = "/codeconvoy"
"""Where the reporter of tests is."""
_INSIDE = {
    places.SHARED_MEMORY: "/dev/shm",
    places.TEMPORARY: "/tmp",
    places.HOME: "/home/agent",
    places.CHECKOUT: "/checkout",
}
"""Where the writable directories are, as the command sees them."""
ACCOUNTS: Mapping[str, str] = {
    "passwd": f"agent:x:{places.NOBODY}:{places.NOBODY}:agent:/home/agent:/bin/sh\n",
    "group": f"agent:x:{places.NOBODY}:\n",
    "hosts": "127.0.0.1 localhost\n",
}
"""Files of /etc: some programs don't start without a name of their user."""
SYSTEM = ("/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32")
"""Directories of the host that every command sees."""
_SYSTEM_FILES = (
    "/etc/ld.so.cache",
    "/etc/alternatives",
    "/etc/ssl/certs",
    "/etc/ssl/openssl.cnf",
    "/etc/pki/tls",
)

_INSTALLED = ("bin", "lib", "lib64", "libexec", "include", "ssl", "opt", "Cellar")
"""Directories of a prefix that hold programs and their files. The last two are Homebrew's."""


def inside(directory: str, stage: str) -> str:
    """The path of a directory of the stage, as the command sees it."""
    return _INSIDE[directory] if stage == STAGE else f"{stage}/{directory}"


def clean_environment(stage: str) -> dict[str, str]:
    """All that a command finds in its environment, unless it is given more: nothing of the worker's.

    Args:
        stage: `STAGE`, or without a sandbox the directory that stands for it.
    """
    return {
        "PATH": f"{Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin",
        "HOME": inside(places.HOME, stage),
        "TMPDIR": inside(places.TEMPORARY, stage),
        "LANG": "C.UTF-8",
        "PYTHONDONTWRITEBYTECODE": "1",
    }


def bubblewrap_arguments(
    program: str, read_only: Sequence[str], layers: Mapping[str, str], filter_descriptor: int, start: str = ""
) -> list[str]:
    """bubblewrap's arguments, up to the command. All but the directories of `_INSIDE` is read-only.

    Args:
        program: the path of bubblewrap.
        read_only: directories and files of the host, each at its own path.
        layers: names of layered directories, by their path in the checkout.
        filter_descriptor: of the filter of system calls.
        start: the folder of the checkout that the command starts in.
    """
    nobody = str(places.NOBODY)
    # The network is the sandbox's own already.
    made = [program, "--unshare-all", "--share-net", "--unshare-user", "--die-with-parent", "--new-session"]
    made += ["--cap-drop", "ALL", "--uid", nobody, "--gid", nobody, "--seccomp", str(filter_descriptor)]
    made += ["--proc", "/proc", *_hidden_in_proc(), "--dev", "/dev"]
    made += ["--bind", f"{STAGE}/{places.SHARED_MEMORY}", "/dev/shm", "--remount-ro", "/dev"]
    for name in SYSTEM:
        if os.path.islink(name):
            made += ["--symlink", os.readlink(name), name]
        else:
            made += ["--ro-bind-try", name, name]
    for name in _SYSTEM_FILES:
        made += ["--ro-bind-try", name, name]
    for name in ACCOUNTS:
        made += ["--ro-bind", f"{STAGE}/{places.LIBRARY}/{name}", f"/etc/{name}"]
    made += ["--ro-bind", f"{STAGE}/{places.LIBRARY}", LIBRARY_INSIDE]
    for directory in (places.TEMPORARY, places.HOME, places.CHECKOUT):
        made += ["--bind", f"{STAGE}/{directory}", _INSIDE[directory]]
    for number, name in enumerate(read_only):  # after /tmp, where they may be
        made += ["--ro-bind", f"{STAGE}/{places.READ_ONLY}/{number}", name]
    for path, name in layers.items():
        made += ["--bind", f"{STAGE}/{places.READ_ONLY}/{name}", f"{_INSIDE[places.CHECKOUT]}/{path}"]
    return [*made, "--remount-ro", "/", "--chdir", str(Path(_INSIDE[places.CHECKOUT], start)), "--"]


def _hidden_in_proc() -> Iterator[str]:
    """Arguments that make the host's part of /proc read-only, and hide what only root may read.

    It belongs to the host's root. That is who the command still is, without any privilege, if the worker
    runs as root and may not change its user.
    """
    for name in ("bus", "fs", "irq", "sys"):
        yield from ("--ro-bind-try", f"/proc/{name}", f"/proc/{name}")
    files = (entry for entry in os.scandir("/proc") if entry.is_file(follow_symlinks=False))
    for file in files:
        if not file.stat().st_mode & 0o044:
            yield from ("--ro-bind", "/dev/null", file.path)


def directories_of(prefix: Path) -> tuple[Path, ...]:
    """What programs need of the prefix that they are installed to. The rest may be their user's: `~/.local`
    also holds the keys of other programs."""
    if (prefix / "pyvenv.cfg").exists():
        return (prefix,)
    return tuple(path for name in _INSTALLED if (path := prefix / name).is_dir())


def interpreter_directories() -> tuple[str, ...]:
    """The directories of the interpreter and its virtual environment that are not below /usr."""
    prefixes = {sys.prefix, sys.exec_prefix, sys.base_prefix, sys.base_exec_prefix}
    prefixes |= {os.path.realpath(prefix) for prefix in prefixes}
    # A prefix of "/" would be the whole host; what is outside of it is not found, and nothing runs.
    outside = (Path(prefix) for prefix in prefixes if not Path(prefix).is_relative_to("/usr"))
    found = [path for prefix in outside if len(prefix.parts) > 1 for path in directories_of(prefix)]
    return tuple(sorted(map(str, found)))
