"""Builds the PATH of a test: the basic tools, the project's Python, and the programs of its needs.

A test with a missing marker then fails on every machine, and not only on one that lacks the program.
"""

import atexit
import functools
import hashlib
import os
import shutil
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from codeconvoy.workers.machine.operating_system import LIBRARY_INSIDE
from tests.support.runner.needs import NEEDS, OUTSIDE, TOOLS

BASIC_TOOLS = """
    [ awk base64 basename bash cat chgrp chmod chown cksum cmp comm cp cut date dd df diff dirname du echo env
    expr false find flock getconf getent git git-receive-pack git-upload-pack grep gunzip gzip head hostname
    id install kill ldd ln ls make md5sum mkdir mkfifo mknod mktemp mount mv nice nl nohup nproc od paste
    printenv printf pwd readlink realpath rev rm rmdir sed seq setpriv setsid sh sha1sum sha256sum sleep sort
    split stat stty sync tac tail tar tee test timeout touch tr true truncate tty umount uname uniq unlink
    unshare wc which whoami xargs yes
"""
"""git, make, and what every Linux system has."""

_FULL_PATH = "CONVOY_TEST_FULL_PATH"
"""Holds the developer's own PATH, for the workers of xdist and for a pytest that a test starts."""
_REFUSAL = ".undeclared"
_REFUSE = '#!/bin/sh\necho "${0##*/}: not found. The test has no marker for this program" >&2\nexit 127\n'


def find_program(name: str) -> str | None:
    """Return the path of a program on this machine, whichever needs the current test has."""
    own = os.environ.setdefault(_FULL_PATH, os.environ["PATH"])
    # Debian keeps the servers of PostgreSQL and MariaDB off the PATH.
    postgres = sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    return shutil.which(
        name, path=os.pathsep.join(map(str, (own, TOOLS, *postgres, os.defpath, "/usr/sbin")))
    )


@functools.cache
def missing_programs(needs: frozenset[str]) -> list[str]:
    """Return the programs of these needs that are not installed."""
    return sorted({name for need in needs for name in NEEDS[need].programs.split() if not find_program(name)})


def search_path(needs: frozenset[str] = frozenset()) -> str:
    """Return the PATH of a test with these needs."""
    return f"{program_folder(needs)}{os.pathsep}{Path(sys.executable).parent}"


@functools.cache
def program_folder(needs: frozenset[str]) -> Path:
    """Return a folder with a link to each program that a test with these needs may run.

    A sandbox shows /usr, and ends its PATH with /usr/bin. So each other outside program gets a link, too. It
    leads through a directory that only a sandbox has: outside it is dangling, and inside it hides the
    system's program behind a script that fails.
    """
    allowed = {*BASIC_TOOLS.split(), *_programs_of(needs)}
    links = {name: os.path.abspath(found) for name in sorted(allowed) if (found := find_program(name))}
    if "newest-git" in links:
        links["git"] = os.path.realpath(links.pop("newest-git"))
    hidden = sorted(_programs_of(OUTSIDE) - allowed)
    folder = _parent() / hashlib.sha256(repr((links, hidden, _REFUSE)).encode()).hexdigest()[:12] / "bin"
    if not folder.exists():
        _create(folder, links | dict.fromkeys(hidden, f"{LIBRARY_INSIDE}/..{folder}/{_REFUSAL}"))
    return folder


def _programs_of(needs: Iterable[str]) -> set[str]:
    return {name for need in needs for name in f"{NEEDS[need].programs} {NEEDS[need].companions}".split()}


@functools.cache
def _parent() -> Path:
    """Return the directory for the folders: in the virtual environment, which every sandbox shows."""
    if sys.prefix != sys.base_prefix and os.access(sys.prefix, os.W_OK):
        return Path(sys.prefix) / "test-programs"
    temporary = tempfile.mkdtemp(prefix="convoy-programs-")
    atexit.register(shutil.rmtree, temporary, ignore_errors=True)
    return Path(temporary)


def _create(folder: Path, links: dict[str, str]) -> None:
    """Create a folder of links in one step, since several processes may want the same one."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    draft = Path(tempfile.mkdtemp(dir=folder.parent))
    for name, target in links.items():
        (draft / name).symlink_to(target)
    (draft / _REFUSAL).write_text(_REFUSE)
    for path in (draft / _REFUSAL, draft, *folder.parents[:2]):
        path.chmod(0o755)  # a root worker runs commands as nobody
    try:
        draft.rename(folder)
    except OSError:
        shutil.rmtree(draft)
        if not folder.exists():
            raise
