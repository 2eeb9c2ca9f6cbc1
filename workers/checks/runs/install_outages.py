"""Decides by a control run whether an install that has used the network has failed in an outage.

1. A failure with edits is not judged here. Its caller runs the snapshot without them, as for any failure.
2. If a snapshot fails, the base commit is installed from scratch. If that passes, the files are at fault.
3. If the base commit fails, the task waits: long if the command is known to have worked, and else briefly,
   since it may be wrong. After that, the failure counts.
"""

import asyncio
from typing import NamedTuple, Protocol

from cachetools import LRUCache

from codeconvoy.schemas.errors import Outage
from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.workers.runtime.projection.protocol import Jobs
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree

PATIENCE_SECONDS = 1800.0
"""The longest wait. It is shorter than for a host, since a withdrawn package looks like an outage."""
GAP_SECONDS = 300.0
"""If no install was tried for this long, the next failure begins another outage."""
_MAX_KEPT = 10_000


class Installer(Protocol):
    """Runs one `prepare` command."""

    async def fails_online(self, tree: SnapshotTree) -> bool:
        """Return whether an install from scratch uses the network and fails."""
        ...

    async def has_installed(self, tree: SnapshotTree) -> bool:
        """Return whether this machine has a result for the inputs of a tree."""
        ...


class _Failing(NamedTuple):
    """Times on the loop's clock."""

    since: float
    latest: float


class InstallOutages:
    """The failing installs of one worker."""

    def __init__(self, snapshots: Snapshots, jobs: Jobs) -> None:
        self._snapshots = snapshots
        self._jobs = jobs
        self._failing = LRUCache[tuple[str, str], _Failing](_MAX_KEPT)

    def note_pass(self, command: str, tree: SnapshotTree) -> None:
        self._failing.pop((tree.repositories.workspace, command), None)

    async def should_wait(self, installer: Installer, command: str, tree: SnapshotTree, began: float) -> bool:
        """Judge a failed install that `began` at this time of the loop's clock."""
        workspace = tree.repositories.workspace
        if tree.edited or not workspace:
            return False
        base = tree
        if tree.committed.changes:
            base = await self._snapshots.read(workspace, 0)
            if not await installer.fails_online(base):
                return False
        now = asyncio.get_running_loop().time()
        earlier = self._failing.get((workspace, command))
        since = earlier.since if earlier and began - earlier.latest < GAP_SECONDS else now
        self._failing[workspace, command] = _Failing(since, now)
        if now - since < Outage.SHORT_PATIENCE:
            return True
        if now - since >= PATIENCE_SECONDS:
            return False
        return await installer.has_installed(base) or await self._has_passed_preflight(workspace, command)

    async def _has_passed_preflight(self, workspace: str, command: str) -> bool:
        """Return whether the command has worked for a running job, perhaps on another machine."""
        for job in await self._jobs.recent(ended=0):
            if job.spec is not None and (job.spec.workspace, job.spec.prepare) == (workspace, command):
                checked = preflight_of(job)
                if checked is not None and checked.executed:
                    return True
        return False
