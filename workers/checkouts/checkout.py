"""A directory that holds a snapshot, and what a program makes of it.

The program may do what it likes in there, also to `.git`: nothing here relies on it.
"""

import asyncio
import os
import shutil
import stat
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, Protocol

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.workers.checkouts.blob_reader import BlobReader
from codeconvoy.workers.checkouts.git_directory import (
    current_branch,
    detached_at,
    make_submodule,
    move_repository,
)
from codeconvoy.workers.checkouts.git_index import IndexChanges
from codeconvoy.workers.checkouts.listing import Listing, list_files
from codeconvoy.workers.checkouts.overlay import Overlay
from codeconvoy.workers.checkouts.own_commits import MOVED_COMMITS
from codeconvoy.workers.checkouts.replacement import replace_files
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.checkouts.update import FileChange, Move, plan_move, with_edits
from codeconvoy.workers.sandbox.access_times import TICK_SECONDS, Reads, records_reads
from codeconvoy.workers.sandbox.directory import Directory, give

TOO_LARGE = f"all edits together are over {MAX_PROPOSAL_BYTES} bytes"
_ATTEMPTS = 3
"""To move while the program changes the same files."""


@dataclass(frozen=True, slots=True)
class Collected:
    """What a program has made of its checkout."""

    snapshot: int
    """The last change that the checkout holds."""
    edits: tuple[FileChange, ...]
    """As `git add --all` would find them: without ignored files."""
    reads: Mapping[str, int]
    """Files that it has opened one by one and not edited, each with the snapshot that it was read in. If the
    file system doesn't record reads, all files."""
    searched: frozenset[str]
    """Files that were only read together with many others."""
    left_out: Mapping[str, str]
    """Files that can't be proposed, with the reason. If that is `TOO_LARGE`, the edits are not whole."""


@dataclass(frozen=True, slots=True)
class Moved:
    """What was done to bring a checkout to a newer snapshot."""

    snapshot: int
    """The last change that the checkout holds now."""
    updated: tuple[str, ...] = ()
    """Files that are as others have left them: the program had not edited them."""
    merged: tuple[str, ...] = ()
    """Files that hold edits of both sides."""
    conflicts: Mapping[str, str] = field(default_factory=dict)
    """Files that both sides have changed and git can't merge, with the reason. They hold conflict markers. If
    these were not wanted, they are as the program has left them, and the checkout went no further."""


class Newer(Protocol):
    """Reads newer snapshots of a checkout's workspace."""

    async def read(self, number: int) -> SnapshotTree:
        """The files after a change."""
        ...

    async def labels(self, since: int, number: int) -> Mapping[str, str]:
        """What the last change of each file was for, by path, of those after `since`."""
        ...


class _Stamp(NamedTuple):
    """What the file system told of a file that held what the snapshot does."""

    inode: int
    changed_ns: int


class _Edits(NamedTuple):
    """How the files differ from the snapshot."""

    changes: tuple[FileChange, ...]
    left_out: Mapping[str, str]
    """Files that can't be proposed, with the reason."""


