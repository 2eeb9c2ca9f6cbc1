"""While a board is open without agents, an interrupted job loses neither a round nor its question."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.orchestrator.hosting.local import interrupted_jobs
from codeconvoy.orchestrator.hosting.local.interrupted_jobs import RENEW_SECONDS, pause_interrupted_jobs
from codeconvoy.orchestrator.hosting.local.reservations import FleetRequest
from codeconvoy.schemas.job.state import SERVICE_ROLES, TaskStatus
from codeconvoy.schemas.job.timing.waits import next_look, timed_facts
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import HumanSpec
from codeconvoy.schemas.results import Asked
from tests.support.worlds.begun_jobs import at_work
from tests.support.worlds.job_world import JOB

JOB_SECONDS = 300


@pytest.fixture
def world(monkeypatch):
    """A job with one goal that asks, and one that waits for its agent."""
    limits = {"task_deadline_seconds": JOB_SECONDS // 2, "deadline_seconds": JOB_SECONDS}
    world, task = at_work(2, human=HumanSpec(wait_for_answers=True), **limits)
    world.answer(task, result=Asked(question="Which database?"))

    async def write_facts(_, by_job):
        world.say(*by_job.values())

    monkeypatch.setattr(interrupted_jobs, "write_facts", write_facts)
    return world


async def outlast_job(world, requests, running):
    """Run the fleet's loop and the orchestrator for twice the job's time."""
    fleet = Mock(jobs=lambda: AsyncMock(**{"recent.return_value": [world.state]}))
    for _ in range(round(2 * JOB_SECONDS / RENEW_SECONDS)):
        await pause_interrupted_jobs(fleet, requests, running)
        end = world.now + round(1000 * RENEW_SECONDS)
        while (due := next_look(world.state)) <= end:
            world.now = max(world.now, due)
            world.say(*timed_facts(world.state, world.now))
        world.now = end


def test_no_deadline_passes_while_the_agents_are_stopped(world):
    asyncio.run(outlast_job(world, [], SERVICE_ROLES))
    goals = [(state.status, state.troubles) for state in world.state.tasks.values() if state.unit]
    assert goals == [(TaskStatus.ASKING, ()), (TaskStatus.DISPATCHED, ())]
    assert world.state.ends_as is None


@pytest.mark.parametrize(
    ("requests", "running"),
    [([], (*SERVICE_ROLES, "coder")), ([FleetRequest((), {}, attends=(JOB,))], SERVICE_ROLES)],
    ids=["its workers run", "a command attends it"],
)
def test_any_other_job_keeps_its_time_limit(world, requests, running):
    asyncio.run(outlast_job(world, requests, running))
    assert world.state.ends_as is JobStatus.TIMED_OUT
