"""Keeps the build caches that a check has left on unedited files, and gives sandboxes private copies.

Nothing that was built from an agent's pending edits is kept. Many tools trust modification times, so each
file that differs from what was built is made newer than the cache. The others are older than any cache: see
`SnapshotTree.write`.
"""

import asyncio
import logging
import os
import stat
import time
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

from codeconvoy.schemas.events import Mode
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.ecosystem import BuildTool, SourceChanges
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.prepared.cache import PreparedCache
from codeconvoy.workers.prepared.inputs import digest
from codeconvoy.workers.prepared.prepared import (
    COPIES,
    LAYER,
    SHARED_FROM_BYTES,
    Build,
    Manifest,
    Prepared,
    copy_new,
    measure,
)
from codeconvoy.workers.sandbox.access_times import BACKDATED_NS
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.directory import Directory, set_owner
from codeconvoy.workers.sandbox.launcher.places import CHECKOUT, HOME
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

BUILD_TOOLS = gather(lambda ecosystem: ecosystem.build_tools)
MAX_AGE_SECONDS = 7 * 24 * 3600
"""The age at which a build cache is started anew. Until then, each new base commit adds to it."""
MAX_SHARE = 4
"""One cache may take the size limit divided by this, so that it does not evict all results of `prepare`."""
_NOT_SEARCHED = {".git", "node_modules", ".venv", "venv", ".tox"}

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Found:
    """A stored build cache that a snapshot can use, with the differences from the files it was built from."""

    stored: Prepared
    build: Build
    difference: SourceChanges


@dataclass(frozen=True, slots=True)
class WarmStart:
    """Finds the build caches that one sandbox starts with, and stores those that its command leaves."""

    cache: PreparedCache
    key: str
    tree: SnapshotTree
    prepared: Prepared | None
    found: Mapping[BuildTool, _Found]
    files: Prepared | None
    """The result of `prepare` and the caches together, to be installed in the sandbox."""

    @classmethod
    async def find(
        cls, stored: PreparedCache, key: str, tree: SnapshotTree, prepared: Prepared | None
    ) -> WarmStart:
        """Find the stored build caches under `key` that a build of `tree` can safely start with."""
        warm = await asyncio.to_thread(cls._find, stored, key, tree, prepared)
        if warm.files and warm.files.outdated:
            # New files are backdated, and must still look newer than a cache that was stored just now.
            age_ns = max(0, time.time_ns() - warm.files.built_ns)
            await asyncio.sleep((BACKDATED_NS - age_ns) / 10**9)
        return warm

    @classmethod
    def _find(
        cls, stored: PreparedCache, key: str, tree: SnapshotTree, prepared: Prepared | None
    ) -> WarmStart:
        compare = cache(partial(_compare, tree, prepared))

        def fits(tool: BuildTool, manifest: Manifest) -> bool:
            build = manifest.build
            if build is None or build.workspace not in ("", tree.repositories.workspace):
                return False
            is_old = time.time_ns() - build.begun_ns > MAX_AGE_SECONDS * 10**9
            if build.commit not in tree.history.store.repo or (is_old and not tree.committed.changes):
                return False
            return tool.is_usable(compare(build))

        caches: dict[BuildTool, _Found] = {}
        outdated: set[str] = set()
        for tool in BUILD_TOOLS:
            candidate = stored.find(digest(key, tool.name), partial(fits, tool))
            if candidate is not None and (build := candidate.manifest.build) is not None:
                difference = compare(build)
                caches[tool] = _Found(candidate, build, difference)
                outdated.update(difference.paths, tool.outdated(difference, tree.files))
        files = prepared
        if caches:
            built_ns = max(cache.build.ended_ns for cache in caches.values())
            parts = (*filter(None, [prepared]), *(cache.stored for cache in caches.values()))
            files = Prepared.joined(parts, frozenset(outdated), built_ns)
        return cls(stored, key, tree, prepared, caches, files)

    def describe(self, log: CommandLog) -> None:
        if self.found:
            log.note(
                f"[starts with the build caches of the base: {', '.join(cache.name for cache in self.found)}]"
            )

    async def keep(self, command: str, sandbox: Sandbox, was_killed: bool) -> None:
        """Store the caches that a command has left, unless it ran on edits or they hold nothing new."""
        tools = [
            tool
            for tool in BUILD_TOOLS
            if not self.tree.edited and (tool.survives_kill or not was_killed) and self._is_due(tool, command)
        ]
        try:
            if tools:
                await sandbox.in_thread(self._keep, tools, command, sandbox.root, was_killed)
        except OSError as error:  # later builds are only slower
            logger.warning("build caches were not stored: %s", error)

    def _is_due(self, tool: BuildTool, command: str) -> bool:
        if tool not in self.found or (build := self.found[tool].build).is_partial:
            return True
        is_other = (build.commit, build.command) != (self.tree.history.store.first, command)
        return is_other and not self.tree.committed.changes

    def _keep(self, tools: Sequence[BuildTool], command: str, root: Path, was_killed: bool) -> None:
        tree = self.tree
        in_checkout = list(_regular_files(root / CHECKOUT, "", tree.files))
        for tool in tools:
            part = HOME if tool.home_folder else CHECKOUT
            untracked = list(_regular_files(root / HOME, tool.home_folder)) if part == HOME else in_checkout
            paths = set(tool.select(untracked))
            if not paths:
                continue
            if tool.expiry_file:
                with Directory(root / HOME) as home:
                    home.write(tool.expiry_file, f"{time.time_ns()}\n".encode())
                paths.add(tool.expiry_file)
            size = sum(measure(root / part / path) for path in paths)
            if size > self.cache.max_bytes // MAX_SHARE:
                logger.warning(
                    "the build cache of %s has %d MB and was not stored; raise CONVOY_PREPARED_MEGABYTES",
                    tool.name,
                    size // 1024**2,
                )
                continue
            # A tracked folder with shared content could not be renamed by `git mv`.
            tops = {path.partition("/")[0] for path in paths if part == CHECKOUT}
            is_shared = size >= SHARED_FROM_BYTES and not any(map(tree.files.has_folder, tops))
            manifest = Manifest("", (), size, self._build(tool, command, was_killed))
            self.cache.add(
                digest(self.key, tool.name), manifest, partial(_copy, root, part, paths, is_shared)
            )

    def _build(self, tool: BuildTool, command: str, was_killed: bool) -> Build:
        tree = self.tree
        older = self.found.get(tool)
        now = time.time_ns()
        # This run may not have rebuilt all that the older cache held of the files that had changed.
        differing = older.difference.paths if older else frozenset(tree.committed.changes)
        has_landed_work = tree.committed.changes or (older and older.build.workspace)
        workspace = tree.repositories.workspace if has_landed_work else ""
        prepared_inputs = self.prepared.manifest.inputs if self.prepared else ""
        begun_ns = older.build.begun_ns if older else now
        return Build(
            commit=tree.history.store.first,
            differing=differing,
            workspace=workspace,
            command=command,
            prepared=prepared_inputs,
            has_generated_files=_has_generated_files(self.prepared),
            is_partial=was_killed,
            begun_ns=begun_ns,
            ended_ns=now,
        )


