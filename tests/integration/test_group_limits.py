"""The limits of a group that a producer has made, on a real Kafka and Redis. The model keeps the bill."""

import asyncio
from collections import Counter
from dataclasses import replace
from decimal import Decimal

import msgspec
import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.actions.submit import submit
from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.upkeep.groups.admissions import Admissions
from codeconvoy.schemas.errors import BadInput, OverBudget, Unavailable
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec, TaskSpec
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.prices import OwnPrice
from codeconvoy.workers.llm.provider import Origin, Reply, Stop
from codeconvoy.workers.llm.safeguards.budget import BudgetedProvider, Budgets
from codeconvoy.workers.llm.safeguards.budget_log import JobBudgetLog
from codeconvoy.workers.llm.safeguards.chain import budget_states
from codeconvoy.workers.llm.safeguards.metered import MeteredProvider
from codeconvoy.workers.roles.bounds import JobBounds
from tests.support.models.scripted_provider import USAGE, request
from tests.support.processes.fleets import ProcessFleet
from tests.support.waits import WAIT_SECONDS

ROLES = '[roles.script]\nkind = "edit"\nprovider = "agent"\noptions.argv = ["true"]\n'


class Model:
    """Each call costs a dollar. Redis is lost during the third one."""

    name = "model"

    def __init__(self, fleet):
        self.fleet = fleet
        self.bill = Counter()

    async def call(self, request):
        self.bill[request.origin.owner] += 1
        if self.bill.total() == 3:
            await self.fleet.redis.delete(*await self.fleet.redis.keys(f"*{self.fleet.redis_prefix}:*"))
        return Reply("done", msgspec.structs.replace(USAGE, tokens_out=100), Stop.FINISHED)


def budgeted(fleet, log, model):
    role = Role("editor", RoleKind.EDIT, "", "openai", model="m")
    price = OwnPrice(Decimal(0), Decimal(0), Decimal(10_000))
    metrics = ModelMetrics(CollectorRegistry())
    budgets = Budgets(budget_states(fleet.redis, fleet.redis_prefix), log, metrics)
    return BudgetedProvider(MeteredProvider(model, role, price, metrics), role, price, budgets, attempts=1)


def test_workers_that_race_keep_each_owners_limits_although_redis_is_lost(kafka, redis_url, prefix, tmp_path):
    async def spend_all(worker, origin):
        while True:
            try:
                await worker.call(replace(request(), origin=origin))
            except OverBudget as error:
                return str(error)
            except Unavailable:
                await asyncio.sleep(0.05)

    async def scenario(fleet):
        model = Model(fleet)
        origins = []
        for owner in ("one", "two"):
            for number in range(3):
                tasks = (TaskSpec(role="script", goal="Edit"),)
                group = GroupSpec(name="same", max_targets=2)
                job_id = await submit(
                    fleet, JobSpec(repository=f"/{number}", tasks=tasks, owner=owner, group=group)
                )
                origins.append(Origin("w", job_id, "task", 1, owner=owner, group="same", group_usd=5))
            steering = GroupSteering(fleet, owner, "same")
            await steering.read()
            for _ in range(2):
                await asyncio.gather(*(Admissions(fleet).update() for _ in range(2)))
            assert [member.is_working for member in (await steering.read()).members] == [True, True, False]
        assert (await fleet.jobs().spec(job_id)).labels == {"group": "same"}
        log = JobBudgetLog(fleet.bus, fleet.codec, fleet.topics, fleet.jobs(), fleet.now, "test")
        assert await log.working_agents(job_id, ("two", "same")) == 2
        worker = budgeted(fleet, log, model)
        await worker.call(replace(request(), origin=origins[0]))
        await steering.change(usd=3)  # less than the budget with which the jobs have started
        await steering.read()
        async with asyncio.timeout(WAIT_SECONDS):
            refusals = await asyncio.gather(*(spend_all(worker, origin) for origin in origins[1:]))
        assert model.bill == {"one": 5, "two": 3}
        assert "convoy retry same --budget" in refusals[0]

    with ProcessFleet(kafka, redis_url, prefix, tmp_path, roles=ROLES) as processes:
        processes.share("orchestrator", "projector")
        processes.ask(scenario)


def test_groups_wait_for_room_among_the_open_jobs_of_their_owner(kafka, redis_url, prefix, tmp_path):
    single = JobSpec(repository="/shop", tasks=(TaskSpec(role="script", goal="Edit"),), owner="ann")

    async def scenario(fleet):
        fleet = replace(fleet, settings=replace(fleet.settings, bounds=JobBounds(open_jobs=3)))
        groups = [GroupSteering(fleet, "ann", name) for name in ("one", "two")]
        for number, name in enumerate(("one", "one", "two", "two")):
            member = msgspec.structs.replace(single, repository=f"/{number}", group=GroupSpec(name=name))
            await submit(fleet, member)
        for group in groups:
            await group.read()
            await asyncio.gather(*(Admissions(fleet).update() for _ in range(2)))
        working = [member.is_working for group in groups for member in (await group.read()).members]
        assert sorted(working) == [False, True, True, True]
        with pytest.raises(BadInput, match="CONVOY_MAX_OPEN_JOBS"):
            await submit(fleet, single)

    bounds = {"CONVOY_MAX_OPEN_JOBS": "3"}
    with ProcessFleet(kafka, redis_url, prefix, tmp_path, roles=ROLES, environment=bounds) as processes:
        processes.share("orchestrator", "projector")
        processes.ask(scenario)
