"""Lets `pip install` work in a sandbox, although the user's Python packages are read-only there.

The sandbox's home gets a virtual environment and a user site of its own. Each takes new packages, and
imports the others from the user's.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from codeconvoy.schemas.events import Mode
from codeconvoy.workers.toolchains.programs import interpreter_of, matching

ENVIRONMENT = ".local/share/codeconvoy/venv"
"""The writable virtual environment, below the sandbox's home."""

HomeFile = tuple[str, bytes, Mode]
"""Path below the home, content, and mode."""


def extend_environment(activated: Path, home: str) -> Iterator[HomeFile]:
    """Yield the files of a virtual environment that extends the activated one.

    Args:
        activated: the user's virtual environment.
        home: the sandbox's home, as its programs see it.
    """
    for configuration in matching(activated, ["pyvenv.cfg"]):
        yield f"{ENVIRONMENT}/pyvenv.cfg", configuration.read_bytes(), Mode.FILE
    yield from import_packages(activated, ENVIRONMENT)
    for program in matching(activated, ["bin/*"]):
        path = f"{ENVIRONMENT}/bin/{program.name}"
        if interpreter_of(program):
            old, new = os.fsencode(f"{activated}/bin/python"), os.fsencode(f"{home}/{ENVIRONMENT}/bin/python")
            if old in (script := program.read_bytes()):
                yield path, script.replace(old, new), Mode.EXECUTABLE
        elif program.name.startswith(("python", "pypy")):
            yield path, os.fsencode(program.resolve()), Mode.SYMLINK


def import_packages(prefix: Path, into: str) -> Iterator[HomeFile]:
    """Yield the `.pth` files by which a prefix below the sandbox's home imports the packages of another."""
    for packages in matching(prefix, ["lib/*/site-packages"]):
        # Python reads these files in the order of their names, and new packages must come first.
        path = f"{into}/{packages.relative_to(prefix)}/zz_codeconvoy.pth"
        yield path, f"import site; site.addsitedir({str(packages)!a})\n".encode(), Mode.FILE
