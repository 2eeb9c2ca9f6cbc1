"""Names the build of codeconvoy that is installed.

Several commits share a version, and an image is built without git. So the name is derived from the files: it
is the same for a clone, a wheel and an image of one commit.
"""

import os
from collections.abc import Iterator
from functools import cache
from hashlib import sha256
from importlib.metadata import version
from pathlib import Path

from codeconvoy import orchestrator, schemas, workers

_SUFFIXES = (".py", ".toml", ".avsc", ".lock", ".html", ".css", ".js")


@cache
def build_name() -> str:
    """Return the version number with a digest of the source, such as `0.2.0+5c1e09ab77d2`."""
    digest = sha256()
    for path in source_files():
        digest.update(sha256(Path(path).read_bytes()).digest())
    return f"{version('codeconvoy')}+{digest.hexdigest()[:12]}"


def source_files() -> Iterator[str]:
    """Yield the paths of the installed source files, in an order that is the same on every machine."""
    for top in (*schemas.__path__, *workers.__path__, *orchestrator.__path__):
        for folder, below, names in os.walk(top):
            below[:] = sorted(name for name in below if name != "__pycache__")
            for name in sorted(names):
                if name.endswith(_SUFFIXES) and not name.startswith("."):  # editors leave hidden files
                    yield f"{folder}/{name}"
