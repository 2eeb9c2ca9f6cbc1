"""Lets `pip install` work in a sandbox, although the user's Python packages are read-only there.

The sandbox's home gets a virtual environment and a user site of its own. Each takes new packages, and
imports the others from the user's.
"""

import contextlib
import csv
import json
import os
from collections.abc import Collection, Iterator
from pathlib import Path
from urllib.parse import unquote

from codeconvoy.schemas.events import Mode
from codeconvoy.workers.sandbox.toolchains.programs import interpreter_of, is_below, matching

ENVIRONMENT = ".local/share/codeconvoy/venv"
"""The writable virtual environment, below the sandbox's home."""
SITE_PACKAGES = "lib/*/site-packages"
ACTIVATION_SCRIPTS = ("bin/activate", "bin/activate.*", "bin/preactivate", "bin/postactivate")
"""Globs of a virtual environment's activation scripts, in which users may export secrets.

A sandbox does not need them, since its environment is already active.
"""

type HomeFile = tuple[str, bytes, Mode]
"""Path below the home, content, and mode."""


def extend_environment(activated: Path, home: str, project: str) -> Iterator[HomeFile]:
    """Yield the files of a virtual environment that extends the activated one.

    Args:
        activated: the user's virtual environment.
        home: the sandbox's home, as its programs see it.
        project: the user's clone of the repository, if there is one.
    """
    for configuration in matching(activated, ["pyvenv.cfg"]):
        yield f"{ENVIRONMENT}/pyvenv.cfg", configuration.read_bytes(), Mode.FILE
    yield from import_packages(activated, ENVIRONMENT, home, project)
    yield f"{ENVIRONMENT}/bin/activate", b"", Mode.FILE
    for program in matching(activated, ["bin/*"]):
        path = f"{ENVIRONMENT}/bin/{program.name}"
        if interpreter_of(program):
            old = os.fsencode(f"{activated}/bin/python")
            new = os.fsencode(f"{home}/{ENVIRONMENT}/bin/python")
            if old in (script := program.read_bytes()):
                yield path, script.replace(old, new), Mode.EXECUTABLE
        elif program.name.startswith(("python", "pypy")):
            yield path, os.fsencode(program.resolve()), Mode.SYMLINK


def import_packages(prefix: Path, into: str, home: str, project: str) -> Iterator[HomeFile]:
    """Yield `.pth` files that let the sandbox's Python import the packages installed in the user's `prefix`.

    The files go to the prefix `into`, below the sandbox's home. A copy of the project from `pip install .` is
    left out, since a check would test that copy instead of the agent's edits.
    """
    for packages in matching(prefix, [SITE_PACKAGES]):
        own = f"{into}/{packages.relative_to(prefix)}"
        imported = str(packages)
        if copied := _find_copied(packages, project):
            imported = f"{home}/{own}-inherited"
            for path in _list_others(packages, copied):
                yield f"{own}-inherited/{path.relative_to(packages)}", os.fsencode(path), Mode.SYMLINK
        # Python reads these files in the order of their names, and new packages must come first.
        yield f"{own}/zz_codeconvoy.pth", f"import site; site.addsitedir({imported!a})\n".encode(), Mode.FILE


def _find_copied(packages: Path, project: str) -> set[Path]:
    """Return the files that were installed from a folder of the project (PEP 610), and their parents."""
    files: list[Path] = []
    for record in matching(packages, ["*.dist-info/direct_url.json"]) if project else ():
        with contextlib.suppress(OSError, ValueError, KeyError):  # damaged, or not installed from a folder
            origin = json.loads(record.read_bytes())
            source = os.path.realpath(unquote(origin["url"].removeprefix("file://")))
            if not origin["dir_info"].get("editable") and is_below(source, [project]):
                rows = csv.reader(record.with_name("RECORD").read_text(encoding="utf-8").splitlines())
                files += [packages / row[0] for row in rows if row]
    return {path for file in files for path in (file, *file.parents)}


def _list_others(folder: Path, copied: Collection[Path]) -> Iterator[Path]:
    """Yield the outermost paths without a copied file. A namespace package holds several distributions."""
    for path in matching(folder, ["*"]):
        if path.name != "__pycache__":
            yield from _list_others(path, copied) if path in copied else [path]
