"""Reads all files of a snapshot: the tree of the workspace's base commit, with all changes on top.

Only objects of the repository are read, so no hook, filter or setting of it has any effect.
"""

import asyncio
import gc
import logging
import os
import weakref
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

import pygit2
from cachetools import LRUCache

from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.text.git_hosts import host_part
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.git.attributes import FILE_NAME
from codeconvoy.workers.git.contents import changed_since, open_with, read_blob
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.git.remote.partial_clones import open_with_files
from codeconvoy.workers.git.selection import attribute_files
from codeconvoy.workers.git.transport.host_pause import HostPause
from codeconvoy.workers.git.trees import Files
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.runtime.bus.forgotten import Ends
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.sandbox.content_file import ContentFile
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.places import in_pages
from codeconvoy.workers.snapshots.conversions import LFS, Conversions
from codeconvoy.workers.snapshots.file_table import Changes, FileTable, present
from codeconvoy.workers.snapshots.file_times import write_files
from codeconvoy.workers.snapshots.git_directory import make_repository, make_submodule
from codeconvoy.workers.snapshots.git_index import GitIndex
from codeconvoy.workers.snapshots.layers import Layer
from codeconvoy.workers.snapshots.lfs import MAX_POINTER_BYTES, Pointer
from codeconvoy.workers.snapshots.path_rules import can_link, can_write, collide
from codeconvoy.workers.snapshots.repositories import Submodule, WorkspaceRepositories
from codeconvoy.workers.snapshots.shared_objects import History

_KEPT = 4
"""The number of workspaces whose contents are cached."""
_SPARE = 64 * 1024**2
"""Unused contents are dropped once the cache exceeds twice the snapshot's size by this many bytes."""
_MAX_TITLES = 20
"""The subjects in a snapshot's commit. An agent pays for them whenever it reads `git log`."""
_READERS = weakref.WeakSet["Snapshots"]()
"""The readers of all roles of this process."""

logger = logging.getLogger(__name__)


class WrittenTree(NamedTuple):
    files: dict[str, os.stat_result]
    """The status of each written file."""
    template: GitIndex
    """The index from which those of later snapshots are patched."""
    index_file: bytes


