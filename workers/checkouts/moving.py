"""Moves a checkout to a newer snapshot, and keeps the program's edits on top."""

import asyncio
import os
import shutil
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.checkouts.collecting import Differences, find_edits
from codeconvoy.workers.checkouts.listing import Listing
from codeconvoy.workers.checkouts.own_commits import MOVED_COMMITS
from codeconvoy.workers.checkouts.replacement import replace_files
from codeconvoy.workers.checkouts.working_tree import CheckoutFiles, updating
from codeconvoy.workers.meetings.shared_functions import SharedFunction
from codeconvoy.workers.merge.moved_code.stranded import StrandedEdit
from codeconvoy.workers.sandbox.directory import Directory, set_owner
from codeconvoy.workers.snapshots.git_directory import current_branch, make_submodule, move_repository
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, Move, plan_move, with_edits

_ATTEMPTS = 3
"""Attempts to move while the program changes the same files."""


@dataclass(frozen=True, slots=True)
class Moved:
    """The outcome of moving a checkout to a newer snapshot."""

    snapshot: int
    """The last change that the checkout holds now."""
    conflicts: Mapping[str, str] = field(default_factory=dict)
    """Files that both sides have changed and git can't merge, with the reason."""
    to_confirm: tuple[SharedFunction, ...] = ()
    """See `Move.to_confirm`."""
    refusals: Mapping[str, str] = field(default_factory=dict)
    """See `Move.refusals`."""
    followed: Mapping[str, str] = field(default_factory=dict)
    """See `Move.followed`."""
    moved_code: tuple[str, ...] = ()
    """See `MergedTree.moved_code`."""
    stranded: tuple[StrandedEdit, ...] = ()
    """See `Move.stranded`."""
    successors: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """See `Move.successors`."""


class Newer(Protocol):
    """Reads newer snapshots of a checkout's workspace."""

    async def read(self, number: int) -> SnapshotTree: ...

    async def changed_paths(self, since: int, number: int) -> set[str]:
        """Return the paths that any change after `since` has changed, also if a later one undid that."""
        ...


