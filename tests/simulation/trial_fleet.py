"""The gated fleet, whose agents work beside their job's preflight.

The preflight may outlast an agent's round, find the check unusable, ask about unchecked work, or fail itself.
"""

import asyncio
import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from random import Random

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.job.fold import fold
from codeconvoy.schemas.job.life_cycle.preflight import is_cleared, is_preflight
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact, JobStatus, MergeBegun, Queued, RoundAnswered
from codeconvoy.schemas.proposals import ProposalPayload, Proposed
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.workers.coding.rounds.briefing import wait_for_verdict
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.roles.handlers import Handlers
from codeconvoy.workers.tasks.task_handler import Executor
from tests.simulation.gate_checks import gate_problems
from tests.simulation.gated_fleet import SimulatedGatedFleet, gated_plan_of
from tests.simulation.plans import Plan
from tests.simulation.process import SimProcess
from tests.simulation.refold import records_of
from tests.simulation.world import CODEC

VERDICTS = (
    # Only a run of the gate may call a tree green or red in this simulation.
    *[Checked(passed=False, executed=True, exit_code=-1, timed_out=True)] * 3,
    Checked(passed=False, executed=True, exit_code=1, checks_nothing=True),
    Checked(passed=False, executed=False, exit_code=127, reason="make: not found", remedy="Install it"),
)


def trial_plan_of(seed: int, *, stormy: bool = False) -> Plan:
    """Return the gate's plan with preflights. Some of its users are asked about unchecked work."""
    plan = gated_plan_of(seed, stormy=stormy)
    random = Random(f"trial {seed}")
    jobs = []
    for job in plan.jobs:
        human = msgspec.structs.replace(job.spec.human, confirms_unchecked=random.random() < 0.7)
        jobs.append(replace(job, spec=msgspec.structs.replace(job.spec, preflight=True, human=human)))
    return replace(plan, jobs=tuple(jobs))


class SimulatedTrialFleet(SimulatedGatedFleet):
    reads_jobs = True
    # The gate's tasks wait for the preflight, whose next round is written behind them. Two of them would fill
    # a look-ahead of two, so that it is never read. A real worker reads 50,000 tasks ahead.
    min_look_ahead = 400

    def _executor(self, process: SimProcess, handlers: Handlers) -> Executor:
        return BesidePreflight(super()._executor(process, handlers), handlers.fleet.jobs(), self.random)


@dataclass(frozen=True, slots=True)
class BesidePreflight:
    """Draws the verdicts of preflights, and has finished agents wait as a coding agent's round does."""

    inner: Executor
    jobs: Jobs
    random: Random

    async def close(self) -> None:
        await self.inner.close()

    async def execute(self, task: Task) -> ProposalPayload | None:
        if is_preflight(task.work):
            await asyncio.sleep(self.random.choice((0, 2, 20, 80)))
            if self.random.random() < 0.3:
                raise AgentError("the runner has failed", retryable=self.random.random() < 0.8)
            return Proposed(snapshot=task.after, result=self.random.choice(VERDICTS))
        payload = await self.inner.execute(task)
        if not task.awaits_preflight:
            return payload
        can_gate_wait = isinstance(payload, Proposed) and payload.edits and task.terms.is_gated
        if can_gate_wait and not task.terms.hold and self.random.random() < 0.5:
            terms = msgspec.structs.replace(payload.terms, earlier_check_seconds=0.0)
            return msgspec.structs.replace(payload, terms=terms)
        await wait_for_verdict(self.jobs, task, math.inf)
        return payload


def trial_problems(fleet: SimulatedTrialFleet) -> list[str]:
    return [*gate_problems(fleet), *(f"_trial: {problem}" for problem in dict.fromkeys(_replay(fleet)))]


def _replay(fleet: SimulatedTrialFleet) -> Iterator[str]:
    """Until a job is cleared, it lands no edits, no waiting goal loses a round, and it can't succeed."""
    jobs: dict[str, JobState] = {}
    proposed: set[str] = set()
    for raw in records_of(fleet.broker, fleet.topics.jobs):
        fact = CODEC.decode(raw.value, JobFact)
        job, _ = fold(jobs.get(fact.job_id, JobState(job_id=fact.job_id)), fact)
        jobs[fact.job_id] = job
        if is_cleared(job):
            continue
        payload = fact.payload
        if isinstance(payload, Queued | MergeBegun):
            proposed.add(payload.task_id)
        if isinstance(payload, RoundAnswered) and payload.changed:
            yield f"task {payload.task_id} has landed edits before the verdict"
        if job.status is JobStatus.SUCCEEDED:
            yield f"job {job.job_id} has succeeded without a verdict"
        for task_id, state in job.tasks.items():
            if isinstance(state.task.work, EditWork) and state.task.round > 1 and task_id not in proposed:
                yield f"task {task_id} has lost a round while it waited: {state.reason}"
