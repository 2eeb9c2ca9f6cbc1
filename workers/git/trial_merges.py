"""Merges in memory with libgit2, without opening a repository's index.

libgit2 opens the index to look up attributes, and can read neither a sparse nor a split one. So each merge
runs in a temporary repository that has the objects and the attributes of the real one, and no index.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pygit2
from pygit2 import Oid
from pygit2.enums import MergeFavor, RepositoryOpenFlag

from codeconvoy.workers.git.source import borrowed_objects, common_directory


def merge_trees(
    repo: pygit2.Repository, base: pygit2.Tree, ours: pygit2.Tree, theirs: pygit2.Tree
) -> pygit2.Index:
    """Return the files of a three-way merge, and any conflicts. Merged contents are added to `repo`."""
    with _without_index(repo) as scratch:
        return scratch.merge_trees(base.id, ours.id, theirs.id)


def merge_commits(
    repo: pygit2.Repository, ours: str, theirs: str, favor: MergeFavor = MergeFavor.NORMAL
) -> pygit2.Index:
    """Return the files of a merge of two commits, and any conflicts."""
    with _without_index(repo) as scratch:
        return scratch.merge_commits(Oid(hex=ours), Oid(hex=theirs), favor=favor)


@contextmanager
def _without_index(repo: pygit2.Repository) -> Iterator[pygit2.Repository]:
    with TemporaryDirectory(prefix="convoy-merge-") as name:
        directory = Path(name)
        common = common_directory(repo)
        for folder in ("refs", "info"):
            (directory / folder).mkdir()
        (directory / "HEAD").write_text("ref: refs/heads/main\n")
        for shared in ("objects", "shallow", "info/attributes"):
            if (common / shared).exists():
                (directory / shared).symlink_to(common / shared)
        scratch = pygit2.Repository(name, RepositoryOpenFlag.BARE)
        for objects in borrowed_objects(repo):
            scratch.odb.add_disk_alternate(str(objects))
        if repo.workdir:
            scratch.workdir = repo.workdir  # for attributes such as `merge=union`
        try:
            yield scratch
        finally:
            scratch.free()  # its cache would stay until the garbage collector finds it
