"""Runs a job's `prepare` command, and reuses its result while all that it depends on is unchanged."""

import asyncio
import os
import weakref
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.workers.isolation.checkouts.build_caches import WarmStart
from codeconvoy.workers.isolation.checkouts.download_failures import RETRY_SECONDS, transient_failure
from codeconvoy.workers.isolation.checkouts.file_roles import is_manifest
from codeconvoy.workers.isolation.checkouts.prepare_inputs import Inputs, digest
from codeconvoy.workers.isolation.checkouts.prepare_observation import Observation
from codeconvoy.workers.isolation.checkouts.prepare_rules import (
    find_inputs,
    inspect_output,
    only_downloads,
    with_older,
)
from codeconvoy.workers.isolation.checkouts.prepared import OUTPUT, Manifest, Prepared, measure, store_files
from codeconvoy.workers.isolation.checkouts.prepared_cache import PreparedCache
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from codeconvoy.workers.isolation.sandbox.forwarding import Forwarding
from codeconvoy.workers.isolation.sandbox.launcher.plan import CHECKOUT, HOME
from codeconvoy.workers.isolation.sandbox.limits import FOR_PREPARE, PREPARED_MEGABYTES
from codeconvoy.workers.isolation.sandbox.policy import STRICT, SandboxPolicy
from codeconvoy.workers.isolation.sandbox.sandbox import Sandbox, open_sandbox

_MEGABYTE = 1024**2
_EXCERPT_CHARS = 1000
_FIRST_RUN = "this worker has no result of it for these tools"


class _DownloadError(AgentError):
    """A command has failed in a way that may not recur."""

    def __init__(self, reason: str, cause: str) -> None:
        super().__init__(reason)
        self.cause = cause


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
        self.passes = cache / "passes"
        """The directory of `CommandPasses`."""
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
        key = self.key(command, tree, directory)
        # Agents that start together wait for one run. Checks of different edits don't wait for each other.
        async with self._locks.setdefault(key + await asyncio.to_thread(tree.commit), asyncio.Lock()):
            found = await asyncio.to_thread(self._find, key, lambda inputs: inputs.is_valid_for(tree))
            if found is None:
                return await self._make_with_retries(_Run(command, tree, directory, key, log))
        log.write(await asyncio.to_thread((found.directory / OUTPUT).read_bytes))
        log.note("[reused: nothing that it depends on has changed]")
        return found

    async def warm_start(
        self, command: str, tree: SnapshotTree, prepared: Prepared | None, *, directory: str = ""
    ) -> WarmStart:
        """Return the build caches for a snapshot. `prepared` is the command's result, if there is one."""
        return await WarmStart.find(self._cache, self.key(command, tree, directory), tree, prepared)

    def key(self, command: str, tree: SnapshotTree, directory: str) -> str:
        """Return a hash of a command, its repository, and all that a sandbox shows it of this machine."""
        return digest(
            command,
            directory,
            tree.repositories.source.repo.path,
            self.policy.for_project(tree.clone).toolchains.fingerprint(),
            self.policy.unsandboxed,
        )

    def _find(self, key: str, accept: Callable[[Inputs], bool]) -> Prepared | None:
        return self._cache.find(key, lambda one: one.inputs is not None and accept(one.inputs))

    def _find_older(self, run: _Run) -> tuple[Prepared | None, str]:
        """Return the result whose caches a run may begin with, and why no result can be reused."""
        tree = run.tree
        # Only a run that has read nothing but the base's files, or this snapshot's, may pass on its caches:
        # otherwise one agent's rejected install script would affect the others.
        base = {**tree.files, **tree.repositories.store.files}
        older = self._find(run.key, lambda one: not one.differing(tree.files) or not one.differing(base))
        nearest = older or self._find(run.key, lambda one: True)
        inputs = nearest.manifest.inputs if nearest else None
        return older, (inputs.why_invalid(tree) if inputs else "") or _FIRST_RUN

    async def _make_with_retries(self, run: _Run) -> Prepared:
        older, reason = await asyncio.to_thread(self._find_older, run)
        await run.log.announce_prepare(reason)
        for attempt, seconds in enumerate(RETRY_SECONDS, 2):
            try:
                return await self._make(replace(run, log=CommandLog(run.log.write)), older)
            except _DownloadError as error:
                attempts = f"attempt {attempt} of {len(RETRY_SECONDS) + 1}"
                await run.log.announce_prepare(
                    f"a download failed ({error.cause}); {attempts} in {seconds:.0f} s"
                )
            await asyncio.sleep(seconds)
        return await self._make(replace(run, log=CommandLog(run.log.write)), older)

    async def _make(self, run: _Run, older: Prepared | None) -> Prepared:
        """Run the command on a fresh checkout, with the caches of an earlier run."""
        tree = run.tree
        limits = replace(FOR_PREPARE, disk_bytes=FOR_PREPARE.disk_bytes + tree.size)
        async with await open_sandbox(limits, self.policy.for_project(tree.clone)) as sandbox:
            await sandbox.in_thread(partial(tree.write, is_aged=False), sandbox.checkout)
            if older is not None and older.manifest.inputs is not None:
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
            reason = f"{run.command!r} has ended with status {status}: {last_lines(output, _EXCERPT_CHARS)}"
            cause = "" if session.timed_out else transient_failure(output)
            raise _DownloadError(reason, cause) if cause else AgentError(reason)

    def _store(self, run: _Run, root: Path, observation: Observation, older: Prepared | None) -> Prepared:
        accesses = with_older(observation.finish(), older.manifest.inputs if older else None, run.tree)
        inputs = find_inputs(run.command, run.tree, accesses, inspect_output(root, run.tree, accesses))
        changed, written = ((), ()) if only_downloads(run.command) else (accesses.changed, accesses.written)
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

        manifest = Manifest(inputs, changed, size, has_generated_files=not all(map(is_manifest, written)))
        return self._cache.add(run.key, manifest, write)
