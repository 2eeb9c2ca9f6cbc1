"""Finds the workers that a fleet on demand needs to fix pull requests, and whether it must keep running.

No command asks for these workers, since the fleet starts such jobs by itself.
"""

import asyncio
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.pull_requests.wishes import current_records, running_fixes
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.poll_marks import was_polled
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.pull_request.merge_waits import awaits_queue
from codeconvoy.schemas.pull_request.record import PullRecord
lazy from codeconvoy.orchestrator.job_file.loading import roles_asked

LOOK_MS = 900_000
"""A fleet stays this long for a look at its pull requests, after its start and after each fix."""
_READ_SECONDS = 10.0


class UpkeepNeeds:
    """Tracks the roles that fixes of pull requests need, and whether a fleet on demand must stay for them.

    It covers the time since the git worker has started.
    """

    def __init__(self, started_at: int) -> None:
        self._started_at = started_at
        self._behind_since: int | None = None
        self._records: list[PullRecord] = []
        self.roles_by_fix: dict[str, set[str]] = {}
        """The roles of each open job that fixes a pull request, except those reported as unavailable."""

    @property
    def has_fixes(self) -> bool:
        return bool(self.roles_by_fix)

    @property
    def roles(self) -> set[str]:
        return set().union(*self.roles_by_fix.values())

    def keeps_fleet(self, now: int) -> bool:
        if any(awaits_queue(record, now) for record in self._records):  # each git worker comes with a runner
            return True
        return self.has_fixes or (self._behind_since is not None and now < self._behind_since + LOOK_MS)

    async def refresh(self, fleet: Fleet, *, is_exact: bool = False) -> None:
        """Read the records of the open pull requests again, and update the roles that their fixes need.

        If `is_exact`, first wait until the projection has all that the git worker has written.
        """
        with suppress(Unavailable, RedisError, TimeoutError):  # during an outage, the last answer stands
            async with asyncio.timeout(_READ_SECONDS):
                await self._read(fleet, is_exact)

    async def _read(self, fleet: Fleet, is_exact: bool) -> None:
        records = list(filter(_was_asked_for, (await fleet.jobs().open_pull_requests()).values()))
        polled = [await was_polled(fleet, record, self._started_at) for record in records if record.upkeep]
        if is_exact:
            records = list((await current_records(fleet, [record.workspace for record in records])).values())
        self._records = records
        # A fix goes on after its pull request has ended, and then no open record names it.
        fixes = {*self.roles_by_fix, *(job.job_id for record in records for job in running_fixes(record))}
        had_fixes = self.has_fixes
        self.roles_by_fix = await _roles_of_open(fleet, fixes)
        if all(polled) and all(record.is_reported for record in records) and not fixes:
            self._behind_since = None
        elif had_fixes or self._behind_since is None:
            self._behind_since = fleet.now()


def _was_asked_for(record: PullRecord) -> bool:
    return record.link.number > 0 and any(job.own_upkeep or job.notes.upkeeps for job in record.jobs)


async def _roles_of_open(fleet: Fleet, job_ids: set[str]) -> dict[str, set[str]]:
    if not job_ids:
        return {}
    return {
        job.job_id: set(roles_asked(job.spec)) - job.following.unavailable_roles.keys()
        for job in await fleet.jobs().load(job_ids)
        if job.spec is not None and not (job.ended or job.waits_for_group)
    }
