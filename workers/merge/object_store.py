"""A bare git repository whose objects live in memory: libgit2 merges objects of a repository.

Its directory holds only what libgit2 insists on, and an `info/attributes` that outranks every other: a user's
own `* merge=union` in ~/.config/git/attributes would otherwise decide merges here.
"""

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import pygit2
from pygit2 import IndexEntry, Oid
from pygit2.enums import DiffOption, FileMode, MergeFlag, ObjectType

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id

GIT_MODES = {
    Mode.FILE: FileMode.BLOB,
    Mode.EXECUTABLE: FileMode.BLOB_EXECUTABLE,
    Mode.SYMLINK: FileMode.LINK,
    Mode.SUBMODULE: FileMode.COMMIT,
}
CONTEXT_LINES = 3
"""The unchanged lines around each change of a patch, as in git."""
ENTRY_MODES = {number: mode for mode, number in GIT_MODES.items()}

type Tree = Mapping[str, Entry]
"""Files by path."""


class ObjectStore:
    """An in-memory git repository to build, compare and merge trees in. `object_store()` makes one."""

    def __init__(self, directory: Path) -> None:
        self._objects = _Objects()
        odb = pygit2.Odb()
        odb.add_backend(self._objects, 1)
        self._repository = pygit2.Repository(directory)
        self._repository.set_odb(odb)

    def add(self, content: bytes) -> Oid:
        return self._repository.create_blob(content)

    def content(self, blob: str) -> bytes:
        return self._objects.held[Oid(hex=blob).raw][1]

    def tree(self, files: Tree) -> Oid:
        index = pygit2.Index()
        for path, entry in files.items():
            oid = Oid(hex=entry.blob)
            if entry.mode is not Mode.SUBMODULE:
                self._objects.promised.add(oid.raw)
            index.add(IndexEntry(path, oid, GIT_MODES[entry.mode]))
        return index.write_tree(self._repository)

    def merge(self, trees: Sequence[Oid]) -> pygit2.Index:
        """git's merge, which follows renamed files, of three trees: base, ours, theirs."""
        base, ours, theirs = trees
        return self._repository.merge_trees(base, ours, theirs, flags=MergeFlag.FIND_RENAMES)

    def renames(self, base: Oid, side: Oid) -> Mapping[str, str]:
        """Return the former paths of the files that a side has renamed, by their new paths."""
        return {
            delta.new_file.path: delta.old_file.path
            for delta in self.diff(base, side).deltas
            if delta.status is pygit2.enums.DeltaStatus.RENAMED
        }

    def patch(self, base: Oid, side: Oid, *, with_binary: bool = True, context: int = CONTEXT_LINES) -> bytes:
        """Return a side's changes as `git diff` prints them. The contents of both trees must be held."""
        return b"".join(
            patch.data for patch in self.diff(base, side, with_binary, context) if patch is not None
        )

    def diff(
        self, base: Oid, side: Oid, with_binary: bool = True, context: int = CONTEXT_LINES
    ) -> pygit2.Diff:
        trees = [self._repository[oid].peel(pygit2.Tree) for oid in (base, side)]
        flags = DiffOption.SHOW_BINARY if with_binary else DiffOption.NORMAL
        diff = trees[0].diff_to_tree(trees[1], flags=flags, context_lines=context)
        diff.find_similar()
        return diff


def entry_of(entry: IndexEntry) -> Entry:
    return Entry(blob=str(entry.id), mode=ENTRY_MODES[entry.mode])


def file_entry(content: bytes) -> Entry:
    return Entry(blob=blob_id(content))


@contextmanager
def object_store() -> Iterator[ObjectStore]:
    with tempfile.TemporaryDirectory(prefix="convoy-merge-") as name:
        directory = Path(name)
        for part in ("objects", "refs", "info"):
            (directory / part).mkdir()
        (directory / "HEAD").write_text("ref: refs/heads/main\n")
        # Else its parent is taken for a work tree, and refused if it belongs to another user.
        (directory / "config").write_text("[core]\n\tbare = true\n")
        (directory / "info" / "attributes").write_text("* merge\n")
        yield ObjectStore(directory)


class _Objects(pygit2.OdbBackend):
    """A git object database in a dict. libgit2 calls these; a KeyError is its "not found"."""

    def __init__(self) -> None:
        super().__init__()
        self.held: dict[bytes, tuple[int, bytes]] = {}
        """Type and bytes, by id."""
        self.promised: set[bytes] = set()
        """Blobs that trees may name, held or not."""

    def read_cb(self, oid: Oid) -> tuple[int, bytes]:
        return self.held[oid.raw]

    def read_header_cb(self, oid: Oid) -> tuple[int, int]:
        if oid.raw in self.promised and oid.raw not in self.held:
            return ObjectType.BLOB, 0
        kind, data = self.held[oid.raw]
        return kind, len(data)

    def read_prefix_cb(self, oid: Oid) -> tuple[int, bytes, Oid]:
        """Read as `read_cb` does: objects are always looked up by their whole id."""
        return *self.held[oid.raw], oid

    def write_cb(self, oid: Oid, data: bytes, kind: int) -> None:
        self.held[oid.raw] = kind, bytes(data)

    def exists_cb(self, oid: Oid) -> bool:
        return oid.raw in self.held

    def refresh_cb(self) -> None:
        """Do nothing: the store has no cache to refresh."""
