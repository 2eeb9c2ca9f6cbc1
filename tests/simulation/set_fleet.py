"""The gate's fleet, in which most goals belong to a set. No part passes alone, and parts may conflict.

Each member writes a file of its own, with `has` and its goal, and `wants` and the goal of the next member.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, replace
from random import Random

import msgspec

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.proposals import Edit, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.consumers.gate.queued_base import find_joint_base
from codeconvoy.workers.consumers.job_projector import JOBS
from codeconvoy.workers.roles.handlers import Handlers
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.tasks.task_handler import Executor
from tests.simulation.checks import Folded
from tests.simulation.gate_checks import gate_problems
from tests.simulation.gated_fleet import SimulatedGatedFleet, gated_plan_of
from tests.simulation.plans import Plan, with_reviews
from tests.simulation.process import SimProcess

SHARED = "shared"


def set_plan_of(seed: int, *, stormy: bool = False) -> Plan:
    plan = gated_plan_of(seed, stormy=stormy)
    random = Random(f"sets {seed}")
    jobs = []
    for job in plan.jobs:
        size = random.randint(2, min(5, len(job.spec.tasks)))
        names = [f"{job.job_id}-{number}" for number in range(size)]
        members = (
            msgspec.structs.replace(task, goal=f"has {name}\nwants {wanted}\n", together="port")
            for task, name, wanted in zip(job.spec.tasks, names, (*names[1:], names[0]), strict=False)
        )
        spec = msgspec.structs.replace(job.spec, tasks=(*members, *job.spec.tasks[size:]))
        jobs.append(replace(job, spec=spec))
    plan = replace(plan, jobs=tuple(jobs))
    return with_reviews(plan) if seed % 4 == 3 else plan


class SetFleet(SimulatedGatedFleet):
    reads_jobs = True

    def _executor(self, process: SimProcess, handlers: Handlers) -> Executor:
        executor = super()._executor(process, handlers)
        return StubMember(handlers, self.random, executor) if process.kind in self.plan.editors else executor


@dataclass(frozen=True, slots=True)
class StubMember:
    """Writes its file on the joint change, if there is one. It may break that file, or edit a shared one."""

    handlers: Handlers
    random: Random
    for_others: Executor

    async def close(self) -> None:
        """See `Executor`."""

    async def execute(self, task: Task) -> Proposed | None:
        """See `Executor`."""
        if not task.terms.together:
            return await self.for_others.execute(task)
        workspaces = self.handlers.workspaces
        base = None
        if task.stacked_on:
            base = await find_joint_base(
                workspaces, self.handlers.records, task.workspace, task.stacked_on[0]
            )
        seen = await (base or workspaces).snapshot(task.workspace, (task.task_id, SHARED), task.after)
        await asyncio.sleep(self.random.random() * 3)
        fault = f"broken {task.task_id} {task.round}\n" if self.random.random() < 0.15 else ""
        edits = [_edit(seen.files[task.task_id], (task.goal + fault).encode())]
        if self.random.random() < 0.4:
            shared = seen.files[SHARED]
            edits.append(_edit(shared, (shared.content or b"") + f"{task.task_id} {task.round}\n".encode()))
        changing = tuple(edit for edit in edits if edit.base != edit.result)
        proposed = Proposed(snapshot=seen.number, edits=changing, terms=task.terms, result=Worked())
        return base.mark(proposed) if base else proposed


def _edit(file: SeenFile, content: bytes) -> Edit:
    result = Entry(blob=blob_id(content))
    return Edit(path=file.path, base=file.entry, result=result, found_at=file.offset, content=content)


def set_problems(fleet: SetFleet) -> list[str]:
    return [*gate_problems(fleet), *(f"_sets: {problem}" for problem in _all_or_none(fleet))]


def _all_or_none(fleet: SetFleet) -> Iterator[str]:
    """No snapshot has only some of the members that are done, or the work of one that is not."""
    folded = Folded(fleet)
    for job in folded.folds[JOBS].states.values():
        members = [state for state in job.tasks.values() if state.task.goal.startswith("has ")]
        members = [state for state in members if state.unit and not (state.author or state.task.carried)]
        done = {state.task.task_id for state in members if state.status is TaskStatus.DONE}
        landed = [{state.task.task_id for state in members} & tree.keys() for tree in folded.line.trees]
        if landed[-1] != done or any(present not in (set(), done) for present in landed):
            yield f"of {job.job_id}, {sorted(done)} are done, and the snapshots have {landed}"
