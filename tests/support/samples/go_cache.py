"""Compiles the part of Go's standard library that every `go test` needs, once for all tests."""

import fcntl
import os
import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.servers.services import jar_cache


@cache
def go_cache() -> Path:
    """Return a build cache in which an empty package was tested. It serves commands with CGO_ENABLED=0."""
    folder = jar_cache() / "go-build"
    folder.mkdir(parents=True, exist_ok=True)
    environment = os.environ | {"GOCACHE": str(folder), "CGO_ENABLED": "0"}
    with TemporaryDirectory() as module, folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # or two test processes would both compile it
        Path(module, "go.mod").write_text("module empty.invalid/m\n")
        Path(module, "m_test.go").write_text("package m\n")
        subprocess.run(["go", "test", "."], cwd=module, env=environment, check=True, umask=0o022)
    return folder
