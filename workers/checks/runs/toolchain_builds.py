"""Caches the compiled parts of a toolchain, such as Go's standard library, even for runs from scratch.

Like downloads, these parts don't depend on the project's code: the project only names those that it needs,
and they are built in a sandbox without any of its files. That is done only for a command that names the
toolchain's compiler, or that was seen to build them itself.
"""

import asyncio
import logging
import posixpath
import re
import time
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, replace
from functools import partial

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.checkouts.overlay import fill_sandbox
from codeconvoy.workers.checks.runs.failed_installs import FailedInstalls
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox, sandbox_for
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.ecosystem import ToolchainBuild
from codeconvoy.workers.prepared.cache import PreparedCache
from codeconvoy.workers.prepared.inputs import digest
from codeconvoy.workers.prepared.prepared import Manifest, Prepared, measure, store_files
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.launcher.places import HOME
from codeconvoy.workers.sandbox.limits import FOR_PREPARE
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import Sandbox, open_sandbox
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

TOOLCHAIN_BUILDS = gather(lambda ecosystem: ecosystem.toolchain_builds)
MAX_AGE_SECONDS = 4 * 24 * 3600
"""The age at which a toolchain's parts are built again.

A project may need further parts by then, and Go drops cache entries that were not used for five days.
"""
_MIN_BUILT_BYTES = 8 * 1024**2
"""A smaller folder has no compiled parts: queries such as `go list` write there, too."""
_PARTS = ".toolchain-parts"
_MAX_PARTS_BYTES = 64 * 1024

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ToolchainBuilds:
    """Compiles and caches a toolchain's own parts, such as Go's standard library, once for a project."""

    cache: PreparedCache
    policy: SandboxPolicy
    failures: FailedInstalls

    def is_needed(self, build: ToolchainBuild, machine: str, command: str) -> bool:
        """Return whether a command needs a toolchain's compiled parts, such as Go's standard library.

        It does if it names the compiler, or if `note_need` has seen it build them. This blocks.
        """
        if re.search(build.commands, command):
            return True
        return self.cache.find(_need_key(build, machine, command), lambda manifest: True) is not None

    def note_need(self, build: ToolchainBuild, machine: str, command: str, sandbox: Sandbox) -> None:
        """Remember that a command needs a toolchain's compiled parts, if it has just built them itself.

        Call this after the command has ended, while no program runs in its sandbox.
        """
        with suppress(OSError):  # it has built nothing, or its next run is only slower
            with Directory(sandbox.home) as home, home.folder(build.build_folder):  # refuses symlinks
                size = measure(sandbox.home / build.build_folder)
            if size >= _MIN_BUILT_BYTES:
                self.cache.add(_need_key(build, machine, command), Manifest("", (), 0), lambda folder: None)

    async def get(
        self,
        build: ToolchainBuild,
        machine: str,
        command: str,
        tree: SnapshotTree,
        prepared: Prepared | None,
        building: Callable[[], AbstractAsyncContextManager[None]],
    ) -> Prepared | None:
        """Return a toolchain's compiled parts, such as Go's standard library, and build them if needed.

        Return None if the tree does not use the toolchain, or if building fails.

        Args:
            build: the toolchain.
            machine: a hash of the repository and the worker's tools.
            command: its options may ask for another variant of the build.
            tree, prepared: the project, which names the parts.
            building: is entered while the toolchain builds.
        """
        folders = await asyncio.to_thread(_project_folders, tree, build.manifest)
        if not folders:
            return None
        options = " ".join(option for option in build.options if option in command.split())
        key = digest(machine, build.script, options)

        async def find_or_build() -> Prepared | None:
            if stored := await asyncio.to_thread(self.cache.find, key, _is_recent):
                return stored
            parts = await self._list_parts(build, folders, tree, prepared)
            if not parts:
                return None
            async with building():
                return await self._build(build, key, options, parts, tree)

        try:
            return await self.failures.attempt(key, find_or_build)
        except AgentError:  # it has been logged, and the command builds the parts itself
            return None

    async def _list_parts(
        self, build: ToolchainBuild, folders: list[str], tree: SnapshotTree, prepared: Prepared | None
    ) -> list[str]:
        limits = replace(FOR_PREPARE, disk_bytes=FOR_PREPARE.disk_bytes + tree.size)
        script = f'for folder; do (cd "./$folder" && {build.list_parts}); done | sort -u >~/{_PARTS}'
        async with sandbox_for(tree, self.policy, limits, CommandLog(), prepared) as project:
            await fill_sandbox(tree, prepared, project.sandbox)
            await project.run(["/bin/sh", "-c", script, "sh", *folders])
            return await project.sandbox.in_thread(_read_parts, project.sandbox)

    async def _build(
        self, build: ToolchainBuild, key: str, options: str, parts: list[str], tree: SnapshotTree
    ) -> Prepared:
        async with await open_sandbox(FOR_PREPARE, self.policy.for_project(tree.clone)) as sandbox:
            argv = ["/bin/sh", "-ec", build.script, "sh", options, *parts]
            outcome = await ProjectSandbox(sandbox, FOR_PREPARE).run(argv)
            problem = outcome.cause
            try:
                if outcome.has_passed:
                    return await sandbox.in_thread(self._store, key, build, sandbox)
            except OSError as error:
                problem = str(error)
        logger.warning("%s is not kept, so each run from scratch builds it: %s", build.title, problem)
        raise AgentError(problem)

    def _store(self, key: str, build: ToolchainBuild, sandbox: Sandbox) -> Prepared:
        path = f"{HOME}/{build.home_folder}"
        size = measure(sandbox.root / path)
        write = partial(store_files, sandbox.root, {path: size}, older=None, begun_ns=0)
        return self.cache.add(key, Manifest("", (), size, made_ns=time.time_ns()), write)


def _need_key(build: ToolchainBuild, machine: str, command: str) -> str:
    return digest(machine, build.title, "needed by", command)


def _project_folders(tree: SnapshotTree, manifest: str) -> list[str]:
    return [posixpath.dirname(path) for path in tree.files if path.rpartition("/")[2] == manifest]


def _is_recent(manifest: Manifest) -> bool:
    return time.time_ns() - manifest.made_ns < MAX_AGE_SECONDS * 10**9


def _read_parts(sandbox: Sandbox) -> list[str]:
    with Directory(sandbox.home) as home:
        content = home.read(_PARTS, _MAX_PARTS_BYTES) or b""
    return content.decode(errors="replace").replace("\0", " ").split()
