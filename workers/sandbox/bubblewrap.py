"""Defines what a command sees in the sandbox: bubblewrap's arguments, and the environment."""

import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from codeconvoy.schemas.parts.named_checks import SHARD_VARIABLE, SHARDS_VARIABLE
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.machine.operating_system import LIBRARY_INSIDE, MYSQL_SOCKET_INSIDE
from codeconvoy.workers.sandbox.etc_files import USUAL_LINKS
from codeconvoy.workers.sandbox.host_view import HostView
from codeconvoy.workers.sandbox.launcher import places
from codeconvoy.workers.sandbox.launcher.places import STAGE
from codeconvoy.workers.sandbox.toolchains.programs import SYSTEM, is_below, matching
from codeconvoy.workers.sandbox.toolchains.toolchains import Toolchains

CHECKOUT_PATH = "/checkout"
"""The path of the checkout in all sandboxes but those of a run from scratch."""
_INSIDE = {
    places.SHARED_MEMORY: "/dev/shm",
    places.TEMPORARY: "/tmp",
    places.HOME: "/home/agent",
}
"""The paths of the other writable directories inside a sandbox."""
EMPTY = "empty"
"""The file of the library that is shown in place of a hidden one."""
_SYSTEM_FILES = (
    *("ld.so.cache", "ld.so.conf", "ld.so.conf.d"),  # a linker finds the system's libraries by them
    *("alternatives", "os-release", "localtime", "timezone", "services", "protocols"),
    *("mime.types", "fonts", "ssl/certs", "ssl/cert.pem", "ssl/openssl.cnf", "ca-certificates/extracted"),
    *(
        "pki/tls/certs",
        "pki/tls/cert.pem",
        "pki/tls/openssl.cnf",
        "pki/ca-trust",
        "pki/java",
        "crypto-policies",
    ),
)
"""The files of /etc that programs need."""
_TOOLCHAIN_FILES = [glob.removeprefix("/") for glob in gather(lambda ecosystem: ecosystem.system_files)]
_MYSQL_SOCKETS = ("/run/mysqld/mysqld.sock", "/var/run/mysqld/mysqld.sock", "/var/lib/mysql/mysql.sock")
"""For `localhost`, MySQL's clients use a socket whose path is compiled in. These lead to the service's."""
_OFFLINE = dict(gather(lambda ecosystem: ecosystem.offline_variables.items()))
_NO_LEAK_CHECK = {"LSAN_OPTIONS": "detect_leaks=0"}
"""LeakSanitizer needs ptrace, which is refused. It would fail every program built with AddressSanitizer."""


def inside(directory: str, stage: str) -> str:
    if stage == STAGE:
        return _INSIDE[directory]
    return f"{stage}/{directory}"


def environment_of(stage: str, toolchains: Toolchains, variables: Mapping[str, str]) -> dict[str, str]:
    """Return the whole environment of a command. Of the worker's it has only what the toolchains pass on.

    Args:
        stage: `STAGE`, or without a sandbox the directory that replaces it.
        toolchains: the user's tools.
        variables: the variables of this command.
    """
    home = inside(places.HOME, stage)
    return {
        "USER": "agent",
        "LANG": "C.UTF-8",
        "UV_LINK_MODE": "copy",  # home and checkout are separate mounts
        **({} if "HTTPS_PROXY" in variables or stage != STAGE else _OFFLINE),
        **(_NO_LEAK_CHECK if stage == STAGE else {}),
        **toolchains.environment(home),
        SHARD_VARIABLE: "1",
        SHARDS_VARIABLE: "1",
        "HOME": home,
        "TMPDIR": inside(places.TEMPORARY, stage),
        **variables,
    }


def system_files() -> list[str]:
    paths = (*matching(Path("/etc"), _SYSTEM_FILES), *matching(Path("/"), _TOOLCHAIN_FILES))
    return [str(path) for path in paths]


