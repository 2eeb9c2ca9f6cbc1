"""The gated fleet, whose jobs have a planner that revises at random.

Steps fail, are incomplete, find further work or run out of money. Users stop steps and send messages, often
at the moment at which the planner answers.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from random import Random

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError, BadInput, OverBudget
from codeconvoy.schemas.job.fold import fold
from codeconvoy.schemas.job.scheduling.plan_steps import steps_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.step import Dispatch
from codeconvoy.schemas.job_facts import (
    CommandAction,
    CommandSubmitted,
    JobFact,
    JobStatus,
    MessageSent,
    RoundAnswered,
    RuleAdded,
    StopRequested,
    Submission,
)
from codeconvoy.schemas.job_spec import Pipeline
from codeconvoy.schemas.parts.plan_records import PlanProgress, StepState
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import ProposalPayload, Proposed
from codeconvoy.schemas.results import Planned, Worked
from codeconvoy.schemas.tasks import PlanWork, Task
from codeconvoy.workers.coding.wording.plan_changes import NO_CHANGES, parse_changes
from codeconvoy.workers.coding.wording.plan_format import parse_plan
from codeconvoy.workers.roles.handlers import Handlers
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.tasks.task_handler import Executor
from tests.simulation.checks import OF_COMMANDS, Folded
from tests.simulation.gate_checks import gate_problems
from tests.simulation.gated_fleet import SimulatedGatedFleet, gated_plan_of
from tests.simulation.loop import SimulationLoop
from tests.simulation.plans import Plan
from tests.simulation.process import SimProcess
from tests.simulation.refold import records_of
from tests.simulation.world import CODEC, Engines


def planned_plan_of(seed: int, *, stormy: bool = False) -> Plan:
    """Return the gate's plan with one job, whose goals come from a planner."""
    plan = gated_plan_of(seed, stormy=stormy)
    job = plan.jobs[0]
    spec = msgspec.structs.replace(
        job.spec,
        goal="the request",
        tasks=(),
        planner=plan.editors[0],
        pipeline=Pipeline(generate=plan.editors, review=(), test=()),
        parallel=Random(f"width {seed}").choice((0, 2)),
    )
    return replace(plan, jobs=(replace(job, spec=spec),))


class PlannedFleet(SimulatedGatedFleet):
    def __init__(self, plan: Plan, loop: SimulationLoop, engines: Engines) -> None:
        super().__init__(plan, loop, engines)
        self.begun: list[Task] = []
        """The rounds that agents have begun."""
        self._commands: asyncio.Queue[tuple[str, CommandAction]] = asyncio.Queue()

    async def work(self) -> None:
        await super().work()
        producer = self.bus.producer("user")
        number = 0
        while not self.is_done():
            with suppress(TimeoutError):
                async with asyncio.timeout(5):
                    job_id, action = await self._commands.get()
                number += 1
                submission = Submission(key=b"command %d" % number, partition=OF_COMMANDS)
                fact = JobFact(
                    fact_id=ids.derived("command", number),
                    job_id=job_id,
                    timestamp=0,
                    source="client",
                    payload=CommandSubmitted(submission=submission, action=action),
                )
                await self.write(producer, [Outgoing(self.topics.jobs, job_id, CODEC.encode(fact))])

    def is_done(self) -> bool:
        submitted = {record.key for record in records_of(self.broker, self.topics.jobs)}
        return super().is_done() and submitted <= self._watch.look().keys()

    def interfere(self, task: Task) -> None:
        """Have the user act now, perhaps. A message that finds its job ended starts another one."""
        steps = [one for one in self.begun if one.plan_scope is None and one.job_id == task.job_id]
        if steps and self.random.random() < (0.5 if task.plan_scope else 0.1) and len(self.begun) < 30:
            step = self.random.choice(steps).task_id
            actions = (
                StopRequested(task_id=step, by="ann"),
                MessageSent(task_id=step, text="Mind this", by="ann"),
                RuleAdded(text=f"rule {len(self.begun)}", by="ann"),
            )
            self._commands.put_nowait((task.job_id, self.random.choice(actions)))

    def _executor(self, process: SimProcess, handlers: Handlers) -> Executor:
        executor = super()._executor(process, handlers)
        return PlanningAgent(executor, self) if process.kind in self.plan.editors else executor


