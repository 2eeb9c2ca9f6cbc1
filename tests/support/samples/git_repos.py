"""Makes temporary repositories with the git command, for tests."""

import os
import subprocess
from collections.abc import Iterable, Mapping
from io import BytesIO
from pathlib import Path


def git(directory: Path, *arguments: str) -> str:
    """What the git command prints, run apart from any configuration of the machine."""
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(directory),
        "GIT_CONFIG_NOSYSTEM": "1",
        "GIT_AUTHOR_NAME": "Ann",
        "GIT_AUTHOR_EMAIL": "ann@example.org",
        "GIT_COMMITTER_NAME": "Ann",
        "GIT_COMMITTER_EMAIL": "ann@example.org",
    }
    done = subprocess.run(
        ["git", *arguments], cwd=directory, env=environment, capture_output=True, check=False
    )
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode("utf-8", "surrogateescape").strip()


def repository(directory: Path, files: Mapping[str, bytes], *, bare: bool = False) -> Path:
    """A repository with one commit on `main` that holds these files."""
    directory.mkdir(parents=True)
    git(directory, "init", "--quiet", "--template=", "--initial-branch=main")
    commit(directory, files)
    if bare:
        git(directory, "clone", "--quiet", "--template=", "--bare", ".", f"{directory}.git")
        return Path(f"{directory}.git")
    return directory


def commit(directory: Path, files: Mapping[str, bytes | None], message: str = "change") -> str:
    """One more commit of a work tree, in which these files are so (None: gone). Gives its id."""
    for path, content in files.items():
        target = directory / path
        if content is None:
            target.unlink()
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content)
    git(directory, "add", "--all")
    git(directory, "commit", "--quiet", "--allow-empty", "-m", message)
    return git(directory, "rev-parse", "HEAD")


def tree_of(directory: Path, ref: str) -> dict[str, tuple[str, bytes]]:
    """Mode and content of every file of a commit, as the git command sees them."""
    listed = [line.split("\t", 1) for line in git(directory, "ls-tree", "-r", "-z", ref).split("\0") if line]
    about = {path: line.split() for line, path in listed}
    blobs = contents_of(directory, {oid for _, kind, oid in about.values() if kind == "blob"})
    return {path: (mode, blobs.get(oid, b"")) for path, (mode, _, oid) in about.items()}


def contents_of(directory: Path, oids: Iterable[str]) -> dict[str, bytes]:
    """The blobs with these ids, read by one process."""
    asked = "".join(f"{oid}\n" for oid in oids).encode()
    argv = ["git", "cat-file", "--batch"]
    answer = BytesIO(subprocess.run(argv, cwd=directory, input=asked, capture_output=True, check=True).stdout)
    found = {}
    while header := answer.readline().split():
        oid, _, size = header
        found[oid.decode()] = answer.read(int(size))
        answer.read(1)  # The end of its line.
    return found