def _compare(tree: SnapshotTree, prepared: Prepared | None, build: Build) -> SourceChanges:
    store = tree.history.store
    files = tree.files
    paths = {*build.differing, *tree.committed.changes}
    if build.commit != store.first:
        paths.update(changed_files(store.repo, build.commit, store.first))
    if moved := tuple(f"{path}/" for path in paths if path in tree.submodules):
        paths.update(path for path in files if path.startswith(moved))
    prepared_inputs = prepared.manifest.inputs if prepared else ""
    return SourceChanges(
        paths=frozenset(paths),
        has_symlink=any(path in files and files[path].mode is Mode.SYMLINK for path in paths),
        is_prepared_alike=build.prepared == prepared_inputs,
        has_generated_files=build.has_generated_files or _has_generated_files(prepared),
    )


def _has_generated_files(prepared: Prepared | None) -> bool:
    return prepared is not None and prepared.manifest.has_generated_files


def _regular_files(root: Path, folder: str, excluded: Container[str] = ()) -> Iterator[str]:
    """Yield the paths of the regular files below a folder. No symlink is followed."""
    with Directory(root) as directory:
        try:
            with directory.folder(folder) as top:
                for where, below, names, descriptor in os.fwalk(dir_fd=top):
                    below[:] = (name for name in below if name not in _NOT_SEARCHED)
                    for name in names:
                        path = os.path.normpath(os.path.join(folder, where, name))
                        if path not in excluded and stat.S_ISREG(os.lstat(name, dir_fd=descriptor).st_mode):
                            yield path
        except FileNotFoundError, NotADirectoryError:
            return


def _copy(root: Path, part: str, paths: Collection[str], is_shared: bool, directory: Path) -> None:
    """Copy files of a sandbox's home or checkout to a new entry of the cache."""
    owner = (root / CHECKOUT).stat()
    target = directory / LAYER / part / part if is_shared else directory / COPIES / part
    target.mkdir(parents=True)
    set_owner(target, owner)
    with Directory(target) as copy:
        for folder in filter(None, {os.path.dirname(path) for path in paths}):
            copy.make_folder(folder)
    for path in paths:
        copy_new(root / part / path, target / path, owner)