@dataclass(frozen=True, slots=True)
class PlanningAgent:
    """The `Executor` of an agent that plans, or does a step. Its plans pass the product's own validation."""

    coder: Executor
    fleet: PlannedFleet

    async def close(self) -> None:
        await self.coder.close()

    async def execute(self, task: Task) -> ProposalPayload | None:
        random = self.fleet.random
        self.fleet.begun.append(task)
        if self.fleet.plan.seed % 4 == 0 and len(self.fleet.begun) > 8:
            raise OverBudget("the budget is used up")
        if random.random() < 0.15 and len(self.fleet.begun) > 1:
            raise AgentError("the agent has given up")
        if (work := task.plan_scope) is not None:
            await asyncio.sleep(random.random() * 4)
            self.fleet.interfere(task)
            await asyncio.sleep(random.choice((0, 0, 1)))
            return Proposed(snapshot=task.after, terms=task.terms, result=self._plan(task, work))
        proposed = await self.coder.execute(task)
        self.fleet.interfere(task)
        further_work = ("more",) if random.random() < 0.1 else ()
        report = AgentReport(is_incomplete=random.random() < 0.15, further_work=further_work)
        return msgspec.structs.replace(proposed, result=Worked(report=report, delivered=task.last_message))

    def _plan(self, task: Task, work: PlanWork) -> Planned:
        if work.progress is None:
            tasks = self._new_steps(task, [], self.fleet.random.randint(1, 5))
            return parse_plan(json.dumps({"tasks": tasks}).encode(), work.roles)
        for _ in range(5 if len(work.continues) < 5 else 0):
            with suppress(BadInput):
                return parse_changes(self._changes(task, work.progress), work.progress, work.roles)
        return parse_changes(NO_CHANGES.encode(), work.progress, work.roles)

    def _new_steps(self, task: Task, known: list[str], count: int) -> list[dict[str, object]]:
        random = self.fleet.random
        steps = []
        for number in range(count):
            name = f"{task.task_id[:4]}-{number}"
            needs = random.sample(known, 1) if known and random.random() < 0.4 else []
            steps.append({"id": name, "goal": f"Do {name}", "needs": needs})
            known = [*known, name]
        return steps

    def _changes(self, task: Task, progress: PlanProgress) -> bytes:
        random = self.fleet.random
        names = [step.id for step in progress.steps]
        undone = [step.id for step in progress.steps if step.state.is_undone] or names
        answer = {
            "tasks": self._new_steps(task, names, random.choice((0, 0, 1, 2))),
            "withdraw": random.sample(random.choice((names, undone)), random.choice((0, 0, 1))),
            "messages": dict.fromkeys(random.sample(undone, random.choice((0, 0, 1))), "Go on"),
            "met": random.random() < 0.5,
            "missing": "the rest" if random.random() < 0.1 else "",
        }
        if random.random() < 0.3:
            answer["tasks"].append({"id": random.choice(names), "goal": f"Do it as {task.task_id} has it"})
        return json.dumps(answer).encode()


_OF_FURTHER_JOBS = ("_answers: there are other jobs", "_answers: answers to nothing")


def plan_problems(fleet: PlannedFleet) -> list[str]:
    usual = [problem for problem in gate_problems(fleet) if not problem.startswith(_OF_FURTHER_JOBS)]
    return [*usual, *(f"_plan: {problem}" for problem in dict.fromkeys(_replay(fleet)))]


def _replay(fleet: PlannedFleet) -> Iterator[str]:
    """No revision is lost or repeated, the user's stops hold, and only a final turn lets a job succeed."""
    jobs: dict[str, JobState] = {}
    answered: dict[tuple[str, str], Planned] = {}
    for fact in Folded(fleet).facts:
        before = jobs.get(fact.job_id, JobState(job_id=fact.job_id))
        job, commands = fold(before, fact)
        jobs[fact.job_id] = job
        payload = fact.payload
        has_landed = isinstance(payload, RoundAnswered) and payload.answer.kind is AnswerKind.LANDED
        if has_landed and isinstance(payload.result, Planned) and before.ends_as is None:
            answered.setdefault((fact.job_id, payload.task_id), payload.result)
        declined = {one.task_id for one in steps_of(before) if one.state is StepState.DECLINED}
        dispatched = {command.task.task_id for command in commands if isinstance(command, Dispatch)}
        stopped = {task_id for task_id in declined & dispatched if not before.tasks[task_id].status.is_open}
        if stopped and not isinstance(payload, CommandSubmitted):
            yield f"a step that the user has stopped was continued: {stopped}"
        if sum(1 for state in job.tasks.values() if state.task.plan_scope and state.status.is_open) > 1:
            yield "the planner has two turns at once"
    for job in jobs.values():
        yield from _ended_plan(job, [plan for (job_id, _), plan in answered.items() if job_id == job.job_id])


def _ended_plan(job: JobState, answers: list[Planned]) -> Iterator[str]:
    steps = steps_of(job)
    earlier = {status.id for status in job.planning.earlier_steps}
    written = {task.id for answer in answers for task in answer.tasks} - earlier
    listed = Counter(one.id for one in steps)
    if steps and (written - listed.keys() or max(listed.values()) > 1):
        yield f"the planner has written {sorted(written)}, and the job has {dict(listed)}"
    added = Counter(name for revision in job.planning.revisions for name in revision.added)
    if any(count > 1 for count in added.values()):
        yield f"a revision was repeated: {dict(added)}"
    if job.status is JobStatus.SUCCEEDED and job.planner:
        turn = job.tasks.get(job.planning.turns[0])
        has_seen_all = turn is not None and all(turn.task.after >= one.task.change for one in steps)
        if not (has_seen_all or len(steps) == 1):
            yield "the job has succeeded, and its planner has not seen the last change"
        if undone := [one.id for one in steps if one.state in (StepState.FAILED, StepState.INCOMPLETE)]:
            yield f"the job has succeeded without {undone}"
