"""Calls a handler of the board on `GoalJobs`, without a server."""

from unittest.mock import MagicMock, Mock

from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.fleet_access import FleetSession
from codeconvoy.orchestrator.ui.board.urls import Query
from codeconvoy.orchestrator.ui.board.visit import Visit


def visit(jobs, job, handle, **query):
    async def run():
        options = Mock(is_personal=True, is_read_only=False, settings=Settings(cache=jobs.fleet.cache))
        session = FleetSession(jobs.fleet)
        given = {"job": job.job_id, **query}
        try:
            return await handle(Visit(options, session, jobs.fleet, MagicMock(), given, Query(query), "ann"))
        finally:
            await session.close()

    return jobs.wait(run())
