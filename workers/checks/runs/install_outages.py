"""Finds out whether a failed install or script is due to a network outage, or to the project's files.

1. If the install fails on changed files, it runs on the base commit too, without earlier downloads, which
   would hide an outage. A failure there is a sign of an outage.
2. The base commit may not use the server that is down. So a failed connection or a status such as 503 is a
   sign too, unless the command has lately passed in spite of it.
3. TLS hides most statuses, so the servers of a failed command are probed. Some healthy servers fail every
   probe. To distinguish them, a server is also probed when a command first passes with it.
4. Each sign is timed, and notes whether its command, connection or probe has ever worked. From that,
   `judge_download` decides whether to repeat the command, to wait, or to count the failure.
"""

import asyncio
from collections.abc import Hashable
from enum import IntEnum, auto
from typing import NamedTuple, Protocol

from cachetools import LRUCache, TTLCache

from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.workers.failure_owner import OutageSign
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.sandbox.web_contacts import OUTAGE_STATUSES, WebContacts
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree

GAP_SECONDS = 300.0
"""If no install was tried for this long, the next failure begins another outage."""
_MAX_KEPT = 10_000


class Installer(Protocol):
    """The two questions that `InstallOutages` asks about a job's `prepare` command."""

    async def fails_online(self, tree: SnapshotTree) -> bool:
        """Return whether an install without earlier downloads uses the network and fails."""
        ...

    async def has_installed(self, tree: SnapshotTree) -> bool:
        """Return whether this machine has a result for the inputs of a tree."""
        ...


class DownloadEvidence(NamedTuple):
    """Whether a failed download looks like an outage, and may be repeated: the input of `judge_download`."""

    sign: OutageSign | None = None
    may_repeat: bool = False


class _Failing(NamedTuple):
    """When a series of failures began, and when its latest failure was, on the event loop's clock."""

    since: float
    latest: float


class _Step(IntEnum):
    """How a server was contacted: by a connection, a request or a probe, the clearest sign first."""

    CONNECTION = auto()
    REQUEST = auto()
    """It never counts as having worked, since a server may fail only for a package that does not exist."""
    PROBE = auto()


class _Contact(NamedTuple):
    step: _Step
    server: str

    def describe_failure(self) -> str:
        if self.step is _Step.CONNECTION:
            return f"can't connect to {self.server!r}"
        return f"uses {self.server!r}, which is unavailable or overloaded"


def _failures_in(contacts: WebContacts) -> list[_Contact]:
    return [
        *(_Contact(_Step.CONNECTION, server) for server in contacts.unreached),
        *(_Contact(_Step.REQUEST, server) for server in contacts.failed_requests),
        *(_Contact(_Step.PROBE, server) for server in contacts.failed_probes),
    ]


