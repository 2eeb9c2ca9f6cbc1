"""Decides by a control run whether an install that has used the network has failed in an outage.

1. If changed files fail, the base commit is installed without earlier downloads, which would hide an outage.
2. If that passes, the files are tried once more, since one download may have failed. Then they are at fault.
3. If the base commit fails, the task waits: long if the command is known to have worked, and else briefly,
   since it may be wrong. After that, the failure counts. A long outage is not held against the change.
"""

import asyncio
from enum import Enum, auto
from typing import NamedTuple, Protocol

from cachetools import LRUCache, TTLCache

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
        """Return whether an install without earlier downloads uses the network and fails."""
        ...

    async def has_installed(self, tree: SnapshotTree) -> bool:
        """Return whether this machine has a result for the inputs of a tree."""
        ...


class InstallVerdict(Enum):
    """The consequence of a failed install."""

    FAILED = auto()
    REPEAT = auto()
    """The control run has passed, but an outage may have ended just before it."""
    WAIT = auto()
    LASTING_OUTAGE = auto()
    """The wait is over, and the base commit still fails, although it has worked."""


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
        self._at_fault: TTLCache[tuple[str, str], None] = TTLCache(_MAX_KEPT, GAP_SECONDS)
        """The commands and commits that have failed while the base commit could be installed."""

    def note_pass(self, command: str, tree: SnapshotTree) -> None:
        self._failing.pop((tree.repositories.workspace, command), None)

    async def judge(
        self, installer: Installer, command: str, tree: SnapshotTree, began: float
    ) -> InstallVerdict:
        """Judge a failed install that `began` at this time of the loop's clock."""
        workspace = tree.repositories.workspace
        if not workspace:
            return InstallVerdict.FAILED
        base = tree
        if tree.edited or tree.committed.changes:
            install = command, await asyncio.to_thread(tree.commit)
            if install in self._at_fault:
                return InstallVerdict.FAILED
            base = await self._snapshots.read(workspace, 0)
            if not await installer.fails_online(base):
                self._at_fault[install] = None
                return InstallVerdict.REPEAT
        now = asyncio.get_running_loop().time()
        earlier = self._failing.get((workspace, command))
        since = earlier.since if earlier and began - earlier.latest < GAP_SECONDS else now
        self._failing[workspace, command] = _Failing(since, now)
        if now - since < Outage.SHORT_PATIENCE:
            return InstallVerdict.WAIT
        if not (await installer.has_installed(base) or await self._has_passed_preflight(workspace, command)):
            return InstallVerdict.FAILED
        if now - since < PATIENCE_SECONDS:
            return InstallVerdict.WAIT
        return InstallVerdict.LASTING_OUTAGE

    async def _has_passed_preflight(self, workspace: str, command: str) -> bool:
        """Return whether the command has worked for a running job, perhaps on another machine."""
        for job in await self._jobs.recent(ended=0):
            if job.spec is not None and job.spec.workspace == workspace:
                checked = preflight_of(job)
                if checked and checked.executed and command in (job.spec.prepare, checked.hooks_install):
                    return True
        return False
