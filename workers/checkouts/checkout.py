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
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.checkouts.update import FileChange, Move, Replaced, plan_move, with_edits
from codeconvoy.workers.resolution.standalone import MergeResult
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
    conflicts: Mapping[str, str]
    """Files that the program has made of an old version, and that can't be merged with the newer one. The
    changes hold them with conflict markers; binary files are left out."""
    written: Mapping[str, bytes]
    """Files of the snapshot that the program may have written to, as it has left them."""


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
        are_recorded = records_reads(path, time.time_ns())
        written, self._template, index = tree.write(path, overlay.layer if overlay else None)
        self.commits = [tree.commit()]
        """The commit of each snapshot that it has held, the latest at the end."""
        self._index = IndexChanges(tree.committed, index)
        self._reads = Reads(are_recorded)
        self._reads.watch(written)
        self._generated: dict[str, _Stamp] = {}
        """Files that `prepare` has made and that git doesn't ignore."""
        self._replaced: dict[str, Replaced] = {}
        """Files that were replaced while the program worked, until it was seen to read them again."""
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

    @property
    def _commit(self) -> str:
        return self.commits[-1]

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

    def recall_edits(self, edits: Collection[FileChange]) -> None:
        """Make the edits of another checkout here. They count even if git would ignore them."""
        self._write_edits(edits)
        self._index.keep(edit.path for edit in edits)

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

    def known_files(self) -> Mapping[str, bytes]:
        """Files that others have changed since the program has read or written them, as it knows them."""
        made = self._edits(self._list())
        used = self._reads.single.keys() | made.written.keys() | {edit.path for edit in made.changes}
        return {
            path: self._known(path, made)
            for path in self._replaced.keys() & used - made.conflicts.keys()
            if not self._tree.obstacle(path)
        }

    def recall_files(self, known: Mapping[str, bytes]) -> None:
        """Merge what the program makes of files that it knows from another checkout, until it reads them.

        Args:
            known: its `known_files`.
        """
        listing = self._list(known)
        edited = {edit.path: edit.content for edit in self._edits(listing).changes}
        files = {path: listing.files[path] for path in known.keys() & listing.files.keys()}
        for path, about in files.items():
            self._replaced[path] = Replaced(known[path], edited.get(path), about.st_mtime_ns)
        self._reads.watch(files)
        time.sleep(TICK_SECONDS)  # whatever is read from now on has another time

    def forget_files(self) -> None:
        """Take what the program writes as it is: without a conversation it knows no older versions."""
        self._replaced.clear()

    async def mark_conflicts(self) -> Mapping[str, str]:
        """Write conflict markers to the files that the program has made of an old version, if they can't be
        merged with the newer one. For a program that doesn't run: it is told, and what it writes then counts.

        Returns:
            These files, with the reason. Binary files have no markers: they are as the program has left them.
        """
        return await asyncio.to_thread(self._mark_conflicts) if self._replaced else {}

    def _list(self, needed: Iterable[str] = ()) -> Listing:
        """List the files and note their reads. The `needed` ones are listed even if they were shared."""
        overlay = self._overlay
        if overlay is not None:
            with _updating():
                overlay.copy_up(needed)
        with Directory(self.path) as directory:
            self._index.read(directory)
            listing = list_files(directory, self._tree.files, self._index, overlay)
        read = self._reads.note(listing.files, self.snapshot, overlay.opened.take() if overlay else {})
        if overlay is not None:
            self._reads.watch_new(listing.files, overlay.layer.files)
        for path in read & self._replaced.keys() & listing.files.keys():
            # If the program has written to it, too, it may have read no more than its own text.
            if listing.files[path].st_mtime_ns == self._replaced[path].modified_ns:
                del self._replaced[path]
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
                found[".git/HEAD"] = "it is detached at an older commit, which would undo all later ones"
        return found

    def _edits(self, listing: Listing, room: int = MAX_PROPOSAL_BYTES) -> _Edits:
        """The files that differ from the snapshot."""
        edits: list[FileChange] = []
        left_out, conflicts = dict(listing.left_out), dict[str, str]()
        written: dict[str, bytes] = {}
        with Directory(self.path) as directory:
            touched = {path for path, about in listing.files.items() if not self._is_untouched(path, about)}
            reader = BlobReader(directory, self._tree, listing, touched)
            if shared := reader.out_of_lfs - listing.files.keys():
                return self._edits(self._list(shared), room)
            own = [path for path in reader.paths if not self._is_generated(path, listing.files[path])]
            # New files come last: they may be many, and nobody's work.
            for path in sorted(own, key=lambda path: (path not in self._tree.files, path)):
                about, known = listing.files[path], self._tree.files.get(listing.original(path))
                limit = max(room, self._known_length(path, known))
                content = reader.read(path, limit + 1)
                if content is None:  # a running program has just removed it
                    continue
                if known is not None and len(content) <= limit and self._is_written(path, about):
                    written[path] = content
                    merged = self._with_others(path, known, content)
                    if merged.refusal:
                        conflicts[path] = merged.refusal
                        if merged.content == content or Mode.SYMLINK in (known.mode, mode_of(about)):
                            left_out[path] = merged.refusal
                            continue
                    content = merged.content
                after = Entry(blob=blob_id(content), mode=mode_of(about))
                # The log has the content of a file whose mode alone has changed.
                length = 0 if known is not None and after.blob == known.blob else len(content)
                if after == known:
                    if time.time_ns() - about.st_ctime_ns > TICK_SECONDS * 10**9:
                        self._stamps[path] = _Stamp(about.st_ino, about.st_ctime_ns)
                elif obstacle := listing.obstacle(path) or reader.obstacle(path, after, content):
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
        return _Edits(tuple(edits), left_out, conflicts, written)

    def _is_untouched(self, path: str, about: os.stat_result) -> bool:
        return self._stamps.get(path) == (about.st_ino, about.st_ctime_ns)

    def _known_length(self, path: str, known: Entry | None) -> int:
        """Bytes that have to be read to see that a file holds what the snapshot does, or did before."""
        length = 0 if known is None else self._tree.contents.length(known.blob)
        return max(length, len(self._replaced[path].known)) if path in self._replaced else length

    def _is_written(self, path: str, about: os.stat_result) -> bool:
        """False if a file is as others' edits have left it."""
        return path not in self._replaced or about.st_mtime_ns != self._replaced[path].modified_ns

    def _with_others(self, path: str, known: Entry, content: bytes) -> MergeResult:
        """What a program has written, merged with the others' edits that it has not read."""
        if path not in self._replaced:
            return MergeResult(content)
        return self._replaced[path].merge(path, self._tree.contents.read(known.blob), content)

    def _known(self, path: str, made: _Edits) -> bytes:
        """What a file of the snapshot holds as far as the program knows."""
        entry = self._tree.files.get(path)
        snapshot = b"" if entry is None else self._tree.contents.read(entry.blob)
        mine, replaced = made.written.get(path), self._replaced.get(path)
        if replaced is None:
            return snapshot if mine is None else mine
        return replaced.known if mine is None else replaced.known_after(snapshot, mine)

    def _mark_conflicts(self) -> Mapping[str, str]:
        made = self._edits(self._list())
        self._write_edits([change for change in made.changes if change.path in made.conflicts])
        for path in made.conflicts:
            del self._replaced[path]
        return made.conflicts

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
            unmerged = {**made.left_out, **made.conflicts}
            for path in unmerged.keys() & move.files.keys():
                move.conflicts[path] = unmerged[path]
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
                    self._note_replaced(move, written, made)
                    self._note(move, written, listing, directory, made)
        finally:
            shutil.rmtree(staging)
        return written is not None

    def _note_replaced(self, move: Move, written: Mapping[str, os.stat_result], made: _Edits) -> None:
        """Keep what the program knows of files that it has not read since."""
        for path in (path for path in written if path in self._tree.files):
            entry, known = move.files[path], self._known(path, made)
            merged = None
            if entry is not None and entry != move.tree.files.get(path):
                merged = move.tree.contents.read(entry.blob)
            self._replaced[path] = Replaced(known, merged, written[path].st_mtime_ns)
        for path in move.conflicts:  # the program is told
            self._replaced.pop(path, None)

    def _note(
        self,
        move: Move,
        written: Mapping[str, os.stat_result],
        listing: Listing,
        directory: Directory,
        made: _Edits,
    ) -> None:
        """Take the newer snapshot for what the checkout holds, and its `.git` too."""
        tree, before = move.tree, self._commit
        for path in move.files:
            self._stamps.pop(path, None)
        known = {path: about for path, about in listing.files.items() if self._is_untouched(path, about)}
        known |= {path: about for path, about in written.items() if move.files[path] == tree.files.get(path)}
        self._reads.watch({path: about for path, about in written.items() if path in tree.files})
        for path, submodule in tree.submodules.items():
            if submodule is not self._tree.submodules.get(path):
                make_submodule(directory, path, submodule, known)
        for path in self._tree.submodules.keys() - tree.submodules.keys():
            directory.remove(f"{path}/.git")
        taken = [head for head in tree.history.heads if head not in self._tree.history.heads]
        self._tree = tree
        self.commits.append(tree.commit(before, *taken))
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

    def _write_edits(self, edits: Collection[FileChange]) -> None:
        """Make edits while no program runs."""
        tree = with_edits(self._tree, edits)
        files = {edit.path: edit.after for edit in edits if edit.after is not None}
        files |= tree.conversions.on_disk(files, tree.contents)
        with Directory(self.path) as directory:
            # All at first, and a directory's files before itself: either may become the other.
            for edit in sorted(edits, key=lambda edit: edit.path, reverse=True):
                directory.remove(edit.path)
            for path, entry in files.items():
                directory.write(path, tree.contents.read(entry.blob), mode=entry.mode)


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