@dataclass(frozen=True)
class SnapshotTree:
    """A snapshot as `git clone --recurse-submodules` would check it out."""

    number: int
    """The last change that it holds."""
    files: FileTable
    """All files of a checkout, including those of its submodules."""
    contents: ContentFile
    """The blobs of these files."""
    left_out: Files
    """The entries that are not written as files: submodules, and what git would refuse to check out."""
    repositories: WorkspaceRepositories
    history: History
    submodules: Mapping[str, Submodule]
    inherited: Conversions
    """The conversions of the tree that this one was made from. They are reused if the rules are the same."""
    missing: Mapping[str, str]
    """Submodules and LFS files whose content is unavailable, with the reason and the remedy."""
    edited: frozenset[str] = frozenset()
    """The paths in which the tree differs from the snapshot."""
    titles: tuple[str, ...] = ()
    """The subjects of the changes that have landed, the oldest first."""

    @property
    def shared(self) -> tuple[str, ...]:
        """The directories that git needs to read in a sandbox. They exist as long as this object does."""
        return (str(self.repositories.directory),)

    @property
    def clone(self) -> str:
        """The path of the user's clone; empty for a bare or remote repository."""
        return (self.repositories.source.repo.workdir or "").rstrip("/")

    @property
    def attribute_files(self) -> list[str]:
        return attribute_files(self.files.select(_may_hold_attributes))

    @property
    def project_files(self) -> ProjectFiles:
        return ProjectFiles(self.files, lambda path: self.contents.read(self.files[path].blob))

    @cached_property
    def conversions(self) -> Conversions:
        rules = {path: self.contents.read(self.files[path].blob) for path in self.attribute_files}
        return self.inherited.under(rules, self.submodules)

    @cached_property
    def committed(self) -> FileTable:
        """The entries of the snapshot's commit, in which each submodule is one entry."""
        if not self.left_out:
            return self.files
        inner = tuple(f"{path}/" for path in self.submodules)
        entries = self.files.changed(self.left_out)
        # A submodule that has replaced a folder may hold files that equal the base's.
        paths = entries if any(map(entries.base.folders.get, self.submodules)) else entries.changes
        return entries.changed({path: None for path in paths if path.startswith(inner)})

    @cached_property
    def on_disk(self) -> FileTable:
        """The files with the contents that they have in a checkout, after their conversions."""
        return self.files.changed(self.conversions.on_disk(self.files, self.contents))

    @cached_property
    def size(self) -> int:
        """Bytes of memory that all files take, in whole pages."""
        return self.on_disk.total("size", lambda path, entry: in_pages(self.length(entry)))

    def length(self, entry: Entry) -> int:
        """Return the size of an entry's content in bytes; 0 for a submodule."""
        if entry.mode is Mode.SUBMODULE:
            return 0
        return self.contents.length(entry.blob)

    def commit(self, *parents: str, subject: str = "", known_titles: int = 0) -> str:
        """Write the snapshot's files as one git commit, and return its id.

        Without `parents`, it is on top of the latest commits that people have made. By default its subject
        joins the titles of the landed changes, except for the first `known_titles`.
        """
        titles = "; ".join(self.titles[known_titles:][-_MAX_TITLES:])
        subject = f"{subject} {self.number}" if subject else titles or f"Snapshot {self.number}"
        store = self.history.store
        heads = self.history.heads
        return store.commit(self.committed, self.contents, parents or heads, subject)

    def why_refused(self, path: str) -> str:
        for other, entry in self.left_out.items():
            if path == other or collide(path, other):
                if entry.mode is Mode.SUBMODULE:
                    return f"{other!a} is a submodule, which needs a job on its own repository"
                return f"it would replace {other!a}, which can't be checked out"
        if is_normal(path):
            return ""
        return "its name is reserved by git, or is not portable"

    def write(
        self, path: Path, layer: Layer | None = None, outdated: Collection[str] = (), *, cloned_ns: int = 0
    ) -> WrittenTree:
        """Write the files and a `.git` to a directory that is empty, or shows nothing but a layer.

        The unchanged files of the base commit look older than anything built from them, unless a build cache
        holds `outdated` results of them. With `cloned_ns`, all files have that time instead.
        """
        recent = self.files if cloned_ns else {*self.committed.changes, *outdated}
        with Directory(path) as directory:
            if layer is None:
                written = write_files(directory, self.on_disk, self.contents, recent, cloned_ns)
                known = written
                template = GitIndex(self.committed, written)
                index = template.content
            else:
                # Only a written file gets a new time, and a new status in the index.
                renewed = (*outdated, *self.committed.since(layer.committed))
                changes = {
                    **self.on_disk.since(layer.files),
                    **{name: self.on_disk[name] for name in renewed if name in self.on_disk},
                }
                for name in (name for name in changes if name in layer.files):
                    directory.remove(name)
                written = write_files(directory, present(changes), self.contents, recent)
                template = layer.index
                index = layer.index.patched(self.committed, written)
                known = {name: os.lstat(path / name) for name in present(self.files.since(self.committed))}
            make_repository(directory, ".git", self.history, self.commit(), self.committed, index)
            for name, entry in self.left_out.items():
                if entry.mode is Mode.SUBMODULE and can_write(name):
                    directory.make_folder(name)
            for name, submodule in self.submodules.items():
                make_submodule(directory, name, submodule, known)
        return WrittenTree(written, template, index)

    def changed(self, changes: Changes) -> SnapshotTree:
        """Return a copy of the snapshot with `changes` applied. Their blobs must be in `contents`."""
        return replace(self, files=self.files.changed(changes), edited=self.edited.union(changes))

    def with_file(self, path: str, content: bytes) -> SnapshotTree:
        blob = blob_id(content)
        self.contents.add(blob, content)
        in_the_way = {name: None for name in self.files if collide(name, path)}
        return self.changed({**in_the_way, path: Entry(blob=blob)})


