"""Merges in memory with libgit2, without opening a repository's index.

libgit2 opens the index to look up attributes, and can read neither a sparse nor a split one. So each merge
runs in a temporary repository that has the objects and the attributes of the real one, and no index.
"""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import pygit2
from pygit2 import Oid
from pygit2.enums import MergeFavor, RepositoryOpenFlag

from codeconvoy.workers.git.history_cache import init_bare
from codeconvoy.workers.git.source import common_directory


def merge_trees(
    repo: pygit2.Repository, base: pygit2.Tree, ours: pygit2.Tree, theirs: pygit2.Tree
) -> pygit2.Index:
    """Return the files of a three-way merge, and any conflicts. Merged contents are added to `repo`."""
    with _without_index(repo) as scratch:
        return scratch.merge_trees(base.id, ours.id, theirs.id)


def merge_commits(
    repo: pygit2.Repository, ours: str, theirs: str, favor: MergeFavor = MergeFavor.NORMAL
) -> pygit2.Index:
    """Do what `merge_trees` does, with the merge base of two commits."""
    with _without_index(repo) as scratch:
        return scratch.merge_commits(Oid(hex=ours), Oid(hex=theirs), favor=favor)


@contextmanager
def _without_index(repo: pygit2.Repository) -> Iterator[pygit2.Repository]:
    with TemporaryDirectory(prefix="convoy-merge-") as name:
        directory = Path(name)
        init_bare(directory)
        (directory / "info").mkdir()
        for file in ("shallow", "info/attributes"):
            with suppress(FileNotFoundError):
                shutil.copyfile(common_directory(repo) / file, directory / file)
        scratch = pygit2.Repository(name, RepositoryOpenFlag.BARE)
        objects = pygit2.Odb()
        objects.add_backend(_ObjectsOf(repo), 1)
        scratch.set_odb(objects)
        if repo.workdir:
            scratch.workdir = repo.workdir  # for attributes such as `merge=union`
        yield scratch


class _ObjectsOf(pygit2.OdbBackend):
    """Passes reads and writes on to a repository. Unlike an alternate, it sees the objects that one borrows.

    libgit2 calls these methods, and takes a KeyError for "not found".
    """

    def __init__(self, repo: pygit2.Repository) -> None:
        super().__init__()
        self._objects = repo.odb

    def read_cb(self, oid: Oid) -> tuple[int, bytes]:
        return self._objects.read(oid)

    def read_header_cb(self, oid: Oid) -> tuple[int, int]:
        return self._objects.read_header(oid)

    def read_prefix_cb(self, oid: Oid) -> tuple[int, bytes, Oid]:
        """Read as `read_cb` does: objects are always looked up by their whole id."""
        return *self._objects.read(oid), oid

    def write_cb(self, oid: Oid, data: bytes, kind: int) -> None:
        self._objects.write(kind, data)

    def exists_cb(self, oid: Oid) -> bool:
        return oid in self._objects

    def refresh_cb(self) -> None:
        """Do nothing: the repository refreshes itself when it misses an object."""
