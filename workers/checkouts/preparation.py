"""Runs a job's `prepare` command, and reuses its result while everything that it has read is unchanged."""

import asyncio
import os
import weakref
from dataclasses import dataclass, replace
from pathlib import Path

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.workers.checkouts.prepare_inputs import Observation, digest
from codeconvoy.workers.checkouts.prepared import OUTPUT, Manifest, Prepared, measure, store_files
from codeconvoy.workers.checkouts.prepared_cache import PreparedCache
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.launcher.plan import CHECKOUT, HOME
from codeconvoy.workers.sandbox.limits import FOR_PREPARE, PREPARED_MEGABYTES
from codeconvoy.workers.sandbox.policy import STRICT, SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import Sandbox, open_sandbox

_MEGABYTE = 1024**2
_EXCERPT_CHARS = 1000


@dataclass(frozen=True, slots=True)
class _Run:
    """One run of a command."""

    command: str
    tree: SnapshotTree
    directory: str
    key: str
    log: CommandLog


class Preparations:
    """Runs `prepare` commands, in a sandbox with the web and without keys."""

    def __init__(
        self, cache: Path, policy: SandboxPolicy = STRICT, megabytes: int = PREPARED_MEGABYTES
    ) -> None:
        """Keep up to `megabytes` of results in the worker's cache, which several processes may use."""
        self.policy = policy
        """A result only works in a sandbox with the policy under which it was made."""
        self._cache = PreparedCache(cache / "prepared", megabytes * _MEGABYTE)
        self._locks = weakref.WeakValueDictionary[str, asyncio.Lock]()

    async def get(
        self, command: str, tree: SnapshotTree, *, directory: str = "", log: CommandLog | None = None
    ) -> Prepared:
        """Return what a command makes of a snapshot.

        Args:
            command: a line for /bin/sh.
            tree: the snapshot.
            directory: the folder that the command starts in.
            log: receives the whole output, also that of a reused run.

        Raises:
            AgentError: the command has failed, with the end of its output.
            Unavailable: there is no sandbox here.
        """
        log = log or CommandLog()
        key = digest(
            command,
            directory,
            tree.repositories.source.repo.path,
            self.policy.toolchains.fingerprint(),
            self.policy.unsandboxed,
        )
        # Agents that start together wait for one run. Checks of different edits don't wait for each other.
        async with self._locks.setdefault(key + await asyncio.to_thread(tree.commit), asyncio.Lock()):
            found = await asyncio.to_thread(self._cache.find, key, lambda one: one.inputs.is_valid_for(tree))
            if found is None:
                return await self._make(_Run(command, tree, directory, key, CommandLog(log.write)))
        log.write(await asyncio.to_thread((found.directory / OUTPUT).read_bytes))
        log.note("[reused: nothing that it has read has changed]")
        return found

    async def _make(self, run: _Run) -> Prepared:
        """Run the command on a fresh checkout, with the caches of an earlier run."""
        tree = run.tree
        # Only a run that has read nothing but the base's files, or this snapshot's, may pass on its caches:
        # otherwise one agent's rejected install script would affect the others.
        base = {**tree.files, **tree.repositories.store.files}

        def is_trusted(one: Manifest) -> bool:
            return not one.inputs.differing(tree.files) or not one.inputs.differing(base)

        older = await asyncio.to_thread(self._cache.find, run.key, is_trusted)
        limits = replace(FOR_PREPARE, disk_bytes=FOR_PREPARE.disk_bytes + tree.size)
        async with await open_sandbox(limits, self.policy.for_project(tree.clone)) as sandbox:
            await sandbox.in_thread(tree.write, sandbox.checkout)
            if older is not None:
                await older.install_caches(sandbox)
                # For tools like make, edited files must be newer than what was built from them.
                for path in tree.files.keys() & older.manifest.inputs.differing(tree.files):
                    os.utime(sandbox.checkout / path, follow_symlinks=False)
            observation = await sandbox.in_thread(Observation, sandbox.checkout, tree)
            await self._execute(run, sandbox)
            await sandbox.in_thread(sandbox.remove_shared_files)
            try:
                return await sandbox.in_thread(self._store, run, sandbox.root, observation, older)
            except OSError as error:
                raise AgentError(
                    f"the result of {run.command!r} can't be stored: {error.strerror}"
                ) from error

    async def _execute(self, run: _Run, sandbox: Sandbox) -> None:
        ways = Forwarding(sandbox)
        try:
            session = await sandbox.start(
                ["/bin/sh", "-c", run.command],
                await ways.to_internet(self.policy.refused),
                read_only=run.tree.shared,
                stderr=asyncio.subprocess.STDOUT,
                directory=run.directory,
            )
            status, tail = await run.log.record(run.command, session, FOR_PREPARE.output_bytes)
        finally:
            await ways.close()
        if status != 0:
            notes = [f"codeconvoy: {one}" for one in (*self.policy.toolchains.problems, *ways.failures)]
            for note in notes:
                run.log.note(note)
            output = "\n".join((tail.decode(errors="replace").strip(), *notes))
            raise AgentError(
                f"{run.command!r} has ended with status {status}: {last_lines(output, _EXCERPT_CHARS)}"
            )

    def _store(self, run: _Run, root: Path, observation: Observation, older: Prepared | None) -> Prepared:
        inputs, changed, written = observation.finish()
        if older is not None:  # thanks to its caches, this run may not have opened every file that matters
            files = run.tree.files
            inputs.read.update(
                {path: files[path].blob for path in older.manifest.inputs.read if path in files}
            )
        paths = [
            *(f"{CHECKOUT}/{path}" for path in written),
            *(f"{HOME}/{name}" for name in os.listdir(root / HOME)),
        ]
        sizes = {path: measure(root / path) for path in paths}
        if (size := sum(sizes.values())) > self._cache.max_bytes:
            raise AgentError(
                f"{run.command!r} has written {size // _MEGABYTE} MB, more than the cache holds. "
                "Raise CONVOY_PREPARED_MEGABYTES"
            )

        def write(directory: Path) -> None:
            store_files(root, sizes, directory, older, observation.begun_ns)
            (directory / OUTPUT).write_bytes(run.log.content())

        return self._cache.add(run.key, Manifest(inputs, tuple(changed), size), write)