def bubblewrap_arguments(
    program: str,
    view: HostView,
    filter_descriptor: int,
    start: str = "",
    variables: Mapping[str, str] | None = None,
    etc: Sequence[str] = (),
    checkout: str = CHECKOUT_PATH,
) -> list[str]:
    """bubblewrap's arguments, up to the command. All but the checkout and `_INSIDE` is read-only.

    Args:
        program: the path of bubblewrap.
        view: what the command sees of the host.
        filter_descriptor: the descriptor of the seccomp filter.
        start: the folder of the checkout that the command starts in.
        variables: set for the command alone. In bubblewrap's own environment, LD_PRELOAD would run outside.
        etc: the files and folders of the library that are also shown in /etc.
        checkout: the path at which the command sees the checkout.
    """
    nobody = str(places.NOBODY)
    # The network is the sandbox's own already.
    argv = [program, "--unshare-all", "--share-net", "--unshare-user", "--die-with-parent", "--new-session"]
    argv += ["--cap-drop", "ALL", "--uid", nobody, "--gid", nobody, "--seccomp", str(filter_descriptor)]
    argv += ["--proc", "/proc", *_hidden_in_proc(), "--dev", "/dev"]
    argv += ["--bind", f"{STAGE}/{places.SHARED_MEMORY}", "/dev/shm", "--remount-ro", "/dev"]
    for name in SYSTEM:
        if os.path.islink(name):
            argv += ["--symlink", os.readlink(name), name]
        else:
            argv += ["--ro-bind-try", name, name]
    for name in system_files():
        argv += ["--ro-bind-try", name, name]
    for name in _MYSQL_SOCKETS:
        if name not in view.read_only:
            argv += ["--symlink", MYSQL_SOCKET_INSIDE, name]
    for name, target in USUAL_LINKS.items():
        shown = filter(None, (*view.read_only, view.project, checkout))
        if not any(is_below(path, [name]) or is_below(name, [path]) for path in shown):
            argv += ["--symlink", target, name]
    for name in etc:
        argv += ["--ro-bind", f"{STAGE}/{places.LIBRARY}/{name}", f"/etc/{name}"]
    argv += ["--ro-bind", f"{STAGE}/{places.LIBRARY}", LIBRARY_INSIDE]
    for directory in (places.TEMPORARY, places.HOME):
        argv += ["--bind", f"{STAGE}/{directory}", _INSIDE[directory]]
    argv += ["--bind", f"{STAGE}/{places.CHECKOUT}", checkout]
    argv += _host_arguments(view, checkout)  # after /tmp, where its paths may be
    for name, value in (variables or {}).items():
        argv += ["--setenv", name, value]
    return [*argv, "--remount-ro", "/", "--chdir", str(Path(checkout, start)), "--"]


def _host_arguments(view: HostView, checkout: str) -> Iterator[str]:
    if view.project:
        yield from ("--tmpfs", view.project)
    for number, name in enumerate(view.read_only):
        yield from ("--ro-bind", f"{STAGE}/{places.READ_ONLY}/{number}", name)
    for name in view.hidden:
        empty = f"{STAGE}/{places.LIBRARY}/{EMPTY}"
        if os.path.isdir(name):  # without the file `history`, `conda run` takes it for no environment
            yield from ("--tmpfs", name, "--ro-bind", empty, f"{name}/history", "--remount-ro", name)
        else:
            yield from ("--ro-bind", empty, name)
    for name in view.links:
        yield from ("--symlink", f"{checkout}/{name}", f"{view.project}/{name}")
    if view.project:
        yield from ("--remount-ro", view.project)


def _hidden_in_proc() -> Iterator[str]:
    """Arguments that make the host's part of /proc read-only, and hide what only root may read.

    It belongs to the host's root. That is who the command still is, without any privilege, if the worker
    runs as root and may not change its user.
    """
    for entry in os.scandir("/proc"):
        if entry.name.isdigit() or entry.is_symlink():  # the sandbox has its own
            continue
        mode = entry.stat().st_mode
        if entry.is_file() and not mode & 0o044:
            yield from ("--ro-bind", "/dev/null", entry.path)
        elif mode & 0o222 or (entry.is_dir() and entry.name != "sysvipc"):
            yield from ("--ro-bind-try", entry.path, entry.path)