class Checkout:
    """Made by `Checkouts.open`. The directory is the caller's to remove."""

    def __init__(self, path: Path, tree: SnapshotTree, newer: Newer, overlay: Overlay | None = None) -> None:
        """Write the files of a snapshot, and a git repository, to an empty directory.

        Args:
            path: the directory. Beside it another one is made for files that are about to be replaced.
            tree: the snapshot.
            newer: reads newer snapshots.
            overlay: what is mounted at the directory. Only the difference from its layer is written.
        """
        self.path, self._tree, self._newer, self._overlay = path, tree, newer, overlay
        self.secrets = SharedSecrets(tree)
        """What must not be among the edits. The caller replaces it if the sandbox has shared files."""
        are_recorded = records_reads(path, time.time_ns())
        written, self._template, index = tree.write(path, overlay.layer if overlay else None)
        self._commit = tree.commit()
        self._index = IndexChanges(tree.committed, index)
        self._reads = Reads(are_recorded)
        self._reads.watch(written)
        self._generated: dict[str, _Stamp] = {}
        """Files that `prepare` has made and that git doesn't ignore."""
        if overlay is not None:
            overlay.record_reads()
            found = self._list().files
            written = {name: about for name, about in found.items() if name in tree.files}
            self._note_generated(found, written)
        time.sleep(TICK_SECONDS)  # whatever is changed from now on has another time
        self._stamps = {name: _Stamp(about.st_ino, about.st_ctime_ns) for name, about in written.items()}

    @property
    def snapshot(self) -> int:
        """The last change that it holds."""
        return self._tree.number

    @property
    def tree(self) -> SnapshotTree:
        """The files of that snapshot."""
        return self._tree

    def content_of(self, path: str) -> bytes | None:
        """What a file holds in the snapshot; None: no such file."""
        entry = self._tree.files.get(path)
        return None if entry is None else self._tree.contents.read(entry.blob)

    async def collect(self, limit: int = MAX_PROPOSAL_BYTES) -> Collected:
        """What the program has made of the checkout until now, with up to `limit` bytes of contents.

        Call it now and then while the program works: a later search hides that a file was opened by itself.

        Raises:
            AgentError: it has made too many files.
        """
        return await asyncio.to_thread(self._collect, limit)

    async def move_to(self, number: int, *, with_markers: bool = False) -> Moved:
        """Bring the checkout to a newer snapshot, with the program's edits on top.

        Files that the program has not edited are replaced, the others are merged. That happens by whole
        changes: if there is a conflict, the checkout goes as far as there is none. Nothing is done if the
        program changes the same files at the same time; then try again later.

        Args:
            number: the last change that the snapshot holds.
            with_markers: go the whole way, and write git's conflict markers. For a program that doesn't run.

        Raises:
            AgentError: the program has made too many files, or has filled its disk.
            Unavailable: the snapshot can't be read.
        """
        with Directory(self.path) as directory:
            # The old files would be taken for edits, and the way back would drop the changes of others.
            if not with_markers and detached_at(directory, self._tree.history):
                return Moved(self.snapshot)
        for _ in range(_ATTEMPTS):
            moved = await self._try_to_move(number, with_markers=with_markers)
            if moved is not None:
                return moved
        return Moved(self.snapshot)

    async def add_generated(self, write: Callable[[], Awaitable[None]]) -> None:
        """Let `write` add files that are no edits, unless the program changes them or adds them to git."""
        before = await asyncio.to_thread(self._list)
        await write()
        self._note_generated((await asyncio.to_thread(self._list)).files, before.files)

    def _note_generated(self, files: Mapping[str, os.stat_result], others: Iterable[str]) -> None:
        for path in files.keys() - others:
            self._generated[path] = _Stamp(files[path].st_ino, files[path].st_mtime_ns)

    def _is_generated(self, path: str, about: os.stat_result) -> bool:
        return (
            self._generated.get(path) == (about.st_ino, about.st_mtime_ns) and path not in self._index.added
        )

    def write_edits(self, edits: Collection[FileChange]) -> None:
        """Write and delete files while no program runs. They count even if git would ignore them.

        Raises:
            AgentError: the program has filled its disk.
        """
        tree = with_edits(self._tree, edits)
        files = {edit.path: edit.after for edit in edits if edit.after is not None}
        files |= tree.conversions.on_disk(files, tree.contents)
        with _updating(), Directory(self.path) as directory:
            # All at first, and a directory's files before itself: either may become the other.
            for edit in sorted(edits, key=lambda edit: edit.path, reverse=True):
                directory.remove(edit.path)
            for path, entry in files.items():
                directory.write(path, tree.contents.read(entry.blob), mode=entry.mode)
        self._index.keep(files)

    def recall_reads(self, reads: Mapping[str, int]) -> None:
        """Count files as read that the program knows from another checkout, until it reads them again.

        Args:
            reads: the snapshot in which it has read each file.
        """
        # Nobody can read a deleted file again: it would keep the program's edits from landing for ever.
        files = self._tree.files
        self._reads.recall(
            {path: number if path in files else self.snapshot for path, number in reads.items()}
        )

    def _list(self, needed: Iterable[str] = ()) -> Listing:
        """List the files and note their reads. The `needed` ones are listed even if they were shared."""
        overlay = self._overlay
        if overlay is not None:
            with _updating():
                overlay.copy_up(needed)
        with Directory(self.path) as directory:
            self._index.read(directory)
            listing = list_files(directory, self._tree.files, self._index, overlay)
        for path in self.secrets.paths:
            if path not in self._tree.files:
                listing.files.pop(path, None)
        self._reads.note(listing.files, self.snapshot, overlay.opened.take() if overlay else {})
        if overlay is not None:
            self._reads.watch_new(listing.files, overlay.layer.files)
        return listing

    def _collect(self, limit: int) -> Collected:
        listing = self._list()
        made = self._edits(listing, limit)
        edited = {edit.path for edit in made.changes}
        reads = self._reads.single
        if not self._reads.are_recorded:
            reads = dict.fromkeys(self._tree.files, self.snapshot)
        return Collected(
            snapshot=self.snapshot,
            edits=made.changes,
            reads={
                path: number
                for path, number in reads.items()
                if path not in edited and not self._tree.obstacle(path)
            },
            searched=frozenset(self._reads.searched - reads.keys() - edited),
            left_out={**made.left_out, **self._unusable_git_state()},
        )

    def _unusable_git_state(self) -> dict[str, str]:
        """Name what a program has done in `.git` that keeps its files from being its whole work."""
        found = {
            path: f"only a person can move the submodule to commit {commit}"
            for path, commit in self._index.moved_submodules().items()
        }
        with Directory(self.path) as directory:
            if detached_at(directory, self._tree.history) not in ("", self._commit):
                found[".git/HEAD"] = "it is at an older commit or a base branch, which would undo later work"
        return found

    def _edits(self, listing: Listing, room: int = MAX_PROPOSAL_BYTES) -> _Edits:
        """The files that differ from the snapshot."""
        edits: list[FileChange] = []
        left_out = dict(listing.left_out)
        with Directory(self.path) as directory:
            touched = {path for path, about in listing.files.items() if not self._is_untouched(path, about)}
            reader = BlobReader(directory, self._tree, listing, touched)
            if shared := reader.out_of_lfs - listing.files.keys():
                return self._edits(self._list(shared), room)
            own = [path for path in reader.paths if not self._is_generated(path, listing.files[path])]
            # New files come last: they may be many, and nobody's work.
            for path in sorted(own, key=lambda path: (path not in self._tree.files, path)):
                about, known = listing.files[path], self._tree.files.get(listing.original(path))
                # A large file that is as the snapshot has it takes no room.
                content = reader.read(path, max(room, self._tree.length(known) if known else 0) + 1)
                if content is None:  # a running program has just removed it
                    continue
                after = Entry(blob=blob_id(content), mode=mode_of(about))
                # The log has the content of a file whose mode alone has changed.
                length = 0 if known is not None and after.blob == known.blob else len(content)
                if after == known:
                    if time.time_ns() - about.st_ctime_ns > TICK_SECONDS * 10**9:
                        self._stamps[path] = _Stamp(about.st_ino, about.st_ctime_ns)
                elif (
                    obstacle := listing.obstacle(path)
                    or reader.obstacle(path, after, content)
                    or self.secrets.obstacle(path, content)
                ):
                    left_out[path] = obstacle
                elif length > room:
                    left_out[path] = TOO_LARGE
                else:
                    room -= length
                    edits.append(FileChange(path, known, after, content))
        gone = listing.gone - left_out.keys()
        left_out |= {path: obstacle for path in gone if (obstacle := self._tree.obstacle(path))}
        edits += [
            FileChange(path, self._tree.files[path], None, None) for path in sorted(gone - left_out.keys())
        ]
        return _Edits(tuple(edits), left_out)

    def _is_untouched(self, path: str, about: os.stat_result) -> bool:
        return self._stamps.get(path) == (about.st_ino, about.st_ctime_ns)

    async def _try_to_move(self, number: int, *, with_markers: bool) -> Moved | None:
        """Move once; None if the program was in the way."""
        labels = await self._newer.labels(self.snapshot, number)
        newest = await self._newer.read(number)
        listing = await asyncio.to_thread(self._list, {*labels, *newest.files.since(self._tree.files)})
        made = await asyncio.to_thread(self._edits, listing)
        edits = {edit.path: edit for edit in made.changes}
        best, conflicts = Move(self._tree), dict[str, str]()
        low, high, target = self.snapshot + 1, number, number
        while low <= high:
            tree = newest if target == number else await self._newer.read(target)
            move = await asyncio.to_thread(plan_move, self._tree, tree, edits, labels)
            # What can't be proposed is still the program's work.
            for path in made.left_out.keys() & move.files.keys():
                move.conflicts[path] = made.left_out[path]
            # The rules of a submodule that comes or goes cover none of the program's files.
            apart = tuple(f"{path}/" for path in tree.submodules.keys() ^ self._tree.submodules.keys())
            for path in () if with_markers else move.files:
                if path.rpartition("/")[2] == ".gitignore" and not path.startswith(apart):
                    move.conflicts[path] = "its new rules may hide files that the program creates"
            if with_markers or not move.conflicts:
                best, low = move, target + 1
            else:
                conflicts, high = move.conflicts, target - 1
            target = (low + high + 1) // 2
        is_moved = best.tree is not self._tree
        if is_moved and not await asyncio.to_thread(self._apply, best, listing, made, clear=with_markers):
            return None
        merged = {path for path in best.merged if path not in best.conflicts}
        updated = best.files.keys() - merged - best.conflicts.keys()
        found = best.conflicts or conflicts
        return Moved(best.tree.number, tuple(sorted(updated)), tuple(sorted(merged)), found)

    def _apply(self, move: Move, listing: Listing, made: _Edits, *, clear: bool) -> bool:
        """Write a newer snapshot. False if the program has just changed one of the files, or something else
        is in the way that `clear` would remove."""
        staging = self.path.with_name(f"{self.path.name}.new")
        staging.mkdir(mode=0o700)
        give(staging, self.path.stat())
        now = time.time_ns()
        try:
            present = {path: entry for path, entry in move.files.items() if entry is not None}
            files = move.files | move.tree.conversions.on_disk(present, move.tree.contents)
            with _updating(), Directory(self.path) as directory, Directory(staging) as new:
                written = replace_files(
                    directory, new, files, listing.files, move.tree.contents, now, clear=clear
                )
                if written is not None:
                    self._note(move, written, listing, directory, made)
        finally:
            shutil.rmtree(staging)
        return written is not None

    def _note(
        self,
        move: Move,
        written: Mapping[str, os.stat_result],
        listing: Listing,
        directory: Directory,
        made: _Edits,
    ) -> None:
        """Take the newer snapshot for what the checkout holds, and its `.git` too."""
        # The files are replaced already, so a failure below must not leave the older snapshot as their base.
        older, tree, before = self._tree, move.tree, self._commit
        self._tree = tree
        for path in move.files:
            self._stamps.pop(path, None)
        known = {path: about for path, about in listing.files.items() if self._is_untouched(path, about)}
        known |= {path: about for path, about in written.items() if move.files[path] == tree.files.get(path)}
        self._reads.watch({path: about for path, about in written.items() if path in tree.files})
        for path, submodule in tree.submodules.items():
            if submodule is not older.submodules.get(path):
                make_submodule(directory, path, submodule, known)
        for path in older.submodules.keys() - tree.submodules.keys():
            directory.remove(f"{path}/.git")
        taken = [head for head in tree.history.heads if head not in older.history.heads]
        self._commit = tree.commit(before, *taken)
        branch, tip = current_branch(directory)
        committed, commit = tree, self._commit
        if tip != before:  # if its commits lacked others' changes, `git reset --hard` would take those back
            committed = with_edits(tree, self._committed(move, made))
            commit = committed.commit(self._commit, subject=MOVED_COMMITS)
        indexed = committed.committed.changed(dict.fromkeys(self._index.removed))
        rewritten = {
            path: known.get(path) if indexed.get(path) == tree.files.get(path) else None
            for path, about in {**listing.files, **written}.items()
            if about.st_mtime_ns != self._template.modified_ns
        }
        index = self._template.patched(indexed, rewritten)
        if tip and move_repository(
            directory, f".git/{tree.history.branch}", (before, self._commit), branch, commit, index
        ):
            self._index.rewritten(indexed, index)

    def _committed(self, move: Move, made: _Edits) -> Iterator[FileChange]:
        """The edits that a program has added to its own commits, as they are after a move."""
        for edit in made.changes:
            if self._index.holds(edit.path, edit.after):
                after, content = move.files.get(edit.path, edit.after), edit.content
                if after is not None and after != edit.after:
                    content = move.tree.contents.read(after.blob)
                yield FileChange(edit.path, edit.before, after, content)


@contextmanager
def _updating() -> Iterator[None]:
    """Report a failed write to a checkout as the agent's error: it has filled its disk, for example."""
    try:
        yield
    except OSError as error:
        raise AgentError(f"its checkout can't be brought up to date: {error.strerror}") from error


def mode_of(about: os.stat_result) -> Mode:
    """Return the mode that git gives a file."""
    if stat.S_ISLNK(about.st_mode):
        return Mode.SYMLINK
    return Mode.EXECUTABLE if about.st_mode & stat.S_IXUSR else Mode.FILE