class Mover:
    def __init__(self, work: CheckoutFiles, newer: Newer) -> None:
        self._work = work
        self._newer = newer

    async def move_to(self, number: int, *, all_rules: bool, follows_moves: bool) -> Moved:
        """Bring the checkout to snapshot `number`, as `Checkout.move_to` describes.

        This is retried a few times if the program changes the same files meanwhile.
        """
        if number > self._work.tree.number:
            for _ in range(_ATTEMPTS):
                if moved := await self._try_to_move(number, all_rules=all_rules, follows_moves=follows_moves):
                    return moved
        return Moved(self._work.tree.number)

    async def _try_to_move(self, number: int, *, all_rules: bool, follows_moves: bool) -> Moved | None:
        work = self._work
        changed = await self._newer.changed_paths(work.tree.number, number)
        tree = await self._newer.read(number)
        listing = await asyncio.to_thread(work.list, {*changed, *tree.files.since(work.tree.files)})
        differences = await asyncio.to_thread(find_edits, work, listing)
        edits = {edit.path: edit for edit in differences.changes}
        move = await asyncio.to_thread(plan_move, work.tree, tree, edits, all_rules, follows_moves)
        # Edits that can't be proposed are still the program's work.
        for path in differences.left_out.keys() & move.files.keys():
            move.conflicts[path] = differences.left_out[path]
        if not await asyncio.to_thread(self._apply, move, listing, differences):
            return None
        return Moved(
            number,
            move.conflicts,
            move.to_confirm,
            move.refusals,
            move.followed,
            move.moved_code,
            move.stranded,
            move.successors,
        )

    def _apply(self, move: Move, listing: Listing, differences: Differences) -> bool:
        """Write a newer snapshot. Return False if the program has just changed one of the files."""
        work = self._work
        staging = work.path.with_name(f"{work.path.name}.new")
        staging.mkdir(mode=0o700)
        set_owner(staging, work.path.stat())
        now = time.time_ns()
        try:
            present = {path: entry for path, entry in move.files.items() if entry is not None}
            files = move.files | move.tree.conversions.on_disk(present, move.tree.contents)
            with updating(), Directory(work.path) as directory, Directory(staging) as new:
                written = replace_files(directory, new, files, listing.files, move.tree.contents, now)
                if written is not None:
                    self._adopt(move, written, listing, directory, differences)
        finally:
            shutil.rmtree(staging)
        return written is not None

    def _adopt(
        self,
        move: Move,
        written: Mapping[str, os.stat_result],
        listing: Listing,
        directory: Directory,
        differences: Differences,
    ) -> None:
        """Make the newer snapshot the base of the checkout, and of its `.git`."""
        work = self._work
        # The files are replaced already, so a failure below must not leave the older snapshot as their base.
        older = work.tree
        tree = move.tree
        before = work.commits.snapshot
        work.tree = tree
        work.known.forget(move.files)
        # New rules must not hide the files that the program has already made.
        if any(path.rpartition("/")[2] == ".gitignore" for path in move.files):
            work.index.keep(edit.path for edit in differences.changes if edit.after)
        statuses = {**listing.files, **written}
        edited = {edit.path: edit.after for edit in differences.changes} | move.files

        def status_if_held(path: str, entry: Entry | None) -> os.stat_result | None:
            """Return the status of a file if it holds an entry, so that git need not read it."""
            status = statuses.get(path)
            if path in edited:
                return status if edited[path] == entry else None
            if older.files.get(path) != entry or path in listing.gone:
                return None
            if status is None:  # it is shared
                layer = work.overlay and work.overlay.layer
                return os.lstat(layer.path / path) if layer and path in layer.files else None
            return status if path in differences.unchanged or work.known.is_untouched(path, status) else None

        work.known.reads.watch({path: status for path, status in written.items() if path in tree.files})
        for path, submodule in tree.submodules.items():
            if submodule is not older.submodules.get(path):
                inner = (f"{path}/{name}" for name in submodule.history.store.files)
                known = {
                    name: status for name in inner if (status := status_if_held(name, tree.files.get(name)))
                }
                make_submodule(directory, path, submodule, known)
        for path in older.submodules.keys() - tree.submodules.keys():
            directory.remove(f"{path}/.git")
        taken = [head for head in tree.history.heads if head not in older.history.heads]
        snapshot = tree.commit(before, *taken, known_titles=len(older.titles))
        work.commits.snapshot = snapshot
        branch, tip = current_branch(directory)
        committed = tree
        commit = snapshot
        if tip != before:  # if its commits lacked others' changes, `git reset --hard` would take those back
            committed = with_edits(tree, self._committed(move, differences))
            commit = committed.commit(snapshot, subject=MOVED_COMMITS)
        indexed = committed.committed.changed(dict.fromkeys(work.index.removed))
        redated = (
            path for path, status in statuses.items() if status.st_mtime_ns != work.template.modified_ns
        )
        rewritten = {
            path: status_if_held(path, indexed.get(path))
            for path in (*redated, *indexed.since(work.template.files))
        }
        index = work.template.patched(indexed, rewritten)
        if tip and move_repository(
            directory, f".git/{tree.history.branch}", (before, snapshot), branch, commit, index
        ):
            work.index.rewritten(indexed, index)
            work.commits.note_move(tip, commit)

    def _committed(self, move: Move, differences: Differences) -> Iterator[FileChange]:
        """Yield the edits that a program has added to its own commits, as they are after a move."""
        for edit in differences.changes:
            if self._work.index.holds(edit.path, edit.after):
                after = move.files.get(edit.path, edit.after)
                content = edit.content
                if after is not None and after != edit.after:
                    content = move.tree.contents.read(after.blob)
                yield FileChange(edit.path, edit.before, after, content)
