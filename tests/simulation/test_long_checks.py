"""A fleet in virtual time takes a job with a check of two hours to its end, under the default limits."""

import asyncio
from dataclasses import dataclass, replace
from functools import partial

import msgspec
import pytest

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from tests.simulation import gated_fleet, simulation
from tests.simulation.gated_fleet import StubChecker
from tests.simulation.warm_fleet import WarmFleet, warm_plan_of, warm_problems
from tests.simulation.world import Storm

HOUR = 3_600


@dataclass(frozen=True, slots=True)
class LimitedChecker(StubChecker):
    """Stops a run at its time limit, as the sandbox does."""

    async def run(self, request):
        if request.seconds < self.fleet.check_seconds:
            await asyncio.sleep(request.seconds)
            return CheckRun(CheckOutcome.TIMED_OUT, "stopped", seconds=request.seconds)
        return await StubChecker.run(self, request)


def slow_world(seed, loop, engines, stormy):
    plan = warm_plan_of(0)
    job = plan.jobs[0]
    spec = msgspec.structs.replace(job.spec, tasks=job.spec.tasks[:1], task_deadline_seconds=0)
    calm = Storm(faults=0, calm_seconds=5, max_delay=0.0, failure_rate=0.0)
    fleet = WarmFleet(replace(plan, jobs=(replace(job, spec=spec),), storm=calm, twins=False), loop, engines)
    fleet.check_seconds = 2.1 * HOUR
    return fleet, partial(warm_problems, fleet)


@pytest.mark.extended
@pytest.mark.journey
def test_a_job_with_a_check_of_two_hours_succeeds(monkeypatch):
    monkeypatch.setattr(gated_fleet, "StubChecker", LimitedChecker)
    monkeypatch.setitem(simulation.WORLDS, "slow", slow_world)
    monkeypatch.setitem(simulation.LENGTHS, "slow", 10)
    verdict = simulation.simulate("slow", 0, end_seconds=HOUR)
    assert (verdict.ends, verdict.problems) == (("succeeded",), ()), verdict.report()
