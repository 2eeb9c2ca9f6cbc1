"""A directory that holds a snapshot, in which a program works.

The program may change anything there, also `.git`: nothing here relies on it.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from functools import partial
from pathlib import Path

from codeconvoy.schemas.errors import CacheEmptied
from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.workers.checkouts.collecting import Collected, collect
from codeconvoy.workers.checkouts.ignored_work import IgnoredFile, find_dropped, find_ignored, paths_in_step
from codeconvoy.workers.checkouts.moving import Moved, Mover, Newer
from codeconvoy.workers.checkouts.overlay import Overlay
from codeconvoy.workers.checkouts.sandboxed_git import GitRunner
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.checkouts.working_tree import CheckoutFiles, updating
from codeconvoy.workers.prepared.prepared import Prepared
from codeconvoy.workers.sandbox.access_times import TICK_SECONDS
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.snapshots.ignored import literal_pattern
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits

_EXCLUDES = ".git/info/exclude"
_MAX_EXCLUDES_BYTES = 64 * 1024**2


class Checkout:
    """A checkout, as `Checkouts.open` makes it. The caller removes its directory."""

    def __init__(
        self,
        path: Path,
        tree: SnapshotTree,
        newer: Newer,
        overlay: Overlay | None = None,
        git: GitRunner | None = None,
        outdated: Collection[str] = (),
    ) -> None:
        """Write the files of a snapshot, and a git repository, to an empty directory.

        Args:
            path: the directory. Beside it another one is made for files that are about to be replaced.
            tree: the snapshot.
            newer: reads newer snapshots.
            overlay: the mount at the directory. Only the difference from its layer is written.
            git: reads the program's commits. Without it, a checkout that has any counts as unreadable.
            outdated: see `SnapshotTree.write`.
        """
        self.path = path
        self._overlay = overlay
        self._work = CheckoutFiles(path, tree, overlay, git, outdated)
        self.commits = self._work.commits
        self._mover = Mover(self._work, newer)
        self._step_paths = set[str]()
        self.named = set[str]()
        """The snapshot's files that the program's steps name. A search beside it may hide such a read."""
        self.last_move = Moved(tree.number)
        self.rules: tuple[str, ...] = ()
        """The rules that have merged the program's edits without asking it, and so need the check."""

    @property
    def snapshot(self) -> int:
        return self.tree.number

    @property
    def tree(self) -> SnapshotTree:
        return self._work.tree

    @property
    def secrets(self) -> SharedSecrets:
        """The secrets that the program's edits must not contain.

        Set this property if the user shares files that git ignores with the sandbox.
        """
        return self._work.secrets

    @secrets.setter
    def secrets(self, secrets: SharedSecrets) -> None:
        self._work.secrets = secrets

    def content_of(self, path: str) -> bytes | None:
        entry = self.tree.files.get(path)
        if entry is None:
            return None
        return self.tree.contents.read(entry.blob)

    async def collect(self, limit: int = MAX_PROPOSAL_BYTES) -> Collected:
        """Return the program's edits so far, with up to `limit` bytes of contents, and the files it read.

        Call this now and then while the program works. Otherwise a later search through all files hides that
        the program has opened one of them on purpose.

        Raises:
            AgentError: the program has made too many files.
            CacheEmptied: the files beneath the checkout are gone, so its edits can't be trusted.
        """
        collected = await collect(self._work, limit)
        if self._overlay is not None and not self._overlay.layer.is_on_disk:
            raise CacheEmptied
        return collected

    def note_step(self, step: str, directory: str) -> None:
        """Remember the files that one of the program's commands or tool calls names in its text, `step`.

        Relative paths count from `directory`.
        """
        paths = set(paths_in_step(step, directory))
        self._step_paths |= paths
        paths.update(os.path.join(directory, word.strip("'\";")) for word in step.split())
        self.named.update(path for path in paths if path in self.tree.files)

    def find_ignored(self, collected: Collected) -> list[IgnoredFile]:
        """Return the program's files that git ignores, without caches and build output. Reads files."""
        return find_ignored(self._work, collected, self._step_paths.copy())

    def find_dropped(self, collected: Collected, kept: Collection[str]) -> set[str]:
        """Return the paths that git ignores and in which the program has written files other than `kept`.

        Those files are lost with the checkout. Reads folders.
        """
        return find_dropped(self._work, collected, kept)

    async def move_to(self, number: int, *, all_rules: bool = False, follows_moves: bool = False) -> Moved:
        """Bring the checkout to a newer snapshot, with the program's edits on top.

        Files that the program has not edited are replaced, the others are merged. Conflicts get git's
        markers, so the program must be told. Nothing is done if it changes the same files at the same time.

        Args:
            number: the last change that the snapshot holds.
            all_rules: also merge by the rules that need a check, and name such files in `to_confirm`.
            follows_moves: edits follow moved code. The gate has to check the result.

        Raises:
            AgentError: the program has made too many files, or has filled its disk.
            Unavailable: the snapshot can't be read.
        """
        moved = await self._mover.move_to(number, all_rules=all_rules, follows_moves=follows_moves)
        self.last_move = moved
        if moved.moved_code:
            self.rules = (MergeRule.MOVES.value,)
        return moved

    async def install(self, prepared: Prepared, sandbox: Sandbox) -> None:
        """Copy the files that the job's `prepare` has made into the checkout. They don't count as edits."""
        if self._overlay is None:
            self._work.upper = Directory(self.path)
            sandbox.on_close(self._work.upper.close)
        await self.add_generated(partial(prepared.install, sandbox))

    async def add_generated(self, write: Callable[[], Awaitable[None]]) -> None:
        """Let `write` add files. They count as ignored, so only `git add --force` makes them edits."""
        before = await asyncio.to_thread(self._work.list)
        await write()
        after = await asyncio.to_thread(self._work.list)
        self._work.known.note_generated(after.files, before.files)
        self._work.known.note_prepared(after.ignored)
        await asyncio.to_thread(self.exclude, self._work.known.generated)
        await asyncio.sleep(TICK_SECONDS)  # every later change has a later time

    def ignore(self, paths: Collection[str]) -> None:
        """Keep these paths, which a tool will create later, from counting as the program's edits.

        As after `add_generated`, only `git add --force` makes them edits.
        """
        self._work.known.expect_generated(paths)
        self.exclude(paths)

    def exclude(self, paths: Iterable[str]) -> None:
        """Keep the program's own `git add --all` from adding files, and `git clean` from removing them."""
        if rules := os.fsencode("".join(f"/{literal_pattern(path)}\n" for path in paths)):
            with updating(), Directory(self.path) as directory:
                directory.write(_EXCLUDES, (directory.read(_EXCLUDES, _MAX_EXCLUDES_BYTES) or b"") + rules)

    def write_edits(self, edits: Collection[FileChange]) -> None:
        """Write and delete files while no program runs. They count even if git would ignore them.

        Raises:
            AgentError: the program has filled its disk.
        """
        tree = with_edits(self.tree, edits)
        files = {edit.path: edit.after for edit in edits if edit.after is not None}
        files |= tree.conversions.on_disk(files, tree.contents)
        with updating(), Directory(self.path) as directory:
            # All at first, and a directory's files before itself: either may become the other.
            for edit in sorted(edits, key=lambda edit: edit.path, reverse=True):
                directory.remove(edit.path)
            for path, entry in files.items():
                directory.write(path, tree.contents.read(entry.blob), mode=entry.mode)
        self._work.index.keep(files)

    def recall_reads(self, reads: Mapping[str, int]) -> None:
        """Count files as read that the program has read in an earlier checkout, until it rereads them.

        Args:
            reads: the snapshot in which it has read each file.
        """
        self._work.known.recall_reads(reads, self.tree)