class InstallOutages:
    """Tracks which servers and installs fail on one worker, to tell an outage from a broken change."""

    def __init__(self, snapshots: Snapshots, jobs: Jobs) -> None:
        self._snapshots = snapshots
        self._jobs = jobs
        self._failing = LRUCache[Hashable, _Failing](_MAX_KEPT)
        """The failures of each contact, and of each workspace's command on its base commit."""
        self._controlled: TTLCache[tuple[str, str], None] = TTLCache(_MAX_KEPT, GAP_SECONDS)
        """The commands and commits that have failed while the base commit could be installed."""
        self._worked = LRUCache[_Contact, None](_MAX_KEPT)
        self._probed = LRUCache[str, int](_MAX_KEPT)
        """The status of each server's latest probe."""
        self._unneeded: TTLCache[tuple[str, _Contact], None] = TTLCache(_MAX_KEPT, 2 * GAP_SECONDS)
        """The commands that have passed although a contact failed, each with that contact."""
        self._failed_scripts = LRUCache[str, None](_MAX_KEPT)
        """The tasks whose script has failed without a sign of an outage."""

    def note_pass(self, command: str, tree: SnapshotTree) -> None:
        self._failing.pop((tree.repositories.workspace, command), None)

    async def note_contacts(self, command: str, contacts: WebContacts, *, has_passed: bool) -> None:
        """Record which servers a command has reached or failed to reach, and probe those in doubt.

        A server that answers the probe with a status such as 503 is added to `contacts.failed_probes`.
        """
        servers = [server for server in contacts.probes if not has_passed or self._is_in_doubt(server)]
        await asyncio.gather(*(self._probe(server, contacts) for server in servers))
        for server in contacts.reached:
            self._note_success(_Contact(_Step.CONNECTION, server))
        if has_passed:
            for contact in _failures_in(contacts):
                self._unneeded[command, contact] = None

    def _is_in_doubt(self, server: str) -> bool:
        return server not in self._probed or self._probed[server] in OUTAGE_STATUSES

    async def _probe(self, server: str, contacts: WebContacts) -> None:
        probe = contacts.probes.get(server)  # a program in the background may still change them
        status = await probe() if probe else 0
        self._probed[server] = status
        if status in OUTAGE_STATUSES:
            contacts.failed_probes.add(server)
        elif status:
            self._note_success(_Contact(_Step.PROBE, server))

    def _note_success(self, contact: _Contact) -> None:
        self._worked[contact] = None
        self._failing.pop(contact, None)

    async def examine_install(
        self, installer: Installer, command: str, tree: SnapshotTree, contacts: WebContacts, began: float
    ) -> DownloadEvidence:
        """Return whether a failed `prepare` shows signs of an outage. It may run again on the base commit.

        `began` is the start of the failed run, on the event loop's clock.
        """
        workspace = tree.repositories.workspace
        if not workspace:
            return DownloadEvidence()
        base = tree
        if tree.edited or tree.committed.changes:
            install = command, await asyncio.to_thread(tree.commit)
            if install in self._controlled:
                return DownloadEvidence(self.find_down_server(command, contacts, began))
            base = await self._snapshots.read(workspace, 0)
            if not await installer.fails_online(base):
                self._controlled[install] = None
                return DownloadEvidence(self.find_down_server(command, contacts, began), may_repeat=True)
        is_known = (
            any(contact in self._worked for contact in _failures_in(contacts))
            or await installer.has_installed(base)
            or await self._has_passed_preflight(workspace, command)
        )
        seconds = self._time_failure((workspace, command), began)
        return DownloadEvidence(OutageSign("fails without any change", seconds, is_known))

    def examine_script(
        self, task_id: str, command: str, contacts: WebContacts, began: float
    ) -> DownloadEvidence:
        """Return whether a task's failed script shows signs of an outage, by the servers that it contacted.

        Without such a sign, the script may be repeated once. `began` is its start, on the event loop's clock.
        """
        if sign := self.find_down_server(command, contacts, began):
            return DownloadEvidence(sign)
        is_first = task_id not in self._failed_scripts
        self._failed_scripts[task_id] = None
        return DownloadEvidence(may_repeat=is_first)

    def find_down_server(self, command: str, contacts: WebContacts, began: float) -> OutageSign | None:
        down = [contact for contact in _failures_in(contacts) if (command, contact) not in self._unneeded]
        if not down:
            return None
        known = [contact for contact in down if contact in self._worked or contact.server in contacts.mirrors]
        contact = min(known or down)
        return OutageSign(contact.describe_failure(), self._time_failure(contact, began), bool(known))

    def _time_failure(self, key: Hashable, began: float) -> float:
        """Record a failure, and return the seconds since the first one of its series."""
        now = asyncio.get_running_loop().time()
        earlier = self._failing.get(key)
        since = earlier.since if earlier and began - earlier.latest < GAP_SECONDS else now
        self._failing[key] = _Failing(since, now)
        return now - since

    async def _has_passed_preflight(self, workspace: str, command: str) -> bool:
        """Return whether the command has worked for a running job, perhaps on another machine."""
        for job in await self._jobs.recent(ended=0):
            if job.spec is not None and job.spec.workspace == workspace:
                checked = preflight_of(job)
                if checked and checked.executed and command in (job.spec.prepare, checked.hooks_install):
                    return True
        return False
