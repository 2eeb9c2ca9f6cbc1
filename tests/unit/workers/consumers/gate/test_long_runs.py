"""A job's last check under the default limits: it may take hours, but one that hangs is not repeated."""

import asyncio

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.job_facts import CheckRunning
from codeconvoy.schemas.parts.gate_records import (
    MAX_CHECK_SECONDS,
    CheckOutcome,
    GateConfigured,
    GateSettings,
)
from codeconvoy.schemas.tasks import CheckWork
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from tests.support.worlds.gate_world import GateWorld
from tests.support.worlds.task_world import a_task

QUIET_SECONDS = 40


def last_check(seconds: float, outcome: CheckOutcome) -> GateWorld:
    """Run a last check in a round of one minute, with a check that ends like this after `seconds`."""
    world = GateWorld({"a": b"a"})
    settings = GateSettings(seconds=MAX_CHECK_SECONDS, quiet_seconds=QUIET_SECONDS)
    world.log.add(world.record(GateConfigured(settings=settings), ""))

    async def run(request):
        await asyncio.sleep(seconds)
        return CheckRun(outcome, "output")

    world.interfere = run
    task = a_task(CheckWork(command="check", is_fresh=True), role="runner", path="")
    task = replace(task, deadline_seconds=60, quiet_seconds=QUIET_SECONDS)
    world.loop.run_until_complete(world.handle(world.executor, task))
    return world


def test_a_run_outlasts_its_round_and_is_reported_each_minute():
    world = last_check(150, CheckOutcome.PASSED)
    assert [request.seconds for request in world.requests] == [MAX_CHECK_SECONDS]
    assert world.state.runs == 1
    assert [fact.payload for fact in world.log.facts] == [CheckRunning()] * 2


@pytest.mark.parametrize(("outcome", "runs"), [(CheckOutcome.TIMED_OUT, 1), (CheckOutcome.FAILED, 2)])
def test_a_failure_is_repeated_but_a_hang_is_not(outcome, runs):
    assert len(last_check(QUIET_SECONDS, outcome).requests) == runs