@dataclass(slots=True)
class _Known:
    """The cached contents of a workspace."""

    commit: str
    repositories: WorkspaceRepositories
    contents: ContentFile
    forgotten_at: Ends
    newest: SnapshotTree | None = None
    """The next snapshot is read as a difference from this one."""
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class Snapshots:
    """Reads snapshots. The contents of the last few workspaces are kept, so that the next one is quick."""

    def __init__(self, files: FileReader) -> None:
        self._files = files
        self._host_pause = HostPause()
        self._known = LRUCache[str, _Known](_KEPT)
        self._in_use = weakref.WeakValueDictionary[tuple[str, str], WorkspaceRepositories]()
        """The open repositories by workspace and base commit. A running sandbox can't switch to another
        directory."""
        self._opening = weakref.WeakValueDictionary[str, asyncio.Lock]()
        _READERS.add(self)

    def clear(self) -> None:
        self._known.clear()

    async def read(self, workspace: str, number: int) -> SnapshotTree:
        """Return the files after a change.

        Args:
            workspace: its name.
            number: of a change that the projection has reached; 0 for the base commit.

        Raises:
            AgentError: the workspace is not open.
            BadInput: the tree is too large, or the repository can't be read.
            Unavailable: a content is neither on the log nor in the repository.
        """
        async with self._opening.setdefault(workspace, asyncio.Lock()):
            known = await self._of(workspace)
        async with known.lock:
            newest = known.newest
            if newest is not None and number < newest.number:
                return await self._read(workspace, known, None, number)
            if newest is not None and number == newest.number and not newest.missing:
                history = await asyncio.to_thread(known.repositories.history, newest.history.heads)
                if history == newest.history:
                    return newest
            tree = await self._read(workspace, known, newest, number)
            known.newest = tree
            if tree.missing and (newest is None or tree.missing != newest.missing):
                logger.warning(
                    "checkouts of workspace %s are incomplete: %s", workspace, describe_missing(tree)
                )
            # Later reads load only what has changed since the newest snapshot: its contents stay.
            if known.contents.size > 2 * await asyncio.to_thread(lambda: tree.size) + _SPARE:
                known.contents = await asyncio.to_thread(_only, tree)
            return tree

    async def _read(
        self, workspace: str, known: _Known, older: SnapshotTree | None, number: int
    ) -> SnapshotTree:
        """Apply the changes since an older snapshot, or since the base commit."""
        repositories = known.repositories
        changes = await self._files.workspaces.changes(workspace, older.number if older else 0, number)
        heads = older.history.heads if older else (known.commit,)
        taken = [change.commit for change in changes if change.commit]
        heads, unlisted = await asyncio.to_thread(repositories.take_in, heads, taken)
        changed = changed_since({}, changes)
        files = older.committed if older else repositories.store.files
        files = files.changed({path: after for path, (_, after) in unlisted.items()})
        files = files.changed({path: file.entry for path, file in changed.items()})
        await self._load(workspace, known, present(files.changes), changed.values())
        tree = await asyncio.to_thread(_tree, known, number, files, heads)
        titles = (subject_from(change.summary) for change in changes if not change.commit)
        return replace(tree, titles=(*(older.titles if older else ()), *filter(None, titles)))

    async def _of(self, workspace: str) -> _Known:
        """Return the cache entry of a workspace. A new entry holds only the base commit."""
        view = await self._files.workspaces.view(workspace)
        if view is None:
            raise AgentError(f"workspace {workspace!r} is not open", retryable=True)
        forgotten_at = await self._files.workspaces.forgotten_at(workspace)
        known = self._known.pop(workspace, None)
        if known is not None and not known.repositories.is_on_disk:
            known = None
        if known is None or known.commit != view.base.commit or known.forgotten_at != forgotten_at:
            base = view.base
            cache = self._files.cache

            def begin() -> _Known:
                repository = self._in_use.get((workspace, base.commit))
                if repository is None or not repository.is_on_disk:
                    source = open_base(base, cache)
                    repository = WorkspaceRepositories(
                        source, base.ref, cache, self._files.submodule_hosts, workspace
                    )
                return _Known(base.commit, repository, repository.new_contents(), forgotten_at)

            with self._host_pause.obeying(host_part(base.repository)):
                known = await asyncio.to_thread(begin)
            self._in_use[workspace, base.commit] = known.repositories
        self._known[workspace] = known
        return known

    async def _load(
        self, workspace: str, known: _Known, files: Mapping[str, Entry], changed: Iterable[SeenFile]
    ) -> None:
        """Make sure that the contents of these files are kept: from the log, or else from the repository."""
        missing = [file for file in changed if file.entry and file.entry.blob not in known.contents]
        for file in await self._files.workspaces.contents(workspace, missing):
            if file.content is not None and file.entry is not None:
                known.contents.add(file.entry.blob, file.content)
        wanted = await asyncio.to_thread(_copy_blobs, known.repositories.store.repo, files, known.contents)
        if not wanted:
            return
        # A large commit is taken in by several changes, and only the last one names it.
        view = await self._files.workspaces.view(workspace)
        if view is None:
            raise Unavailable("projection", "it was lost, and is being rebuilt", "Wait a moment")
        repo = await open_with(self._files.workspaces, workspace, wanted, view.base, self._files.cache)

        def load() -> None:
            for blob in wanted:
                known.contents.add(blob, read_blob(repo, blob))

        await asyncio.to_thread(load)


