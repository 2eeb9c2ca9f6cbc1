"""A job's fold with a coding agent as its planner."""

from codeconvoy.schemas.job.scheduling.plan_steps import steps_of
from codeconvoy.schemas.job.step import StartFollowUp
from codeconvoy.schemas.job_spec import Pipeline, TaskSpec
from codeconvoy.schemas.parts.plan_records import PlanChanges
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Checked, Imported, Planned, Worked
from codeconvoy.schemas.tasks import CheckWork, ImportWork, PlanWork
from tests.support.samples.submitted import submitted
from tests.support.worlds.job_world import JobWorld, spec


def step(name, *needs, **fields):
    return TaskSpec(role="codex", id=name, goal=f"Add {name}", needs=needs, **fields)


class PlanWorld(JobWorld):
    def __init__(self, job, submit=submitted):
        self.follow_ups = []
        super().__init__(job, submit)
        imported = Imported(commit="c0ffee", files=(), has_gate=bool(job.check))
        self.answer(self.one(ImportWork)[0], result=imported)
        if job.check:
            self.passes_preflight()

    def carry_out(self, command):
        if isinstance(command, StartFollowUp):
            self.follow_ups.append(command)
        super().carry_out(command)

    def task(self, name):
        return next(one.task.task for one in steps_of(self.state) if one.id == name)

    def lands(self, *names, **report):
        for name in names:
            task = self.task(name)
            result = Worked(report=AgentReport(**report), delivered=task.last_message)
            self.answer(task, result=result, changed=(f"{name}.py",))
        self.imports_again()

    def fails(self, name):
        self.void(self.task(name), "it has crashed")
        self.imports_again()

    def revises(self, *tasks, contract="", **changes):
        plan = Planned(tasks=tasks, summary="my reason", contract=contract, changes=PlanChanges(**changes))
        self.answer(self.one(PlanWork)[0], result=plan)

    def counts(self, passed):
        counts = CheckCounts(passed=passed, failed=1)
        failed = Checked(passed=False, executed=True, exit_code=1, detail="FAILED test_a", counts=counts)
        self.answer(self.one(CheckWork)[0], result=failed)

    @property
    def progress(self):
        return self.one(PlanWork)[1].progress

    @property
    def states(self):
        return {one.id: str(one.state) for one in steps_of(self.state)}


def planned(*tasks, submit=submitted, doubts="", **fields):
    pipeline = Pipeline(generate=("codex",), review=(), test=())
    job = spec(planner="codex", plans_goals=True, files=(), pipeline=pipeline, **fields)
    world = PlanWorld(job, submit)
    world.answer(world.one(PlanWork)[0], result=Planned(tasks=tasks, contract="cents", summary=doubts))
    return world


def revised(**fields):
    """Return a job whose step b has failed, and was replaced by c."""
    world = planned(step("a"), step("b"), max_rounds=1, **fields)
    world.fails("b")
    world.revises(step("c"), withdrawn=("b",))
    return world


def given_up():
    """Return such a job after the verdict that something is missing."""
    world = revised()
    world.lands("a", "c")
    world.revises(missing="no refunds")
    return world