def release_snapshots() -> None:
    """Drop the cached workspaces of this process. Their stores leave the disk once no task uses them."""
    for reader in _READERS:
        reader.clear()
    gc.collect()  # an idle process may never collect the cycles that still hold a store


def read_commit(
    repository: str, ref: str, cache: Path, submodule_hosts: tuple[str, ...] = ()
) -> SnapshotTree:
    """Read the snapshot that a new workspace at this ref would begin with.

    Raises:
        BadInput: the tree is too large, or the repository can't be read.
        Unavailable: a remote can't be reached.
    """
    source = open_with_files(repository, ref, cache)
    return read_base(WorkspaceRepositories(source, ref, cache, submodule_hosts))


def read_base(repositories: WorkspaceRepositories) -> SnapshotTree:
    """Return the snapshot of the base commit of `repositories`, without any landed change."""
    source = repositories.source
    known = _Known(source.commit, repositories, repositories.new_contents(), forgotten_at={})
    return _tree(known, 0, repositories.store.files, (source.commit,))


def describe_missing(tree: SnapshotTree) -> str:
    """Name the content that a checkout lacks: a line for each reason."""
    paths: dict[str, list[str]] = {}
    for path, reason in sorted(tree.missing.items()):
        paths.setdefault(reason, []).append(path)
    lines = []
    for reason, (first, *more) in paths.items():
        others = f" and {len(more)} more" if more else ""
        lines.append(f"{first!a}{others}: {reason}")
    return "\n".join(lines)


def _copy_blobs(repo: pygit2.Repository, files: Files, contents: ContentFile) -> set[str]:
    """Add the blobs of these files to the contents. Returns those that the repository lacks."""
    lacking: set[str] = set()
    for entry in files.values():
        if entry.mode is not Mode.SUBMODULE and entry.blob not in contents:
            if isinstance(blob := repo.get(entry.blob), pygit2.Blob):
                contents.add(entry.blob, blob.data)
            else:
                lacking.add(entry.blob)
    return lacking


def _tree(known: _Known, number: int, committed: FileTable, heads: tuple[str, ...]) -> SnapshotTree:
    """Add history, submodules and LFS content to the entries of a snapshot."""
    repositories = known.repositories
    contents = known.contents
    submodules = repositories.submodules(committed)
    entries = committed
    for folder, submodule in submodules.found.items():
        store = submodule.history.store
        _copy_blobs(store.repo, store.files, contents)
        entries = entries.changed({f"{folder}/{path}": entry for path, entry in store.files.items()})
    unusual = entries.select(_is_unusual)
    left_out = {path: entry for path, entry in unusual.items() if not _is_file(path, entry, contents)}
    files = entries.changed(dict.fromkeys(left_out))
    inherited = known.newest.conversions if known.newest else Conversions(repositories.lfs)
    tree = SnapshotTree(
        number=number,
        files=files,
        contents=contents,
        left_out=left_out,
        repositories=repositories,
        history=repositories.history(heads),
        submodules=submodules.found,
        inherited=inherited,
        missing={},
    )
    pointers = {
        path: pointer
        for path, how in tree.conversions.find(files).items()
        if how.driver == LFS and contents.length(files[path].blob) < MAX_POINTER_BYTES
        if (pointer := Pointer.parse(contents.read(files[path].blob)))
    }
    missing = submodules.missing | repositories.copy_lfs(pointers, submodules.found)
    return replace(tree, inherited=tree.conversions, missing=missing)


def _may_hold_attributes(path: str, entry: Entry) -> bool:
    return path.endswith(FILE_NAME)


def _is_unusual(path: str, entry: Entry) -> bool:
    return entry.mode in (Mode.SUBMODULE, Mode.SYMLINK) or not can_write(path)


def _is_file(path: str, entry: Entry, contents: ContentFile) -> bool:
    if entry.mode is Mode.SUBMODULE or not can_write(path):
        return False
    return entry.mode is not Mode.SYMLINK or can_link(contents.read(entry.blob))


def _only(tree: SnapshotTree) -> ContentFile:
    """Keep only the contents of one snapshot."""
    contents = tree.repositories.new_contents()
    for entry in present(tree.files.changes).values():
        contents.add(entry.blob, tree.contents.read(entry.blob))
    return contents
